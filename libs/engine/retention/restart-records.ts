import type { WorkQueue } from '../executor/work-queue.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import type { RegionContext } from '../runtime/region-context.js';
import { mayHaveLostEvents, type ShardState } from '../shard/shard-state.js';

export interface RestartRecordsParts {
  readonly workQueue: Pick<WorkQueue, 'task'>;
  readonly peerTracker: Pick<PeerTracker, 'findNonReportingRegion'>;
}

/**
 * Lets compaction continue in an idle shard after a start of Postgres.
 *
 * Any start could be an unnoticed restore (PROTOCOL §9). Suppose that the database now ends at event 40, and
 * its lost event 41 is still in Kafka. That event can arrive in other regions, and merging it needs the
 * history. So the regions delete nothing in the shard until this region has written a new event 41. After
 * that, the old one can no longer be merged: it stays lost, or is reported as a fork.
 *
 * An idle shard would wait for ever. So this class writes a restart record there: an event without effect. It
 * first gives all regions time to read their Kafka, because a lost event that arrives before the record is
 * saved.
 *
 * So a lost write is merged only for `restartRecordMillis` (10 minutes), and only if its region has not
 * written since. If its retry was already compacted, it can take effect twice. `restart-records.gate.spec.ts`
 * has the tests.
 */
export class RestartRecords {
  /** The first round in which no region was away, in monotonic milliseconds. */
  private readonly sinceMillis = new WeakMap<ShardState, number>();

  constructor(
    private readonly context: RegionContext,
    private readonly parts: RestartRecordsParts,
  ) {}

  /**
   * Writes the restart record of a shard if it needs one and has waited long enough. Each round of
   * `Retention` calls this.
   */
  writeIfDue(state: ShardState): void {
    const { clock, timing } = this.context;
    if (!mayHaveLostEvents(state)) return void this.sinceMillis.delete(state);
    // A region that sends no heartbeats may not have read the lost event from its Kafka yet.
    if (this.parts.peerTracker.findNonReportingRegion(state) !== undefined) return;
    const nowMillis = clock.monotonicMillis();
    const sinceMillis = this.sinceMillis.get(state) ?? nowMillis;
    if (nowMillis - sinceMillis < timing.restartRecordMillis)
      return void this.sinceMillis.set(state, sinceMillis);
    this.sinceMillis.delete(state);
    // No batch commits while the database is down, and the round of retention must not wait for that.
    void this.write(state.shard);
  }

  private async write(shard: number): Promise<void> {
    const write = () =>
      this.parts.workQueue.task(
        shard,
        (batch) => batch.addRestartRecord(),
        () => [],
      );
    // After a failure the shard still needs its record, so a later round begins the wait again.
    await this.context.jobFailures.attempt('restart records', write, `shard ${shard}`);
  }
}
