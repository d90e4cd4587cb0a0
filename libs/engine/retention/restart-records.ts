import type { WorkQueue } from '../executor/work-queue.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import { isTransient } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import { mayHaveLostEvents, type ShardState } from '../shard/shard-state.js';

export interface RestartRecordsParts {
  readonly workQueue: Pick<WorkQueue, 'task'>;
  readonly peerTracker: Pick<PeerTracker, 'awayRegion'>;
}

/**
 * Any start of Postgres could be an unnoticed restore (PROTOCOL §9). An event that the restore has lost can still arrive from Kafka, until
 * this region uses its number again. Merging that event needs the history, so the regions delete nothing in a shard until this region
 * has created an event there. Afterwards the number of a lost event is taken, so that event stays lost or is a fork.
 *
 * An idle shard would wait for ever. So this class writes a restart record there: an event without effect.
 *
 * An event that returns earlier loses nothing. So the record waits until all regions have had time to read their Kafka.
 */
export class RestartRecords {
  /** The first round in which no region was away, in monotonic milliseconds. */
  private readonly sinceMillis = new WeakMap<ShardState, number>();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: RestartRecordsParts,
  ) {}

  attend(state: ShardState): void {
    const { clock, timing } = this.context;
    if (!mayHaveLostEvents(state)) return void this.sinceMillis.delete(state);
    if (this.parts.peerTracker.awayRegion(state) !== undefined) return;
    const nowMillis = clock.monotonicMillis();
    const sinceMillis = this.sinceMillis.get(state) ?? nowMillis;
    if (nowMillis - sinceMillis < timing.restartRecordMillis)
      return void this.sinceMillis.set(state, sinceMillis);
    this.sinceMillis.delete(state);
    // No batch commits while the database is down, and the round of retention must not wait for that.
    void this.write(state.shard);
  }

  private async write(shard: number): Promise<void> {
    try {
      await this.parts.workQueue.task(
        shard,
        (batch) => batch.addRestartRecord(),
        () => [],
      );
    } catch (error) {
      if (!isTransient(error)) throw error;
    }
  }
}
