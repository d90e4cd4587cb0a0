import { covers, emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { historyDaysMin } from '@atoll/core/entity/entity-type.js';
import type { Mark, OwnedShard } from '../ports/retention-log.js';
import type { RegionContext } from '../runtime/region-context.js';
import { storedVector, type ShardState } from '../shard/shard-state.js';

/** Which events a base may contain, and which ones it considers. */
export interface BaseTarget {
  /** A mark, or a part of one. */
  readonly upTo: VersionVector;
  /** The mark after it. It has all events that are concurrent with `upTo`. */
  readonly next: VersionVector;
}

export function ownerOf({ shard, fence }: ShardState): OwnedShard {
  return { shard, ownerEpoch: fence.ownerEpoch };
}

/**
 * The clock of retention (PROTOCOL §16). It advances only while events become stable, so it stands still while a region is away.
 * Every shard has marks, also if no type has `historyDays`.
 */
export class Marks {
  constructor(
    private readonly context: RegionContext,
    private readonly stable: (shard: number) => VersionVector,
  ) {}

  /** Adds a mark if it is time for one. @returns the newest mark, if it is not stable in time @throws LogUnavailable */
  async advance(state: ShardState): Promise<Mark | undefined> {
    const { log, clock, timing, userTypes } = this.context;
    const [newest] = await log.marks(state.shard, [0]);
    const createdMillis = clock.wallMillis();
    // A mark of a clock that was ahead must not stop the following ones.
    if (newest && Math.abs(createdMillis - newest.createdMillis) < timing.markMillis) return undefined;
    if (!covers(this.stable(state.shard), newest?.cursors ?? emptyVector)) return newest;
    const days = Math.max(
      historyDaysMin,
      ...[...userTypes.values()].map(({ historyDays = 0 }) => historyDays),
    );
    await log.addMark(
      ownerOf(state),
      { cursors: storedVector(state), createdMillis },
      this.marksIn(days) + 1,
    );
    return undefined;
  }

  /**
   * The events that are so many days old.
   *
   * @returns `undefined` if the shard has no such mark, or a region has not confirmed it: one that joins may still fetch these events
   * @throws LogUnavailable
   */
  target(shard: number, days: number): Promise<BaseTarget | undefined> {
    return this.pair(shard, this.marksIn(days));
  }

  /** As `target`, one mark earlier. So also the events that are concurrent with `upTo` are old enough. */
  earlierTarget(shard: number, days: number): Promise<BaseTarget | undefined> {
    return this.pair(shard, this.marksIn(days) + 1);
  }

  private async pair(shard: number, age: number): Promise<BaseTarget | undefined> {
    const [mark, next] = await this.context.log.marks(shard, [age, age - 1]);
    if (!mark || !next || !covers(this.stable(shard), next.cursors)) return undefined;
    return { upTo: mark.cursors, next: next.cursors };
  }

  private marksIn(days: number): number {
    const { historyDayMillis, markMillis } = this.context.timing;
    return Math.ceil((days * historyDayMillis) / markMillis);
  }
}
