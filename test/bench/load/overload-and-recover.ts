import { setTimeout as sleep } from 'node:timers/promises';
import { getHeapStatistics } from 'node:v8';
import { medianOf } from '../statistics.js';
import { generateLoad, Recorder, type OpenLoop, type Outcome } from './generator.js';

const lowPerSecond = 100;
/** The recovery is measured in the second that begins so long after the load has fallen. */
export const recoverySeconds = 2;
/** After that second, its writes get so much time to finish. */
export const graceMillis = 1_000;
const heapSampleMillis = 50;

/**
 * Sends a low rate, then `load`, and then the low rate again. It does not wait for the writes of `load`,
 * because a sender with an unbounded queue needs minutes for them. End the process afterwards.
 */
export async function overloadAndRecover(load: OpenLoop, write: () => Promise<Outcome>) {
  const before = await generateLoad({ perSecond: lowPerSecond, seconds: 1 }, write);
  const peakHeapBytes = watchHeap();
  const recorder = new Recorder();
  const began = performance.now();
  let finished = 0;
  const { lateMillis } = await generateLoad(
    load,
    (_index, _worker, due) => {
      void write().then((outcome) => {
        finished += 1;
        return recorder.record(due, outcome);
      });
      return Promise.resolve({ count: 0 });
    },
    // The load also falls on time if the generator is late.
    AbortSignal.timeout(load.seconds * 1000),
  );
  const seconds = (performance.now() - began) / 1000;
  const count = recorder.count;
  const recoveredMillis = await measureRecovery(write);
  return {
    // Latencies and errors include the writes that ended after the load had fallen.
    ...recorder.summary(),
    /** Writes that were acknowledged while the load lasted. */
    count,
    seconds,
    lateMillis,
    sent: lateMillis.count,
    unfinished: lateMillis.count - finished,
    peakHeapBytes: peakHeapBytes(),
    normalMillis: before.latencyMillis.p50,
    recoveredMillis,
  };
}

/** @returns the median latency. A write that has failed or not finished counts as infinitely slow */
async function measureRecovery(write: () => Promise<Outcome>): Promise<number> {
  const load = { perSecond: lowPerSecond, seconds: recoverySeconds + 1 };
  const latencies = Array.from({ length: load.perSecond * load.seconds }, () => Infinity);
  const finished = generateLoad(load, async (index, _worker, due) => {
    if ((await write()).count > 0) latencies[index] = performance.now() - due;
  });
  await Promise.race([finished, sleep(load.seconds * 1000 + graceMillis)]);
  return medianOf(latencies.slice(-lowPerSecond));
}

/** @returns a function that stops the sampling, and returns the highest use of the heap, garbage included */
function watchHeap(): () => number {
  let peakBytes = 0;
  const sample = (): number => (peakBytes = Math.max(peakBytes, getHeapStatistics().used_heap_size));
  const timer = setInterval(sample, heapSampleMillis);
  return () => {
    clearInterval(timer);
    return sample();
  };
}
