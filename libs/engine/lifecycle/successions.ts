import { regionOf, type Actor } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { StreamEnds, Succession } from '@atoll/core/lifecycle/shard-actors.js';
import { reportShard } from '@atoll/core/lifecycle/shard-report.js';
import {
  acceptSuccession,
  isNewDatabase,
  judgeSuccession,
  storeReportedEnds,
} from '@atoll/core/lifecycle/successions.js';
import type { JoinResponse } from '../protocol/messages.js';
import { isSignedSuccession } from '../protocol/succession.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import type { RegionContext } from '../runtime/region-context.js';
import { noteJoinFact, storedVector, type ShardState } from '../shard/shard-state.js';
import type { ActorChanges } from './actor-changes.js';
import type { KafkaBacklog } from './kafka-backlog.js';

export interface SuccessionsParts {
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
export class Successions {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: SuccessionsParts,
  ) {}

  /**
   * Answers a region that asks for its new database. The region repeats the request until it is accepted, and until the response
   * has the ends.
   *
   * @param ends where the earlier databases end; empty until the new one has all of their events
   * @throws OperatingError permission_denied if the region has not signed it; database_replaced if it was replaced or removed
   */
  async handle(state: ShardState, succession: Succession, ends: StreamEnds): Promise<JoinResponse> {
    const { actorChanges, kafkaBacklog } = this.parts;
    const region = regionOf(succession.actor);
    if (!isValidSuccession(succession, this.context))
      throw new OperatingError('permission_denied', `region '${region}' has not signed this request`);
    const verdict = judgeSuccession(state, succession, () =>
      kafkaBacklog.isReadForSuccession(state, succession),
    );
    if (verdict === 'refused')
      throw new OperatingError('database_replaced', `this database of '${region}' was replaced or removed`);
    if (isNewDatabase(state.actors, succession.actor)) noteJoinFact(state, { kind: 'new-database-asked' });
    const isAccepted = verdict === 'acceptable' ? await this.accept(state, succession) : verdict === 'known';
    // Also without ends: the response has to show a change that is being saved.
    await actorChanges.save(state, ({ actors }) =>
      isAccepted ? storeReportedEnds(actors, succession, ends) : actors,
    );
    return joinResponse(state, this.context.identity.actor, isAccepted);
  }

  /** @returns false while events of the earlier databases are queued */
  private async accept(state: ShardState, succession: Succession): Promise<boolean> {
    const { actorChanges, peerTracker } = this.parts;
    const { actor, replaces } = succession;
    const { shard } = state;
    if (!(await actorChanges.save(state, ({ actors }) => acceptSuccession(actors, succession), replaces)))
      return false;
    peerTracker.forgetApplied(shard, regionOf(actor));
    this.context.telemetry.log('info', 'accepted a new database of another region', { shard, actor });
    return true;
  }
}

/** Whether another region of the cluster has signed it, and it names only databases of that region. */
export function isValidSuccession(succession: Succession, context: RegionContext): boolean {
  const region = regionOf(succession.actor);
  return (
    context.peers.regions.includes(region) &&
    succession.replaces.every((earlier) => regionOf(earlier) === region) &&
    isSignedSuccession(succession, context)
  );
}

/** What the database `actor` knows of the shard. */
export function joinResponse(state: ShardState, actor: Actor, isAccepted: boolean): JoinResponse {
  const { promised } = state.strong.consensus;
  const report = reportShard(state.actors, { actor, isAccepted, promised, stored: storedVector(state) });
  return { kind: 'joined', ...report };
}
