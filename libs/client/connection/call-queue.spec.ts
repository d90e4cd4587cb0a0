import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { linesMediaType, queuedHeader } from '@atoll/api/shared-calls.js';
import { buildCall, type AcksOptions, type RouteCall } from './api-call.js';
import { systemClock } from '../base/clock.js';
import { NoResponse, type AtollError } from '../base/errors.js';
import { withCallQueue } from './call-queue.js';
import type { HttpResponse, TimedConnection } from './timed-connection.js';

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setImmediate', 'performance'] });
});
afterEach(() => void vi.useRealTimers());
const advance = (millis: number) => vi.advanceTimersByTimeAsync(millis);

interface OpenRequest {
  /** The number of its calls. */
  readonly size: number;
  /** Sends the headers of the response. */
  take(queuedMillis?: number): void;
  /** Gives this status to each of its calls. */
  respond(status?: number, queuedMillis?: number): void;
}

/** A queue in front of a process that responds only when the test says so. */
function startQueue({ shareRequests = true, isIdle = false } = {}) {
  const open = new Set<OpenRequest>();
  const connection = {
    name: 'us',
    close: () => undefined,
    call: (call) =>
      new Promise((resolve, reject) => {
        const isFrame = call.path.startsWith('/v1/calls/');
        const size = isFrame ? (JSON.parse(call.json!) as { calls: unknown[] }).calls.length : 1;
        const headers: HttpResponse['headers'] = { 'content-type': linesMediaType, 'atoll-region': 'us' };
        const request: OpenRequest = {
          size,
          take: (millis = 0) => call.onHeaders?.({ ...headers, [queuedHeader]: String(millis) }),
          respond(status = 200, millis = 0) {
            const text = status === 200 ? '{}' : '{"code":"overloaded","retryable":true}';
            open.delete(request);
            request.take(millis);
            for (let index = 0; isFrame && index < size; index += 1)
              call.onLine?.(`[${index},${status},${text}]`);
            resolve({ status: isFrame ? 200 : status, headers, text });
          },
        };
        open.add(request);
        call.signal?.addEventListener('abort', () => {
          open.delete(request);
          reject(new NoResponse('aborted', true));
        });
      }),
  } satisfies Partial<TimedConnection> as TimedConnection;
  const ignore = () => undefined;
  const hooks = { onResponse: ignore, onProgress: ignore, onError: ignore };
  const options = { queueMillis: 500, shareRequests, limitsFor: () => ({ timeoutMillis: 15_000 }), ...hooks };
  const clock = { ...systemClock, idleMillis: () => (isIdle ? performance.now() : 0) };
  const queue = withCallQueue(connection, options, clock);
  const failures: AtollError[] = [];
  const path = { type: 'cart', id: '1' };
  const send = (count: number, call: RouteCall): void => {
    for (let index = 0; index < count; index += 1)
      queue.call(call).catch((error: AtollError) => failures.push(error));
  };
  return {
    open,
    failures,
    close: () => queue.close(),
    sizes: () => [...open].map(({ size }) => size),
    read: (count: number, options: AcksOptions = {}) =>
      send(count, buildCall('GET /v1/entities/:type/:id', { path, query: {} }, options)),
    write: (count: number, options: AcksOptions = {}, note = '') =>
      send(
        count,
        buildCall(
          'POST /v1/entities/:type/:id/changes',
          { path, body: { operations: [], note } },
          { ...options, mutationId: 'm' },
        ),
      ),
    async respondToAll(status?: number, queuedMillis?: number) {
      for (const request of [...open]) request.respond(status, queuedMillis);
      await advance(0);
    },
  };
}

describe('concurrent calls', () => {
  it('share a frame if they begin together, and a full one goes at once', async () => {
    const { read, sizes } = startQueue();
    read(64 + 5);
    expect(sizes()).toEqual([64]);
    await advance(0);
    expect(sizes()).toEqual([64, 5]);
  });

  it('wait for company the longer, the more frames the region has not taken', async () => {
    const { read, sizes } = startQueue();
    for (let millis = 0; millis < 200; millis += 1) {
      read(1);
      await advance(1);
    }
    expect(sizes()).toEqual([1, 1, 1, 6, 14, 30, 62, 64]);
  });

  it('each have their own request without sharing, and if they are large', async () => {
    const [alone, large] = [startQueue({ shareRequests: false }), startQueue()];
    alone.write(100);
    large.write(100, {}, 'x'.repeat(20_000));
    await advance(3);
    expect([alone.sizes(), large.sizes()]).toEqual(Array(2).fill(Array(64).fill(1)));
  });

  it('are dropped if they are cancelled before they are sent, and leave the others alone afterwards', async () => {
    const { read, sizes, failures } = startQueue();
    const [early, late, last] = [1, 2, 3].map(() => new AbortController());
    for (const abort of [early, late, last]) read(2, { signal: abort?.signal });
    early?.abort();
    await advance(0);
    late?.abort();
    await advance(0);
    expect(sizes()).toEqual([4]);
    expect(failures).toMatchObject([false, false, true, true].map((wasSent) => ({ wasSent })));
    last?.abort();
    expect(sizes()).toEqual([]);
  });
});

