import { Agent, get, type IncomingMessage } from 'node:http';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { GrpcTestClient } from './grpc-client.js';
import { sendRequest } from './http-client.js';
import { apiServerStartMillisMax, MemoryApiServers } from './memory-api-servers.js';

let servers: MemoryApiServers;
let base: string;
let client: GrpcTestClient;
beforeAll(async () => {
  servers = await MemoryApiServers.started();
  const listening = await servers.listen('us');
  base = listening.base;
  client = new GrpcTestClient(listening.grpc);
}, apiServerStartMillisMax);
afterAll(async () => {
  client?.close();
  await servers?.stop();
}, apiServerStartMillisMax);

it('a process that is about to stop fails its health checks, serves on, and ends each connection after a response', async () => {
  const agent = new Agent({ keepAlive: true });
  const observe = async () => {
    const types = await new Promise<IncomingMessage>((resolve) =>
      get(`${base}/v1/types`, { agent }, resolve),
    );
    types.resume();
    const check = promisify(client.health['check']!.bind(client.health)) as (
      request: object,
    ) => Promise<unknown>;
    return {
      served: types.statusCode,
      connection: types.headers.connection,
      readyz: (await sendRequest(base, { method: 'GET', url: '/readyz' })).status,
      livez: (await sendRequest(base, { method: 'GET', url: '/livez' })).status,
      health: await check({ service: '' }),
    };
  };
  const always = { served: 200, livez: 200 };
  await expect
    .poll(observe)
    .toEqual({ ...always, connection: 'keep-alive', readyz: 200, health: { status: 'SERVING' } });
  servers.at('us').health.announceStop();
  expect(await observe()).toEqual({
    ...always,
    connection: 'close',
    readyz: 503,
    health: { status: 'NOT_SERVING' },
  });
});

it('a process that stops finishes the gRPC calls in progress', async () => {
  const { app, process } = servers.at('us');
  const [begun, mayEnd] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const barrier = process.barriers.create.bind(process.barriers);
  process.barriers.create = () => (begun.resolve(), mayEnd.promise.then(barrier));
  const response = client.call('createBarrier', {});
  await begun.promise;
  const closing = app.close();
  // Until the client has received GOAWAY, and cannot connect again.
  await expect
    .poll(
      () =>
        client.call('getCaller', {}).then(
          () => 'served',
          () => 'rejected',
        ),
      { interval: 5 },
    )
    .toBe('rejected');
  mayEnd.resolve();
  expect((await response).message).toMatchObject({ region: 'us' });
  await closing;
});
