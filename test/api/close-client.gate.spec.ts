import 'reflect-metadata';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { Controller, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { GrpcMethod, Payload, Transport, type GrpcOptions } from '@nestjs/microservices';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connectAtoll, NoResponse, type Session } from '@atoll/client';
import { createRegionClient } from '@atoll/client/admin';
import { combineRegions } from '@atoll/client/internal';
import { ATOLL_CLIENT, AtollModule, AtollSession, type InjectedClient } from '@atoll/nestjs';
import { build } from '../build.js';
import { repositoryRoot } from '../paths.js';
import { freePort } from './free-port.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';
import type { apiSchema } from './schema.js';

type Shop = typeof apiSchema;

let servers: MemoryApiServers;
let regions: { readonly eu: string };
beforeAll(async () => {
  servers = await MemoryApiServers.started();
  regions = { eu: (await servers.listen('eu')).base };
}, apiServerStartMillisMax);
afterAll(() => servers?.stop(), apiServerStartMillisMax);

const view = { views: { increment: 1 } };
const lost = new NoResponse('lost', true);

describe('close()', () => {
  it('lets a script exit that has an open feed, a call that retries, and one that waits for its token', async () => {
    await build();
    const script = `
      import { connectAtoll } from '@atoll/client';
      const [url, deadUrl] = process.argv.slice(1);
      const connect = (eu, more) => connectAtoll({ regions: { eu }, nearest: 'eu', timeoutMillis: 600000, ...more });
      const clients = [connect(url), connect(deadUrl), connect(url, { token: () => new Promise(() => {}) })];
      const [session, ...others] = clients.map((client) => client.session());
      const writes = others.map(({ cart }) => cart.update('script', { coupon: 'A' }));
      const feed = session.cart.follow('script', { after: 'beginning' });
      await session.cart.update('script', { coupon: 'B' });
      await feed.next();
      const ends = Promise.allSettled([feed.next(), ...writes]);
      for (const client of clients) client.close();
      const later = await Promise.allSettled([session.cart.read('script'), session.cart.follow().next()]);
      console.log([...(await ends), ...later].map(({ reason }) => reason?.code).join());
      await new Promise(setImmediate);
      console.log(process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length);`;
    const args = [
      '--input-type=module',
      '--eval',
      script,
      regions.eu,
      `http://127.0.0.1:${await freePort()}`,
    ];
    const options = { cwd: repositoryRoot, timeout: 60_000 };
    const { stdout } = await promisify(execFile)(process.execPath, args, options);
    expect(stdout).toBe(`${Array(5).fill('client_closed').join()}\n0\n`);
  });

  it('reports that a write was not sent if its socket was still connecting', async () => {
    const url = `http://127.0.0.1:${await freePort()}`;
    const errors: unknown[] = [];
    // One of these moments lies between the new socket and its refusal.
    for (let ticks = 0; ticks < 20; ticks += 1) {
      const eu = createRegionClient({ region: 'eu', url });
      const write = eu.remove({ type: 'cart', id: '1' }, { mutationId: 'key' });
      for (let tick = 0; tick < ticks; tick += 1) await new Promise((resolve) => process.nextTick(resolve));
      eu.close();
      errors.push(await write.catch((error: NoResponse) => error.wasSent));
    }
    expect(errors).not.toContain(true);
  });

  it('reports that a write may be stored if it was sent', async () => {
    const silent = createServer();
    onTestFinished(() => void silent.close());
    await once(silent.listen(0, '127.0.0.1'), 'listening');
    const eu = `http://127.0.0.1:${(silent.address() as AddressInfo).port}`;
    const atoll = connectAtoll<Shop>({ regions: { eu }, nearest: 'eu', timeoutMillis: 2_000 });
    const session = atoll.session();
    const ends = Promise.allSettled([
      session.cart.update('1', view),
      session.batch([{ type: 'cart', id: '2', update: view }]),
    ]);
    await once(silent, 'request');
    atoll.close();
    const reason = {
      code: 'unavailable',
      message: expect.stringMatching(/was closed.*may be stored/) as string,
    };
    expect(await ends).toMatchObject([{ reason }, { reason: { cause: reason } }]);
  });

  it.each([
    ['before its response', (write: Promise<unknown>) => write.then(() => Promise.reject(lost))],
    ['before the next write', (write: Promise<unknown>) => write],
  ])('ends `retry` with an unknown outcome after a stored write, %s', async (_, finish) => {
    const atoll = connectAtoll<Shop>({ regions, nearest: 'eu' });
    const session = atoll.session({ request: { key: randomUUID(), user: 'ada', content: null } });
    let runs = 0;
    const retrying = session.retry('views', async () => {
      runs += 1;
      await finish(session.cart.update('retried', view).finally(() => atoll.close()));
      await session.cart.update('next', view);
    });
    await expect(retrying).rejects.toMatchObject({ code: 'unavailable', retryable: true });
    expect(runs).toBe(1);
  });

  it('ends `take` with an unknown outcome between two of its spends', async () => {
    const eu = createRegionClient({ region: 'eu', url: regions.eu });
    const units = ['tea', 'milk'].map((id) => ({ type: 'stock', id, field: 'units', by: 1 }));
    for (const { type, id } of units)
      await eu.change(
        { type, id },
        { operations: [{ field: 'units', op: 'increment', by: 5 }] },
        { mutationId: randomUUID() },
      );
    const change: typeof eu.change = (...given) => eu.change(...given).finally(() => eu.close());
    const atoll = combineRegions<Shop>([{ ...eu, change }], { nearest: 'eu' });
    onTestFinished(() => atoll.close());
    const session = atoll.session({ request: { key: randomUUID(), user: 'ada', content: null } });
    const taking = session.take('order', units, { work: async () => {}, isRejection: () => false });
    await expect(taking).rejects.toMatchObject({
      retryable: true,
      message: expect.stringContaining('the units stay taken') as string,
    });
  });

  it('fails no call of another client that waits for the same token function', async () => {
    const [asked, token] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()];
    const options = {
      regions,
      nearest: 'eu',
      timeoutMillis: 0,
      token: () => (asked.resolve(), token.promise),
    };
    const [closed, open] = [connectAtoll<Shop>(options), connectAtoll<Shop>(options)];
    onTestFinished(() => open.close());
    const barriers = Promise.allSettled([closed.barrier(), open.barrier()]);
    await asked.promise;
    await nextTurn();
    closed.close();
    await nextTurn();
    token.resolve('token');
    expect(await barriers).toMatchObject([{ status: 'rejected' }, { status: 'fulfilled' }]);
  });
});

