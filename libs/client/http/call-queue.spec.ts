import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { linesMediaType, queuedHeader } from '@atoll/api/shared-calls.js';
import { buildCall, type AcksOptions } from '../api-call.js';
import { systemClock } from '../clock.js';
import { NoResponse, type AtollError } from '../errors.js';
import { withCallQueue } from './call-queue.js';
import type { HttpCall, HttpResponse, TimedConnection } from './timed-connection.js';

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setImmediate', 'performance'] });
});
afterEach(() => void vi.useRealTimers());
const advance = (millis: number) => vi.advanceTimersByTimeAsync(millis);

interface OpenRequest {
  readonly call: HttpCall;
  /** The number of its calls. */
  readonly size: number;
  /** Gives this status to each of its calls. */
  respond(status?: number, headers?: HttpResponse['headers']): void;
}

/** A queue in front of a process that responds only when the test says so. */
function startQueue(shareRequests = true) {
  const open = new Set<OpenRequest>();
  const connection = {
    name: 'us',
    close: () => undefined,
    call: (call) =>
      new Promise((resolve, reject) => {
        const size = call.onLine ? (JSON.parse(call.json!) as { calls: unknown[] }).calls.length : 1;
        const request: OpenRequest = {
          call,
          size,
          respond(status = 200, more = {}) {
            const headers = { 'content-type': linesMediaType, 'atoll-region': 'us', ...more };
            open.delete(request);
            for (let index = 0; index < size; index += 1) call.onLine?.(`[${index},${status},{}]`, headers);
            resolve({ status: call.onLine ? 200 : status, headers, text: '{}' });
          },
        };
        open.add(request);
        call.signal?.addEventListener('abort', () => {
          open.delete(request);
          reject(new NoResponse('aborted', true));
        });
      }),
  } satisfies Partial<TimedConnection> as TimedConnection;
  const queue = withCallQueue(connection, { queueMillis: 500, shareRequests }, systemClock);
  const failures: AtollError[] = [];
  const path = { type: 'cart', id: '1' };
  const send = (count: number, call: ReturnType<typeof buildCall>): void => {
    for (let index = 0; index < count; index += 1)
      queue.call({ ...call, timeoutMillis: 15_000 }).catch((error: AtollError) => failures.push(error));
  };
  return {
    open,
    failures,
    close: () => queue.close(),
    sizes: () => [...open].map(({ size }) => size),
    sentCount: () => [...open].reduce((sum, { size }) => sum + size, 0),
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
    async respondToAll(status?: number, headers?: HttpResponse['headers']) {
      for (const request of [...open]) request.respond(status, headers);
      await advance(0);
    },
  };
}

describe('concurrent calls', () => {
  it('are sent at once while they are few, and otherwise share a request within 3 ms', async () => {
    const { read, sizes } = startQueue();
    read(1);
    expect(sizes()).toEqual([1]);
    read(9);
    await advance(2);
    expect(sizes()).toEqual([1, 1]);
    await advance(1);
    expect(sizes()).toEqual([1, 1, 8]);
  });

  it('do not wait for company after a response, or if they fill a request', async () => {
    const { read, sizes, open } = startQueue();
    read(2 + 64 + 5);
    await advance(0);
    expect(sizes()).toEqual([1, 1, 64]);
    for (const request of [...open].slice(0, 2)) request.respond();
    await advance(0);
    expect(sizes()).toEqual([64, 5]);
  });

  it('wait for company as long as the region reports that its queue takes', async () => {
    const { read, sizes, respondToAll } = startQueue();
    read(1);
    await respondToAll(200, { [queuedHeader]: '50' });
    read(5);
    await advance(49);
    expect(sizes()).toEqual([1, 1]);
    await advance(1);
    expect(sizes()).toEqual([1, 1, 3]);
  });

  it('each have their own request without sharing, and if they are large', async () => {
    const [alone, large] = [startQueue(false), startQueue()];
    alone.write(100);
    large.write(100, {}, 'x'.repeat(20_000));
    await advance(3);
    expect([alone.sizes(), large.sizes()]).toEqual(Array(2).fill(Array(64).fill(1)));
  });

  it('are dropped if they are cancelled before they are sent, and leave the others alone afterwards', async () => {
    const { read, sizes, failures } = startQueue();
    const [early, late, last] = [1, 2, 3].map(() => new AbortController());
    read(2);
    for (const abort of [early, late, last]) read(2, { signal: abort?.signal });
    early?.abort();
    await advance(3);
    late?.abort();
    await advance(0);
    expect(sizes()).toEqual([1, 1, 4]);
    expect(failures).toMatchObject([false, false, true, true].map((wasSent) => ({ wasSent })));
    last?.abort();
    expect(sizes()).toEqual([1, 1]);
  });
});

