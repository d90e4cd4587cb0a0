import { measure, type BenchmarkContext, type EventCosts } from '../benchmark.js';
import { startContender, type ContenderOf } from '../contender.js';
import { errorCount, type LoadResult, type OpenLoop } from '../load/generator.js';
import { startLoad, writesAtRate, type LoadProcess } from '../load/start-load.js';
import { percentilesOf, type Percentiles } from '../statistics.js';
import type { openFeedReader } from './feed-reader.js';
import type { RegionSettings } from './region-settings.js';
import { startRegion, type Region } from './regions.js';

/** Replication to another region at a fixed rate. */
export interface LagSlice extends Pick<LoadResult, 'lateMillis'> {
  /** From the commit in one region until a reader in the other has the event. */
  readonly lagMillis: Percentiles;
  /** Writes that failed, and events that did not arrive. */
  readonly lost: number;
  /** Only for Atoll. */
  readonly costs?: EventCosts;
}

/**
 * Two regions, a load that writes to the first, and a reader that follows the change feed of the second.
 */
export interface ReplicatingPair {
  readonly near: Region;
  readonly load: LoadProcess;
  readonly reader: ContenderOf<typeof openFeedReader>;
}

/** Events that take longer count as lost. */
export const arrivalMillisMax = 60_000;

export async function startReplicatingPair(
  context: BenchmarkContext,
  settings: readonly [near: RegionSettings, far: RegionSettings, third?: RegionSettings],
): Promise<ReplicatingPair> {
  const [nearSettings, farSettings, third] = settings;
  const [near] = await Promise.all([
    startRegion(context, nearSettings, { recordsCommits: true }),
    startRegion(context, farSettings),
    third && startRegion(context, third),
  ]);
  const module = new URL('./feed-reader.js', import.meta.url);
  const [load, reader] = await Promise.all([
    startLoad(context, nearSettings, { hasPriority: true }),
    startContender<typeof openFeedReader>(context, module, { http: farSettings.http }),
  ]);
  return { near, load, reader };
}

export async function lagSlice(
  context: BenchmarkContext,
  { near, load, reader }: ReplicatingPair,
  { perSecond, seconds }: OpenLoop,
): Promise<LagSlice> {
  const slice = await measure(context, [near], () => load.run(writesAtRate({ perSecond, seconds })));
  const { dots, millis } = await near.takeCommits();
  const received = await reader.receive({ dots, withinMillis: arrivalMillisMax });
  const lags = received.map((time, at) => time - (millis[at] ?? NaN)).filter((lag) => !Number.isNaN(lag));
  const { lateMillis, count, costs } = slice;
  const lost = errorCount(slice) + Math.max(0, count - lags.length);
  return { lateMillis, lagMillis: percentilesOf(lags), lost, costs };
}
