import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { Controller, Param, Post } from '@nestjs/common';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { AtollError, type Session } from '@atoll/client';
import { AtollModule, AtollSession } from '@atoll/nestjs';
import { apiServerStartMillisMax, MemoryApiServers } from '../memory-api-servers.js';
import { apiSchema } from '../schema.js';
import { platforms, serve } from './serve.js';

type Shop = typeof apiSchema;
const view = { views: { increment: 1 } };
const user = () => 'ada';

let servers: MemoryApiServers;
let us: string;
beforeAll(async () => {
  servers = await MemoryApiServers.ofDeployment('europe', apiSchema);
  us = (await servers.listen('us')).base;
}, apiServerStartMillisMax);
afterAll(() => servers?.stop(), apiServerStartMillisMax);

@Controller()
class ViewsController {
  @Post('call/:id')
  async repeatCall(@Param('id') id: string, @AtollSession() { cart }: Session<Shop>) {
    let wasIncomplete = false;
    for (;;)
      try {
        await cart.update(id, view, { acks: 'all', maxWaitMillis: 100 });
        return { wasIncomplete, views: (await cart.read(id)).value?.views };
      } catch (error) {
        if (!(error instanceof AtollError) || !error.retryable) throw error;
        // On a busy machine, the first error can be deadline_exceeded.
        wasIncomplete ||= error.code === 'acks_incomplete';
        if (wasIncomplete) servers.heal();
      }
  }

  @Post('handler/:id')
  async repeatHandler(
    @Param('id') id: string,
    @AtollSession('global') global: Session<Shop>,
    @AtollSession('europe') europe: Session<Shop>,
  ) {
    let runs = 0;
    for (const session of [global, europe])
      await session.retry('view', async () => {
        await europe.cart.update(id, view);
        runs += 1;
        if (runs % 2 === 1) throw new AtollError('unavailable', 'no response', { retryable: true });
      });
    return { runs, views: (await europe.cart.read(id)).value?.views };
  }
}

describe.each(platforms)('a handler with an idempotency key on %s', { timeout: 60_000 }, (platform) => {
  async function start(options: Parameters<typeof AtollModule.forRoot>[0], route: string) {
    const { app, base } = await serve(platform, {
      imports: [AtollModule.forRoot(options)],
      controllers: [ViewsController],
    });
    onTestFinished(() => app.close());
    const id = randomUUID();
    return async () =>
      (await fetch(`${base}/${route}/${id}`, { method: 'POST', headers: { 'idempotency-key': id } })).json();
  }

  it('counts once if it repeats a call after acks_incomplete', async () => {
    const send = await start(
      { nearest: 'us', regions: { us }, timeoutMillis: 1, connectMillis: 60_000, user },
      'call',
    );
    servers.cut();
    expect(await send()).toEqual({ wasIncomplete: true, views: 1 });
    expect(await send()).toMatchObject({ views: 1 });
  });

  it('counts once if the repeated work writes through the session of another deployment', async () => {
    const client = { nearest: 'us', regions: { us } };
    const send = await start(
      { deployments: { global: client, europe: client }, deploymentOf: () => 'europe', user },
      'handler',
    );
    expect([await send(), await send()]).toEqual(Array(2).fill({ runs: 4, views: 2 }));
  });
});