describe('the window of the client', () => {
  it('is halved once by the rejections of one round trip, and grows with successes', async () => {
    const { write, sentCount, respondToAll } = startQueue();
    write(5_000);
    const counts: number[] = [];
    for (const status of [429, 429, 200, 200, 200]) {
      await advance(1);
      counts.push(sentCount());
      await respondToAll(status);
    }
    expect(counts).toEqual([512, 256, 128, 128, 129]);
  });

  it('is left by calls that take long, so that the next ones are sent', async () => {
    const { read, sentCount } = startQueue(false);
    read(65, { session: 'of another region' });
    await advance(200);
    expect(sentCount()).toBe(64);
    await advance(20);
    expect(sentCount()).toBe(65);
  });

  it('is not left by calls to a process that is slow for all', async () => {
    const { read, sentCount, respondToAll } = startQueue(false);
    read(1_000);
    await advance(150);
    await respondToAll();
    await advance(400);
    expect(sentCount()).toBe(64);
  });

  it('lets a local call pass a burst of slow calls that cannot share a request', async () => {
    const { read, sentCount, failures } = startQueue(false);
    read(1_000, { session: 'of another region' });
    read(1);
    await advance(650);
    expect([sentCount(), failures]).toEqual([1_001, []]);
  });
});

describe('the queue of the client', () => {
  it('rejects new calls while the oldest has waited 500 ms for a process that responds, and only of its kind', async () => {
    const { read, write, failures, respondToAll, open } = startQueue(false);
    write(640);
    for (let round = 0; round < 6; round += 1) {
      write(1);
      await advance(100);
      await respondToAll();
    }
    expect(failures).toEqual([]);
    write(3);
    read(1);
    await advance(0);
    expect(failures).toMatchObject(Array(3).fill({ code: 'overloaded', retryable: true }));
    while (open.size > 0) await respondToAll();
    write(1);
    expect([open.size, failures.length]).toEqual([1, 3]);
  });

  it('keeps the calls for a silent process until their timeout, because another region may take them', async () => {
    const { write, failures, sentCount, respondToAll } = startQueue();
    write(5_000);
    await advance(16_000);
    write(1);
    await advance(0);
    const sent = sentCount();
    expect([sent < 4_200, failures.length]).toEqual([true, 0]);
    await respondToAll();
    expect(failures).toMatchObject(Array(5_000 - sent).fill({ code: 'overloaded' }));
  });

  it('ends a call at its timeout behind calls that wait for other regions, and does not blame the process', async () => {
    const { write, failures } = startQueue();
    write(1_030, { acks: 'all' });
    await advance(15_000);
    expect(failures).toMatchObject(Array(6).fill({ code: 'overloaded' }));
  });

  it.each([
    ['overloaded', true],
    ['unavailable', false],
  ])('is bounded in memory, and then fails with %s', async (code, responds) => {
    const { write, failures, respondToAll } = startQueue();
    write(1);
    if (responds) await respondToAll();
    await advance(5_000);
    write(100, {}, 'x'.repeat(1_000_000));
    await advance(0);
    expect(failures.map((error) => error.code)).toEqual(Array(34).fill(code));
  });

  it('bounds the calls that wait for other regions, and sends local ones at once', async () => {
    const { read, write, failures, open, sentCount } = startQueue();
    for (let round = 0; round < 100; round += 1) {
      write(15, { acks: 'majority' });
      read(15, { consistency: 'strong' });
      await advance(100);
      const before = open.size;
      read(1);
      write(1);
      for (const request of [...open].slice(before)) request.respond();
      expect(open.size).toBe(before);
    }
    expect(sentCount()).toBe(2 * 1_024);
    expect(failures.length).toBeGreaterThan(2 * 300);
    expect(failures.filter(({ message }) => !message.includes('need other regions'))).toEqual([]);
  });

  it('fails its calls when the connection is closed', async () => {
    const { read, close, failures, sizes } = startQueue();
    read(5);
    close();
    await advance(10);
    expect([sizes(), failures.length]).toEqual([[1, 1], 3]);
  });
});