describe('a Nest service that shuts down', () => {
  const protoPath = fileURLToPath(new URL('carts.proto', import.meta.url));

  /** Its handlers write twice, and pause in between until the shutdown has begun. */
  async function startService(options: { readonly gracefulShutdown: boolean }) {
    const [entered, shuttingDown, ended] = [1, 2, 3].map(() => Promise.withResolvers<unknown>());
    async function viewTwice(session: Session<Shop>, id: string) {
      entered!.resolve(await session.cart.update(id, view));
      await shuttingDown!.promise;
      // Each call gives the shutdown some turns to proceed.
      for (let count = 0; count < 5; count += 1) await session.cart.read(id);
      await session.cart.update(id, view);
      return { views: (await session.cart.read(id)).value?.views };
    }
    const handle = (session: Session<Shop>, id: string) => {
      const result = viewTwice(session, id);
      ended!.resolve(result.catch((error: unknown) => error));
      return result;
    };
    @Controller()
    class Carts {
      @Post(':id')
      overHttp(@Param('id') id: string, @AtollSession() session: Session<Shop>) {
        return handle(session, id);
      }

      @GrpcMethod('Carts', 'View')
      overGrpc(@Payload() { id }: { readonly id: string }, @AtollSession() session: Session<Shop>) {
        return handle(session, id);
      }

      beforeApplicationShutdown(): void {
        shuttingDown!.resolve(undefined);
      }
    }
    class ShopModule {}
    const imports = [AtollModule.forRoot({ nearest: 'eu', regions, user: () => null })];
    Module({ imports, controllers: [Carts] })(ShopModule);
    const app = await NestFactory.create(ShopModule, { logger: false });
    const url = `127.0.0.1:${await freePort()}`;
    app.connectMicroservice<GrpcOptions>({
      transport: Transport.GRPC,
      options: { url, protoPath, package: 'shop', ...options },
    });
    await app.startAllMicroservices();
    await app.listen(0, '127.0.0.1');
    const client = new grpc.Client(url, grpc.credentials.createInsecure());
    onTestFinished(() => client.close());
    const method = (loadSync(protoPath)['shop.Carts'] as grpc.ServiceDefinition)['View']!;
    const base = await app.getUrl();
    const calls = {
      HTTP: async (id: string, signal: AbortSignal) =>
        (await fetch(`${base}/${id}`, { method: 'POST', signal })).json(),
      gRPC: (id: string) =>
        new Promise((resolve) =>
          client.makeUnaryRequest(
            method.path,
            method.requestSerialize,
            method.responseDeserialize,
            { id },
            (error, body) => resolve(error ?? body),
          ),
        ),
    };
    return { app, calls, entered: entered!.promise, ended: ended!.promise };
  }

  it.each(['HTTP', 'gRPC'] as const)(
    'responds to a running request over %s, and then closes its client',
    async (transport) => {
      const { app, calls, entered } = await startService({ gracefulShutdown: true });
      const atoll = app.get<InjectedClient<Shop>>(ATOLL_CLIENT);
      const response = calls[transport](`waits-${transport}`, new AbortController().signal);
      await entered;
      await app.close();
      expect(await response).toMatchObject({ views: 2 });
      await expect(atoll.barrier()).rejects.toMatchObject({ code: 'client_closed' });
    },
  );

  it.each(['HTTP', 'gRPC'] as const)(
    'finishes a handler whose connection over %s has ended',
    async (transport) => {
      const { app, calls, entered, ended } = await startService({ gracefulShutdown: false });
      const leaving = new AbortController();
      const response = Promise.allSettled([calls[transport](`leaves-${transport}`, leaving.signal)]);
      await entered;
      leaving.abort();
      await app.close();
      await response;
      expect(await ended).toEqual({ views: 2 });
    },
  );
});
