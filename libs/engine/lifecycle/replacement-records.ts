import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { StreamEnds, ReplacementRecord } from '@atoll/core/lifecycle/shard-actors.js';
import { reportShard } from '@atoll/core/lifecycle/shard-report.js';
import {
  acceptReplacement,
  isNewDatabase,
  judgeReplacement,
  storeReportedEnds,
} from '@atoll/core/lifecycle/replacement-records.js';
import type { WorkQueue } from '../executor/work-queue.js';
import type { JoinResponse } from '../protocol/messages.js';
import { isSignedReplacementRecord } from '../protocol/replacement-record.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import type { RegionContext } from '../runtime/region-context.js';
import { noteJoinFact, storedVector, type ShardState } from '../shard/shard-state.js';
import type { ActorChanges } from './actor-changes.js';
import type { KafkaBacklog } from './kafka-backlog.js';

export interface ReplacementRecordsParts {
  readonly workQueue: Pick<WorkQueue, 'betweenBatches'>;
  readonly actorChanges: ActorChanges;
  readonly kafkaBacklog: KafkaBacklog;
  readonly peerTracker: Pick<PeerTracker, 'forgetApplied'>;
}

/**
 * Accepts the new databases of other regions in place of their earlier ones (PROTOCOL §9). It responds to their `Joining`.
 *
 * From then on this region takes events of an earlier database only from what the other regions store, which no longer grows. So
 * the new database can know when it has everything.
 */
export class ReplacementRecords {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: ReplacementRecordsParts,
  ) {}

  /**
   * Answers a region that asks for its new database. The region retries the request until it is accepted, and until the response
   * has the ends.
   *
   * @param ends where the earlier databases end; empty until the new one has all of their events
   * @throws OperatingError permission_denied if the region has not signed it; database_replaced if it was replaced or removed
   */
  async handle(
    state: ShardState,
    replacementRecord: ReplacementRecord,
    ends: StreamEnds,
  ): Promise<JoinResponse> {
    const { actorChanges, kafkaBacklog } = this.parts;
    const region = regionOf(replacementRecord.actor);
    if (!isValidReplacementRecord(replacementRecord, this.context))
      throw new OperatingError('permission_denied', `region '${region}' has not signed this request`);
    const verdict = judgeReplacement(state, replacementRecord, () =>
      kafkaBacklog.isReadForReplacement(state, replacementRecord),
    );
    if (verdict === 'rejected')
      throw new OperatingError('database_replaced', `this database of '${region}' was replaced or removed`);
    if (isNewDatabase(state.actors, replacementRecord.actor))
      noteJoinFact(state, { kind: 'new-database-asked' });
    const isAccepted =
      verdict === 'acceptable' ? await this.accept(state, replacementRecord) : verdict === 'known';
    // Also without ends: the response has to show a change that is being saved.
    await actorChanges.save(state, ({ actors }) =>
      isAccepted ? storeReportedEnds(actors, replacementRecord, ends) : actors,
    );
    return joinResponse(state, this.context.identity.actor, isAccepted);
  }

  /** @returns false while events of the earlier databases are queued */
  private async accept(state: ShardState, replacementRecord: ReplacementRecord): Promise<boolean> {
    const { actorChanges, peerTracker, workQueue } = this.parts;
    const { actor, replaces } = replacementRecord;
    const { shard } = state;
    let isSaved = false;
    // A batch in progress may have revoked the escrow of the region. The response must include that event (ADR 0012).
    await workQueue.betweenBatches(shard, async () => {
      isSaved = await actorChanges.save(
        state,
        ({ actors }) => acceptReplacement(actors, replacementRecord),
        replaces,
      );
    });
    if (!isSaved) return false;
    peerTracker.forgetApplied(shard, regionOf(actor));
    this.context.telemetry.log('info', 'accepted a new database of another region', { shard, actor });
    return true;
  }
}

/** Whether another region of the cluster has signed it, and it names only databases of that region. */
export function isValidReplacementRecord(
  replacementRecord: ReplacementRecord,
  context: RegionContext,
): boolean {
  const region = regionOf(replacementRecord.actor);
  return (
    context.peers.regions.includes(region) &&
    replacementRecord.replaces.every((earlier) => regionOf(earlier) === region) &&
    isSignedReplacementRecord(replacementRecord, context)
  );
}

/** What the database `actor` knows of the shard. */
export function joinResponse(state: ShardState, actor: Actor, isAccepted: boolean): JoinResponse {
  const { promised } = state.strong.consensus;
  const report = reportShard(state.actors, { actor, isAccepted, promised, stored: storedVector(state) });
  return { kind: 'joined', ...report };
}
