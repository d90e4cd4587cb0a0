import { createHook } from 'node:async_hooks';
import { performance as realPerformance } from 'node:perf_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, vi } from 'vitest';
import { systemClock as clientClock } from '@atoll/client/internal';
import { seededRandom } from './test-seed.js';

const realTimeout = setTimeout;
const realPause = (): Promise<void> => new Promise((resolve) => void realTimeout(resolve, 1));

/** While the process only waits, the clock is at most this many times as fast as the real one. */
const speedMax = 25;
/**
 * Per test. Then the clock has the real speed. Otherwise a timeout of many minutes could hide a fault that
 * the test waits for in vain.
 */
const skippedMillisMax = 45_000;

/** The types of `async_hooks` for files, host names and `crypto.subtle.digest`. */
const threadPoolTypes: ReadonlySet<string> = new Set([
  'FSREQCALLBACK',
  'FSREQPROMISE',
  'FILEHANDLECLOSEREQ',
  'GETADDRINFOREQWRAP',
  'HASHREQUEST',
]);
/** In real time. A read from a pipe can wait for a timer, so the clock must not wait for it for ever. */
const threadPoolMillisMax = 2_000;

/**
 * Replaces the timers, `Date` and `performance` for the tests of one file, and seeds the pauses of clients.
 * Call it before any hook that starts servers.
 *
 * The clock moves by itself, by one millisecond per turn of the event loop. It stands still while Node's
 * thread pool works. A request on a local socket takes a fixed number of turns, so it takes the same time on
 * an idle and on a busy machine. Empty turns are short, so a timeout of seconds passes quickly.
 *
 * All servers and clients of the tests must run in this process. `AbortSignal.timeout` and the time limits of
 * sockets, tests and polls stay real. Polls also have a real interval, so they can miss a state that passes.
 * Each poll moves the clock by its interval.
 */
export function useFastClock(): void {
  let clock: ReturnType<typeof startClock> | undefined;
  beforeAll(() => void (clock = startClock()));
  beforeEach(() => clock?.beginTest());
  afterAll(() => clock?.stop());
}

/**
 * Waits until the wall clock has moved. Concurrent writes in one millisecond have the same time, and the
 * names of their regions decide which is the last.
 */
export async function nextMillisecond(): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, 1));
}

/** Counts the callbacks of the event loop, and knows the unfinished work of the thread pool. */
function watchEventLoop() {
  let callbacks = 0;
  /** The real start time of each piece of work, by its async id. */
  const inThreadPool = new Map<number, number>();
  const hook = createHook({
    trackPromises: false,
    init(id, type) {
      if (threadPoolTypes.has(type)) inThreadPool.set(id, realPerformance.now());
    },
    before(id) {
      callbacks += 1;
      inThreadPool.delete(id);
    },
  }).enable();
  return {
    /** Waits for one turn. Returns whether nothing else ran in it. */
    async passTurn(): Promise<boolean> {
      callbacks = 0;
      await nextTurn();
      return callbacks <= 1;
    },
    waitsForThreadPool(): boolean {
      for (const [id, startMillis] of inThreadPool)
        if (realPerformance.now() - startMillis > threadPoolMillisMax) inThreadPool.delete(id);
      return inThreadPool.size > 0;
    },
    stop: () => void hook.disable(),
  };
}

function startClock() {
  vi.useFakeTimers({
    toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'Date', 'performance'],
    fakeNodeBuiltins: true,
  });

  // As on a real clock, each reading is later than the one before: a deadline of 0 ms has passed at once.
  const fakeNow = performance.now.bind(performance);
  let readings = 0;
  performance.now = () => fakeNow() + (readings += 1) / 1e6;

  const { fraction } = clientClock;
  clientClock.fraction = seededRandom('clients').fraction;

  const loop = watchEventLoop();
  let isRunning = true;
  let skippedMillis = 0;
  async function run(): Promise<void> {
    while (isRunning) {
      const wasEmpty = await loop.passTurn();
      if (loop.waitsForThreadPool()) {
        if (wasEmpty) await realPause();
        continue;
      }
      // Only an empty turn is followed by a pause. No work is in progress then, so the order stays the same.
      if (wasEmpty) {
        skippedMillis += 1;
        if (skippedMillis % speedMax === 0 || skippedMillis > skippedMillisMax) await realPause();
      }
      vi.advanceTimersByTime(1);
    }
  }

  const running = run();
  return {
    beginTest: () => void (skippedMillis = 0),
    async stop(): Promise<void> {
      isRunning = false;
      await running;
      loop.stop();
      clientClock.fraction = fraction;
      vi.useRealTimers();
    },
  };
}
