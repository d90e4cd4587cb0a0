import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { RequestRejected } from '../base/errors.js';
import { combineRegions, contextOf } from '../face/connect-atoll.js';
import { followChanges } from '../feeds/follow-changes.js';
import { createRegionClient, type RegionClient } from '../region/region-client.js';

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] }));
afterEach(() => void vi.useRealTimers());

async function until(condition: () => boolean): Promise<void> {
  do await nextTurn();
  while (!condition());
}

/** An address that responds only when the test does. */
async function serve(region: string) {
  const waiting: ServerResponse[] = [];
  const server = createServer((_request, response) => {
    waiting.push(response.setHeader('atoll-region', region));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    client: createRegionClient({ region, url, shareRequests: false }),
    /** Moves the clock, and waits for the next request. */
    async next(afterMillis = 0): Promise<ServerResponse> {
      await vi.advanceTimersByTimeAsync(afterMillis);
      await until(() => waiting.length > 0);
      return waiting.shift() as ServerResponse;
    },
  };
}

/** Responds to a health request, and waits until the client has closed its connection. */
async function pass(health: ServerResponse, status = 200): Promise<void> {
  health.writeHead(status).flushHeaders();
  await until(() => health.req.socket.destroyed);
}

async function connect({ hasOtherRegion = false, timeoutMillis = 15_000 } = {}) {
  const [eu, us] = await Promise.all([serve('eu'), serve('us')]);
  const regions = hasOtherRegion ? [eu.client, us.client] : [eu.client];
  const atoll = combineRegions(regions, { nearest: 'eu', timeoutMillis });
  onTestFinished(() => atoll.close());
  const { failover } = contextOf(atoll);
  // The client learns that eu is near.
  await Promise.all([eu.client.isReady(), eu.next().then(pass)]);
  return {
    eu,
    atoll,
    failover,
    /**
     * Starts a call that gets no response.
     *
     * @returns the signal of its first attempt
     */
    call: (rules: Parameters<typeof failover.call>[1] = {}) =>
      new Promise<AbortSignal>((resolve) => {
        const send = (_region: RegionClient, signal: AbortSignal) => new Promise(() => resolve(signal));
        void failover.call(send, rules);
      }),
  };
}

it.each([
  ['in the only region', {}, {}],
  ['that only this region can accept', { hasOtherRegion: true }, { onlyRegion: 'eu' }],
  ['that is past its deadline', { timeoutMillis: 100 }, {}],
])('keeps a call %s after a late health request', async (_name, options, rules) => {
  const { eu, call } = await connect(options);
  const attempt = await call(rules);
  const late = await eu.next(300);
  await vi.advanceTimersByTimeAsync(300);
  await pass(late);
  for (let checks = 0; checks < 8 && !attempt.aborted; checks += 1) await pass(await eu.next(300));
  expect(attempt.aborted).toBe(false);
});

it('keeps a call in a process that responds to all health requests after some seconds', async () => {
  const { eu, call } = await connect();
  const attempt = await call();
  const checks = [await eu.next(300)];
  while (checks.length < 8) checks.push(await eu.next(600));
  for (const health of checks) await pass(health);
  await vi.advanceTimersByTimeAsync(300);
  expect(attempt.aborted).toBe(false);
});

it.each([
  ['any call', {}],
  ['the confirmation of a reservation', { reservedIn: 'eu' }],
  ['a call whose caller chooses the next region', { onlyRegion: 'eu', isFinal: () => true }],
])('ends %s after one late health request if another region serves', async (_name, rules) => {
  const { eu, call } = await connect({ hasOtherRegion: true });
  const attempt = await call(rules);
  await eu.next(300);
  await vi.advanceTimersByTimeAsync(300);
  expect(attempt.aborted).toBe(true);
});

it('ends a call past its deadline when its only region stays silent', async () => {
  const { call } = await connect({ timeoutMillis: 100 });
  const attempt = await call();
  await vi.advanceTimersByTimeAsync(1_200);
  expect(attempt.aborted).toBe(true);
});

it('ends a call when one process behind a load balancer stays silent, and another responds', async () => {
  const { eu, call } = await connect();
  const attempt = await call();
  await eu.next(300);
  await pass(await eu.next(600));
  expect(attempt.aborted, 'the process may be busy').toBe(false);
  for (let checks = 0; checks < 2; checks += 1) await pass(await eu.next(300));
  expect(attempt.aborted).toBe(true);
});

it('keeps the feed of the only region after a late health request, until the region is not ready', async () => {
  const { eu, failover, atoll } = await connect();
  let isOpen = false;
  const feed = followChanges(failover, {
    queryAfter: () => ({}),
    convert: (notification) => notification,
    onOpen: () => (isOpen = true),
    onClose: () => (isOpen = false),
  });
  const next = feed.next().catch((error: unknown) => error);
  (await eu.next()).write('id: 1\n\n');
  await until(() => isOpen);
  const late = await eu.next(1_000);
  await vi.advanceTimersByTimeAsync(300);
  await pass(late);
  expect(isOpen).toBe(true);
  await pass(await eu.next(1_000), 503);
  await until(() => !isOpen);
  atoll.close();
  expect(await next).toMatchObject({ code: 'client_closed' });
});

it('reports a region as ready that needs a second for each health request', async () => {
  const { eu, atoll } = await connect();
  const isReady = atoll.isReady();
  await eu.next();
  const second = await Promise.race([eu.next(300), isReady]);
  await vi.advanceTimersByTimeAsync(1_000);
  if (typeof second === 'object') await pass(second);
  expect(await isReady).toBe(true);
});

it('does not shorten the wait of a session in its only region after a late health request', async () => {
  const { eu, atoll, failover } = await connect();
  const serves = failover.check(eu.client);
  await eu.next();
  await vi.advanceTimersByTimeAsync(300);
  expect(await serves).toBe(false);
  const read = atoll
    .session({ token: 'a.b' })
    .entities('cart' as never)
    .read('1');
  const healthAndRead = [await eu.next(), await eu.next()];
  for (const response of healthAndRead) response.end('{}');
  await read;
  expect(healthAndRead.flatMap(({ req }) => req.headers['atoll-max-wait'] ?? [])).toEqual([]);
});

it('keeps an open feed when the watch that it began with ends another call', async () => {
  const { eu, failover, atoll, call } = await connect({ hasOtherRegion: true });
  const changes = vi.spyOn(eu.client, 'changes');
  const calling = call();
  let isOpen = false;
  const feed = followChanges(failover, {
    queryAfter: () => ({}),
    convert: (one) => one,
    onOpen: () => (isOpen = true),
  });
  const next = feed.next().catch((error: unknown) => error);
  (await eu.next()).write('id: 1\n\n');
  await until(() => isOpen);
  await pass(await eu.next(300), 503);
  const attempt = await calling;
  await until(() => attempt.aborted);
  expect(changes.mock.calls[0]?.[1]?.signal?.aborted).toBe(false);
  atoll.close();
  await next;
});

it('leaves a region that hangs, while its own queue rejects further calls', async () => {
  const { eu, failover, call } = await connect({ hasOtherRegion: true });
  const attempt = await call();
  await eu.next(300);
  const problem = { code: 'overloaded', retryable: true, limit: 'queue' } as never;
  await expect(failover.call(() => Promise.reject(new RequestRejected(problem)))).rejects.toThrow(
    'overloaded',
  );
  await vi.advanceTimersByTimeAsync(300);
  expect(attempt.aborted).toBe(true);
});
