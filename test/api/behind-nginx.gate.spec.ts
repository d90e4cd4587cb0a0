import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { Controller, Module, NotFoundException, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { describe, expect, it, onTestFinished, type TestContext } from 'vitest';
import { connectAtoll, type Session } from '@atoll/client';
import { sharing } from '@atoll/client/internal';
import { AtollModule, AtollSession } from '@atoll/nestjs';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { requiredProgram } from '../required-program.js';
import { startHttpNginx } from './nginx.js';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({ entities: { page: entity({ fields: { views: counter() } }) } });
const { servers, doors, client } = useTwoRegions(schema);
const view = { views: { increment: 1 } };
const steady = { nearest: 'us', direct: false, connectMillis: 60_000 };

async function behindNginx(context: TestContext, url: string): Promise<string> {
  const nginx = await startHttpNginx(await requiredProgram(context, 'nginx'), url);
  onTestFinished(nginx.stop);
  return `http://${nginx.address}`;
}

describe('a region behind nginx', { timeout: 120_000 }, () => {
  const pathLike = ['ada/../bob', 'docs/start', '/', 'a//b', './bob'];
  const others = ['50% off', '%2F', 'a?b#c', 'a+b c', '日本', 'a\\b', '...'];

  /** Only a call in a request of its own has its id in the path. */
  async function pagesAt(context: TestContext, end: string, request: 'own' | 'shared') {
    const { callsMin } = sharing;
    sharing.callsMin = request === 'own' ? 2 : 1;
    onTestFinished(() => void (sharing.callsMin = callsMin));
    const atoll = connectAtoll<typeof schema>({
      ...steady,
      regions: { us: await behindNginx(context, doors.us.url + end) },
    });
    onTestFinished(() => atoll.close());
    return atoll.session().page;
  }

  it('rejects a call whose path the proxy has changed, and names the proxy', async (context) => {
    const pages = await pagesAt(context, '/', 'own');
    const rejection = { code: 'invalid_request', message: expect.stringContaining('proxy_pass') };
    for (const id of [...pathLike, '..', '.'])
      for (const call of [() => pages.update(id, view), () => pages.read(id), () => pages.delete(id)])
        await expect(call(), id).rejects.toMatchObject(rejection);
    expect((await pages.read('bob')).value).toBeNull();
    for (const id of others) expect(await pages.update(id, view)).toMatchObject({ id });
  });

  it.for([
    ['the proxy leaves the path alone', '', 'own'],
    ['it is in a shared request', '/', 'shared'],
  ] as const)('gives each call to its entity if %s', async ([, end, request], context) => {
    const pages = await pagesAt(context, end, request);
    for (const id of [...pathLike, ...others]) {
      expect(await pages.update(id, view)).toMatchObject({ id });
      expect(await pages.read(id)).toMatchObject({ id, value: { views: expect.any(Number) } });
    }
  });
});

@Controller()
class Pages {
  /** Responds when 100 writes have ended, while another one still runs. */
  @Post(':outcome')
  async write(@AtollSession() session: Session<typeof schema>, @Param('outcome') outcome: string) {
    // It waits for a region that is cut off.
    void session.page
      .update(randomUUID(), view, { acks: 'all', maxWaitMillis: 30_000 })
      .catch(() => undefined);
    await Promise.all(Array.from({ length: 100 }, () => session.page.update(randomUUID(), view)));
    if (outcome === 'missing') throw new NotFoundException();
  }
}

describe('a Nest service behind nginx', { timeout: 120_000 }, () => {
  it.for([
    ['missing', 404],
    ['found', 201],
  ] as const)(
    'responds beside 100 writes, with a token that covers them: %s',
    async ([path, status], context) => {
      // Tokens omit the writes that all regions have.
      servers.cut();
      const atoll = AtollModule.forRoot({ ...steady, regions: { us: doors.us.url }, user: () => 'ada' });
      @Module({ imports: [atoll], controllers: [Pages] })
      class App {}
      const app = await NestFactory.create(App, { logger: false, forceCloseConnections: true });
      onTestFinished(() => app.close());
      await app.listen(0, '127.0.0.1');
      const response = await fetch(`${await behindNginx(context, await app.getUrl())}/${path}`, {
        method: 'POST',
      });
      expect(response.status).toBe(status);
      const elsewhere = client('eu').session({ token: response.headers.get('atoll-session')! });
      expect(await elsewhere.page.read('any', { maxWaitMillis: 0 })).toMatchObject({ syncing: true });
    },
  );
});
