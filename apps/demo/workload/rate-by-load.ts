import { cpus } from 'node:os';

/** CPU time of all cores since the machine started, in milliseconds. */
interface CpuTimes {
  readonly busyMillis: number;
  readonly totalMillis: number;
}

export interface LoadTarget {
  /** Wanted share of the CPU time that is in use, by all programs of the machine. */
  readonly busyShare: number;
  readonly perSecondMin: number;
  readonly perSecondMax: number;
}

const sampleMillis = 500;

/** Largest change of the rate per sample. Prevents that the rate follows single peaks. */
const factorMax = 1.5;

/**
 * A rate that keeps the machine busy for a share of its time. Queues stay short below full load, so latencies that are measured
 * at this rate are those of a system with reserves.
 */
export function rateByLoad(target: LoadTarget): () => number {
  let perSecond = target.perSecondMin;
  let sampledAt = performance.now();
  let before = readCpuTimes();
  return () => {
    if (performance.now() - sampledAt < sampleMillis) return perSecond;
    sampledAt = performance.now();
    const now = readCpuTimes();
    perSecond = adaptRate(perSecond, busyShareBetween(before, now), target);
    before = now;
    return perSecond;
  };
}

function readCpuTimes(): CpuTimes {
  const times = cpus().map((core) => core.times);
  const totalMillis = times.reduce(
    (sum, { user, nice, sys, idle, irq }) => sum + user + nice + sys + idle + irq,
    0,
  );
  return { totalMillis, busyMillis: totalMillis - times.reduce((sum, { idle }) => sum + idle, 0) };
}

function busyShareBetween(before: CpuTimes, now: CpuTimes): number {
  const total = now.totalMillis - before.totalMillis;
  return total > 0 ? (now.busyMillis - before.busyMillis) / total : 0;
}

/** The next rate, from the present one and the share of CPU time that was in use at it. */
export function adaptRate(perSecond: number, busyShare: number, target: LoadTarget): number {
  const factor = Math.min(factorMax, Math.max(1 / factorMax, target.busyShare / Math.max(busyShare, 0.01)));
  return Math.min(target.perSecondMax, Math.max(target.perSecondMin, perSecond * factor));
}
