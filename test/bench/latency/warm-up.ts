import { errorCount, type OpenLoop } from '../load/generator.js';
import type { WritesResult } from '../load/single-writes.js';

/** A warm-up runs in steps at a fixed rate, below saturation. */
export interface WarmUp {
  readonly perSecond: number;
  readonly stepSeconds: number;
  /** It ends after so many consecutive steps that had no backlog, and were not faster than the earlier ones. */
  readonly steadySteps: number;
  readonly stepsMin: number;
  readonly stepsMax: number;
}

/** A step is faster if its median latency is below this share of the lowest earlier one. */
const fasterShare = 0.9;
/** A step had a backlog if its last write ended or arrived so long after it was due. */
const backlogSeconds = 1;
/** A cold process would be saturated by the full rate. */
const firstLoad = { share: 0.2, seconds: 3 };

export async function warmUp(
  { perSecond, stepSeconds, steadySteps, stepsMin, stepsMax }: WarmUp,
  run: (load: OpenLoop) => Promise<WritesResult>,
) {
  await run({ perSecond: perSecond * firstLoad.share, seconds: Math.min(firstLoad.seconds, stepSeconds) });
  const mediansMillis: number[] = [];
  let steady = 0;
  while (mediansMillis.length < stepsMax && (mediansMillis.length < stepsMin || steady < steadySteps)) {
    const step = await run({ perSecond, seconds: stepSeconds });
    const hasBacklog = errorCount(step) > 0 || totalSeconds(step) > stepSeconds + backlogSeconds;
    const isFaster = step.latencyMillis.p50 < fasterShare * Math.min(...mediansMillis);
    steady = hasBacklog || isFaster ? 0 : steady + 1;
    mediansMillis.push(step.latencyMillis.p50);
  }
  const seconds = mediansMillis.length * stepSeconds;
  return { perSecond, seconds, mediansMillis, hasSettled: steady >= steadySteps };
}

/** The time until all writes of a load were acknowledged and, if they were followed, have arrived. */
export function totalSeconds({ seconds, replication }: WritesResult): number {
  return Math.max(seconds, replication?.seconds ?? 0);
}
