import type { Actor } from '@atoll/core/clocks/dot.js';
import { votes } from '@atoll/core/lifecycle/join-state.js';
import { beginRemoval, completeRemoval } from '@atoll/core/lifecycle/removals.js';
import { actorsOf } from '@atoll/core/lifecycle/shard-actors.js';
import type { JoinResponse } from '../protocol/messages.js';
import type { PeerTracker } from '../replication/peer-tracker.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardState } from '../shard/shard-state.js';
import type { ActorChanges } from './actor-changes.js';
import type { KafkaBacklog } from './kafka-backlog.js';
import { joinResponse } from './replacement-records.js';

export interface ShardRemovalsParts {
  readonly actorChanges: ActorChanges;
  readonly kafkaBacklog: KafkaBacklog;
  readonly peerTracker: Pick<PeerTracker, 'forgetApplied'>;
}

/** Removes a region from one shard, in the process that owns the shard (PROTOCOL §9). `Removals` sends the requests. */
export class ShardRemovals {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: ShardRemovalsParts,
  ) {}

  /**
   * An operator has removed a region (`atoll region remove`). The request is retried until it is accepted.
   *
   * @param known the databases of the region, as far as other shards and heartbeats show them
   */
  async remove(state: ShardState, region: string, known: readonly Actor[]): Promise<JoinResponse> {
    const { actorChanges, kafkaBacklog, peerTracker } = this.parts;
    if (!state.actors.removed.has(region) && kafkaBacklog.isReadForRemoval(state, region)) {
      const ended = [...new Set([...actorsOf(state, region), ...known])];
      if (await actorChanges.save(state, ({ actors }) => beginRemoval(actors, region, ended), ended))
        peerTracker.forgetApplied(state.shard, region);
    }
    return joinResponse(state, this.context.identity.actor, state.actors.removed.has(region));
  }

  /**
   * Answers a region that continues without another region: whether this region has removed it, and what it stores. A new database
   * takes part when it stores what it had before.
   */
  removal(state: ShardState, region: string): JoinResponse {
    const isAccepted = votes(state.joinState) && state.actors.removed.has(region);
    return joinResponse(state, this.context.identity.actor, isAccepted);
  }

  /** This region has everything that is left of the events of a removed one. */
  async completeRemoval(state: ShardState, region: string): Promise<void> {
    await this.parts.actorChanges.save(state, (shard) => completeRemoval(shard, region));
  }
}
