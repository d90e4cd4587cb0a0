import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { generateLoad, type Load, type LoadResult, type Send } from './generator.js';

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'performance'] }));
afterEach(() => void vi.useRealTimers());

const wait = (millis: number) => new Promise<void>((resolve) => setTimeout(resolve, millis));

async function run(load: Load, send: Send, stop?: AbortSignal): Promise<LoadResult> {
  const [result] = await Promise.all([generateLoad(load, send, stop), vi.runAllTimersAsync()]);
  return result;
}

describe('an open loop', () => {
  it('sends on schedule while no request has a response', async () => {
    const began = performance.now();
    const sent: number[] = [];
    const result = await run({ perSecond: 4, seconds: 1 }, () => {
      sent.push(performance.now() - began);
      return wait(5_000);
    });
    expect(sent).toEqual([250, 500, 750, 1_000]);
    expect(result).toMatchObject({ count: 4, seconds: 6, latencyMillis: { p50: 5_000, max: 5_000 } });
  });

  it('counts a latency from the due time, also if the generator was late', async () => {
    const now = performance.now.bind(performance);
    let pausedMillis = 0;
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + pausedMillis);
    // The process pauses for a second between the first and the second request.
    setTimeout(() => (pausedMillis = 1_000), 150);
    const result = await run({ perSecond: 10, seconds: 0.3 }, () => wait(10));
    clock.mockRestore();
    expect(result.lateMillis).toMatchObject({ p50: 900, max: 1_000 });
    expect(result.latencyMillis).toMatchObject({ p50: 910, max: 1_010 });
  });

  it('ends when it is stopped, and waits for the responses', async () => {
    const stop = new AbortController();
    setTimeout(() => stop.abort(), 350);
    expect((await run({ perSecond: 10, seconds: 60 }, () => wait(1_000), stop.signal)).count).toBe(3);
  });
});

describe('a closed loop', () => {
  it('keeps its number of requests in flight until the time is over', async () => {
    expect(await run({ inFlight: 3, seconds: 1 }, () => wait(100))).toMatchObject({ count: 30, seconds: 1 });
  });

  it('sends its number of requests, and gives each worker one at a time', async () => {
    const sent: string[] = [];
    await run({ inFlight: 2, requests: 4 }, (index, worker) => {
      sent.push(`${index} by ${worker}`);
      return wait(worker === 0 ? 100 : 10);
    });
    expect(sent).toEqual(['0 by 0', '1 by 1', '2 by 1', '3 by 1']);
  });
});

describe('the load generator', () => {
  it('counts each operation of a batch, and keeps failed ones out of the latencies', async () => {
    const result = await run({ inFlight: 1, requests: 2 }, async (index) => {
      await wait(index === 0 ? 10 : 500);
      return index === 0
        ? { count: 3, errors: ['overloaded'] }
        : { count: 0, errors: ['overloaded', 'timeout'] };
    });
    expect(result).toMatchObject({
      count: 3,
      errors: { overloaded: 2, timeout: 1 },
      latencyMillis: { count: 3, max: 10 },
    });
  });

  it.each([
    { perSecond: 10, seconds: 1 },
    { inFlight: 1, requests: 10 },
  ])('ends with the first exception of a request: %j', async (load) => {
    const send = vi.fn(() => Promise.reject(new Error('no connection')));
    await expect(run(load, send)).rejects.toThrow('no connection');
    expect(send).toHaveBeenCalledTimes(1);
  });
});

describe('requests that fail without any I/O', () => {
  /** The number of requests that were sent before the next turn of the event loop. */
  async function countInFirstTurn(load: Load, onSend = (): void => undefined): Promise<number> {
    let sent = 0;
    let inFirstTurn: Promise<number> | undefined;
    await run(load, () => {
      inFirstTurn ??= new Promise((resolve) => setImmediate(() => resolve(sent)));
      sent += 1;
      onSend();
      return Promise.resolve({ count: 0, errors: ['overloaded'] });
    });
    return (await inFirstTurn) ?? NaN;
  }

  it('do not let a closed loop block the event loop', async () => {
    expect(await countInFirstTurn({ inFlight: 2, requests: 1_000 })).toBe(2);
  });

  it('do not let a late open loop block the event loop', async () => {
    const takeLong = (): void => void vi.advanceTimersByTime(2);
    expect(await countInFirstTurn({ perSecond: 1_000, seconds: 1 }, takeLong)).toBe(256);
  });
});