it('limits the time of a call as the region does, whatever maximum wait it asks for', () => {
  const waits = [-1e6, 1e12].map((maxWaitMillis) => buildCall('GET /v1/types', {}, { maxWaitMillis }));
  expect(waits.map(({ maxWaitMillis }) => maxWaitMillis)).toEqual([0, 30_000]);
});

describe('a place of a lane', () => {
  it('is free when the region has taken the frame, although its calls wait', async () => {
    const { write, open } = startQueue();
    write(9 * 64, { acks: 'all' });
    await advance(10);
    expect(open.size).toBe(8);
    [...open][0]?.take();
    await advance(0);
    expect(open.size).toBe(9);
  });

  it.each(['is rejected', 'hangs'])('is held for a second by a frame that %s', async (fate) => {
    const { write, open, respondToAll } = startQueue();
    write(9 * 64);
    if (fate === 'is rejected') await respondToAll(429);
    const before = open.size;
    await advance(999);
    expect(open.size).toBe(before);
    await advance(1);
    expect(open.size).toBe(before + 1);
  });
});

describe('the queue of the client', () => {
  it.each([
    ['the region reports that it waits', { isIdle: false }, 100, 3],
    ['its process is idle between responses', { isIdle: true }, 0, 3],
    ['only its process computes', { isIdle: false }, 0, 0],
  ])('ages by 600 ms or not if %s', async (_, options, queuedMillis, rejected) => {
    const { read, write, failures, respondToAll } = startQueue(options);
    write(5_000);
    for (let round = 0; round < 6; round += 1) {
      await advance(100);
      await respondToAll(200, queuedMillis);
    }
    write(3);
    read(1);
    await advance(0);
    expect(failures).toMatchObject(Array(rejected).fill({ code: 'overloaded', retryable: true }));
  });

  it('keeps the calls for a silent process until their timeout, because another region may take them', async () => {
    const { write, failures } = startQueue({ isIdle: true });
    write(10_000);
    await advance(14_000);
    write(1);
    await advance(0);
    expect(failures).toEqual([]);
    await advance(3_000);
    expect(new Set(failures.map(({ code }) => code))).toEqual(new Set(['overloaded']));
  });

  it('takes calls again a second after a process has reported a long wait, because it may hang', async () => {
    const { write, failures, open } = startQueue();
    write(20 * 64);
    [...open][0]?.take(400);
    await advance(200);
    write(1);
    await advance(801);
    expect(failures.splice(0)).toMatchObject([{ code: 'overloaded' }]);
    write(1);
    await advance(0);
    expect(failures).toEqual([]);
  });

  it('is bounded in memory', async () => {
    const { write, failures } = startQueue();
    write(100, {}, 'x'.repeat(1_000_000));
    await advance(0);
    expect(failures.map(({ code }) => code)).toEqual(Array(34).fill('overloaded'));
  });

  it('bounds a caller that is its own bottleneck by memory, and by the timeout of its calls', async () => {
    const { read, failures, respondToAll } = startQueue();
    read(40_000);
    await advance(0);
    const reasons = () => new Set(failures.splice(0).map(({ message }) => /: ([^:.]*)\./.exec(message)?.[1]));
    // 128 MB hold fewer than 32,768 calls of 4 KB.
    expect(failures.length).toBeGreaterThan(40_000 - 32_768);
    expect(reasons()).toEqual(new Set(['they take too much memory']));
    for (let round = 0; round < 32; round += 1) {
      await advance(500);
      await respondToAll();
    }
    expect(reasons()).toEqual(new Set(['this one has waited for 15000 ms']));
  });

  it('fails its calls when the connection is closed', async () => {
    const { read, close, failures, sizes } = startQueue();
    read(5);
    close();
    await advance(10);
    expect([sizes(), failures.length]).toEqual([[], 5]);
  });
});
