/**
 * Decides which events are old enough to delete.
 *
 * Timestamps cannot decide that. A region that was partitioned for a month can still send an event that is
 * concurrent with month-old events, and merging it may need them.
 *
 * So each shard regularly saves a watermark: the version vector of the events that it stores. It adds the
 * next one only when the previous one is stable, which means that all regions have applied its events. Age is
 * counted in watermarks:
 *
 *     age          3        2        1        0 (newest)
 *     watermark    eu:10    eu:25    eu:31    eu:40
 *                  upTo     next
 *
 * With a history of three intervals, the events of eu up to 10 may be compacted. Invariants:
 *
 * - A watermark includes the previous one, and all events that are concurrent with it.
 * - A target is returned only if its `next` is stable and includes its `upTo`. A damaged row can break this,
 *   so `targetAtAge` checks it.
 */
import { covers, emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { historyDaysMax } from '@atoll/core/entity/entity-type.js';
import type { ClockGuard } from '../executor/clock-guard.js';
import type { OwnedShard } from '../ports/stores/ownership-store.js';
import type { Watermark } from '../ports/stores/retention-store.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import type { RegionContext } from '../runtime/region-context.js';
import { storedVector, type ShardState } from '../shard/shard-state.js';

/** The events that compaction may replace with a stored state, the base snapshot. */
export interface CompactionTarget {
  /** The last events to compact: a watermark, or a part of one. */
  readonly upTo: VersionVector;
  /** The time of that watermark. */
  readonly untilMillis: number;
  /** The watermark after it. It has all events that are concurrent with `upTo`. */
  readonly next: VersionVector;
}

export function fencingTokenOf({ shard, fence }: ShardState): OwnedShard {
  return { shard, ownerEpoch: fence.ownerEpoch };
}

/**
 * The clock of retention (PROTOCOL §16). It advances only while events become stable, so it stands still
 * while a region is away. Every shard has watermarks, also if no type has `historyDays`.
 */
export class Watermarks {
  /**
   * The newest watermark of each shard, and the time at which this process first read it (monotonic clock).
   */
  private readonly firstRead = new Map<
    number,
    { readonly createdMillis: number; readonly atMillis: number }
  >();

  constructor(
    private readonly context: RegionContext,
    private readonly peerTracker: Pick<PeerTracker, 'stable' | 'awaitsRestartRecord'>,
    private readonly clockGuard: Pick<ClockGuard, 'reading'>,
  ) {}

  /**
   * Adds a watermark if it is time for one.
   *
   * @returns the newest watermark, if the next one is late
   * @throws LogUnavailable
   */
  async advance(state: ShardState): Promise<Watermark | undefined> {
    const { log, clock, timing } = this.context;
    const [newest] = await log.retention.watermarks(state.shard, [0]);
    // A clock that jumps ahead must not add a watermark, or a lifetime of an hour would end at once.
    const createdMillis = Math.round(this.clockGuard.reading().nowMillis);
    const nowMillis = clock.monotonicMillis();
    // If a clock was ahead, the newest watermark has a time in the future, which would delay the next one. So
    // the next is also due two intervals after this process first read the newest. One interval is not
    // enough: the newest may have come one interval early, and each move between processes with different
    // clocks would gain an interval.
    if (newest) {
      const isOverdue = nowMillis - this.firstReadMillis(state.shard, newest) >= 2 * timing.watermarkMillis;
      const isRecent = createdMillis - newest.createdMillis < timing.watermarkMillis;
      if (isRecent && !isOverdue) return undefined;
    }
    if (!covers(this.peerTracker.stable(state.shard), newest?.cursors ?? emptyVector)) return newest;
    // The new watermark must have all events that are concurrent with the newest. After a start of Postgres
    // in any region, such an event may have been lost there and still arrive from Kafka, until that region
    // writes again.
    if (newest && this.peerTracker.awaitsRestartRecord(state.shard)) return newest;
    // A later release can declare any history, and must then find the old events at once. So watermarks are
    // kept for the longest possible history, and one more for `targetForErasures`. They take about 1.5 MB per
    // shard and year.
    await log.retention.addWatermark(
      fencingTokenOf(state),
      { cursors: storedVector(state), createdMillis },
      this.watermarksIn(historyDaysMax) + 1,
    );
    return undefined;
  }

  /**
   * The events that are at least `days` old.
   *
   * @returns `undefined` if the shard has no such watermark, or its `next` is not stable. For example, a
   *   joining region may still fetch these events
   * @throws LogUnavailable
   */
  target(shard: number, days: number): Promise<CompactionTarget | undefined> {
    return this.targetAtAge(shard, this.watermarksIn(days));
  }

  /**
   * Like `target`, but one watermark older, so that `next` is `days` old too. An erasure in `upTo` also
   * deletes the events that are concurrent with it, and `next` includes those.
   */
  targetForErasures(shard: number, days: number): Promise<CompactionTarget | undefined> {
    return this.targetAtAge(shard, this.watermarksIn(days) + 1);
  }

  private firstReadMillis(shard: number, { createdMillis }: Watermark): number {
    const known = this.firstRead.get(shard);
    if (known?.createdMillis === createdMillis) return known.atMillis;
    const atMillis = this.context.clock.monotonicMillis();
    this.firstRead.set(shard, { createdMillis, atMillis });
    return atMillis;
  }

  private async targetAtAge(shard: number, age: number): Promise<CompactionTarget | undefined> {
    const [watermark, next] = await this.context.log.retention.watermarks(shard, [age, age - 1]);
    if (!watermark || !next || !covers(this.peerTracker.stable(shard), next.cursors)) return undefined;
    // One of the two is damaged. Compaction continues with later ones.
    if (!covers(next.cursors, watermark.cursors)) return undefined;
    // Wrong watermarks that are in order pass this check. A missing old event can then look compacted, and a
    // repair cannot always fetch it.
    return { upTo: watermark.cursors, untilMillis: watermark.createdMillis, next: next.cursors };
  }

  private watermarksIn(days: number): number {
    const { historyDayMillis, watermarkMillis } = this.context.timing;
    // `days` can be a fraction, whose rounding error must not add a watermark.
    return Math.ceil(Math.round(days * historyDayMillis) / watermarkMillis);
  }
}
