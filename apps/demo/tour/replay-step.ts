import type { RegionClient } from '@atoll/client/admin';
import type { RunningStack } from '@atoll/devstack/dev-stack.js';
import { cutAll, healAll, rankedPairs } from '@atoll/devstack/links.js';
import type { HistoryRecorder } from '../history/history-recorder.js';
import { valueKey } from '../history/check-run.js';
import { changeInBatch, type BatchedChange } from '../workload/batch.js';
import { readAll } from '../workload/evidence.js';
import type { LagProbe } from '../workload/lag-probe.js';
import { paceOf, trackProgress } from '../workload/progress.js';
import { rateByLoad } from '../workload/rate-by-load.js';
import type { RetailLine } from '../workload/retail-file.js';
import { planRetail } from '../workload/retail-plan.js';
import {
  raceLines,
  replayRetail,
  startCounts,
  type ReplayCounts,
  type RetailReplay,
} from '../workload/retail-replay.js';
import type { Workload } from '../workload/workload.js';
import type { Output } from '@atoll/cli/terminal/output.js';
import type { TourInput } from './tour-input.js';

export interface ReplayStep {
  readonly workload: Workload;
  readonly stack: RunningStack;
  readonly input: TourInput;
  readonly output: Output;
  readonly recorder: HistoryRecorder;
  readonly probe: LagProbe;
}

export interface ReplayedLines {
  readonly counts: ReplayCounts;
  /** How long all links were cut. */
  readonly partitionSeconds: number;
  readonly seconds: number;
  /** Mutation ids of the replayed commands, without the coupons that are granted during the partition. */
  readonly mutationIds: ReadonlySet<string>;
}

/**
 * Everything runs on one machine. At full load the lag between regions would be the time that processes wait for a CPU.
 * The minimum lets the tour end on a machine that is busy with other programs.
 */
const load = { busyShare: 0.5, perSecondMin: 200, perSecondMax: 1_000 };
/** Carts that get a coupon in both regions during the partition. Each causes a conflict. */
const couponCarts = 130;
const partitionFrom = 0.35;
const partitionUntil = 0.65;
/** The lag is measured from this share of the replay on, when the processes have compiled their busy functions. */
const measureFrom = 0.1;
/** And again from this share on, when the regions have caught up after the partition. */
const measureAgainFrom = 0.75;

/** The counters before the replay. They are not 0 if the data of an earlier run was kept. */
export async function readBefore(
  regions: readonly RegionClient[],
  lines: readonly RetailLine[],
): Promise<ReadonlyMap<string, number>> {
  const [region] = regions;
  const before = new Map<string, number>();
  if (region === undefined) return before;
  const touched = new Map([
    ['product', new Set(lines.map(({ stockCode }) => stockCode))],
    ['cart', new Set(lines.map(({ cart }) => cart))],
  ]);
  for (const { type, id, value } of await readAll(region, touched)) {
    for (const [field, shown] of Object.entries(value ?? {})) {
      if (typeof shown === 'number') before.set(valueKey(type, id, field), shown);
      if (typeof shown !== 'object' || shown === null) continue;
      for (const [key, count] of Object.entries(shown)) {
        if (typeof count === 'number')
          before.set(valueKey(type, id, `${field}/${encodeURIComponent(key)}`), count);
      }
    }
  }
  return before;
}

/** Replays the lines in all regions in parallel. In the middle, all links are cut. */
export async function replayLines(step: ReplayStep): Promise<ReplayedLines> {
  const { workload, stack, input, output, recorder, probe } = step;
  const regions = stack.regions.map(({ region }) => region);
  const plan = planRetail(input.lines, regions);
  const total = 2 * input.lines.length;
  const progress = trackProgress(total);
  const counts = startCounts();
  const replay: RetailReplay = {
    workload,
    lines: input.lines,
    plan,
    progress,
    counts,
    pace: paceOf(rateByLoad(load)),
  };
  const { longest } = await rankedPairs(stack);
  const begun = performance.now();
  output.say(
    `   ${input.lines.length} lines, ${total} commands, in ${regions.join(', ')}; ` +
      `${plan.moving.length} customers move between regions`,
  );
  const printing = printProgress(replay, output);
  void progress.reached(measureFrom).then(() => probe.begin());
  const replaying = replayRetail(replay);
  const partitioning = partitionInTheMiddle({ ...step, replay, longest });
  const [partitionSeconds] = await Promise.all([partitioning, replaying]);
  const seconds = (performance.now() - begun) / 1000;
  await printing;
  const { again, elsewhere, raced } = counts.retried;
  output.say(
    `   ${counts.commands} commands, ${Math.round(counts.commands / seconds)} per second; sent twice on purpose: ` +
      `${again} to the same region, ${elsewhere} to another, ${raced} to two regions during a network partition`,
  );
  const isOfLines = (field: string | null): boolean => field !== null && field !== 'coupon';
  const written = recorder.operations.filter(({ kind, field }) => kind === 'increment' && isOfLines(field));
  return {
    counts,
    partitionSeconds,
    seconds,
    mutationIds: new Set(written.map(({ mutationId }) => mutationId ?? '')),
  };
}

async function printProgress({ progress }: RetailReplay, output: Output): Promise<void> {
  const begun = performance.now();
  for (const share of [0.25, 0.5, 0.75]) {
    await progress.reached(share);
    const seconds = ((performance.now() - begun) / 1000).toFixed(1);
    output.say(`   ${progress.done()} of ${progress.total} commands after ${seconds} s`);
  }
}

async function partitionInTheMiddle(
  step: ReplayStep & { readonly replay: RetailReplay; readonly longest: readonly [string, string] },
): Promise<number> {
  const { stack, output, recorder, probe, replay, longest } = step;
  // Some lines are replayed only during the partition: the others alone do not reach the end.
  await replay.progress.reached(partitionFrom);
  await probe.pause();
  const begun = performance.now();
  await cutAll(stack);
  recorder.fault('cut', 'every link', 'both ways');
  output.say('   all links are cut');
  try {
    await grantCoupons(step, longest);
    await raceLines(replay, longest);
    await replay.progress.reached(partitionUntil);
  } finally {
    await healAll(stack);
    recorder.fault('heal', 'every link', 'both ways');
  }
  void replay.progress.reached(measureAgainFrom).then(() => probe.begin());
  const seconds = Math.round((performance.now() - begun) / 100) / 10;
  output.say(`   all links are healed after ${seconds} s`);
  return seconds;
}

/** Sets the coupon of the same carts in two regions. */
async function grantCoupons(
  { workload, input }: ReplayStep,
  regions: readonly [string, string],
): Promise<void> {
  const carts = [...new Set(input.lines.map(({ cart }) => cart))].slice(0, couponCarts);
  await Promise.all(
    regions.map((region) =>
      changeInBatch(
        workload,
        region,
        carts.map((id): BatchedChange => ({
          process: workload.nextProcess(),
          entity: { type: 'cart', id },
          operations: [{ field: 'coupon', op: 'set', value: `${region}-${workload.recorder.run}-${id}` }],
        })),
      ),
    ),
  );
}
