import type { AntiEntropyComponents } from '../anti-entropy/build-anti-entropy.js';
import type { Escrow } from '../escrow/build-escrow.js';
import { EscrowAdmin } from '../escrow/escrow-admin.js';
import type { OwnedShards } from '../executor/build-executor.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { ProcessRequests } from '../protocol/process-requests.js';
import type { Replication } from '../replication/build-replication.js';
import type { OwnCommands } from '../runtime/own-commands.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardMemory } from '../shard/build-shard-memory.js';
import { ConsensusRpc } from './consensus-rpc.js';
import { Elections } from './elections.js';
import { ActorChanges } from '../lifecycle/actor-changes.js';
import { Joining } from '../lifecycle/joining.js';
import { KafkaBacklog } from '../lifecycle/kafka-backlog.js';
import { ShardRemovals } from '../lifecycle/shard-removals.js';
import { Successions } from '../lifecycle/successions.js';
import { KnownMemberships } from './known-memberships.js';
import { StrongCommands, type StrongCommandsParts } from './strong-commands.js';
import { LeaderReturn } from './leader-return.js';
import { LeaderTracker } from './leader-tracker.js';
import { Removals } from '../lifecycle/removals.js';
import { MembershipAdmin } from './membership-admin.js';
import { StrongReadRpc } from './strong-read-rpc.js';
import { TypeAdmin } from './type-admin.js';
import { TypeMover } from './type-mover.js';

export type Consensus = ReturnType<typeof buildConsensus>;

/** Elects a leader for each strong shard, sends it commands and reads, and lets operators change who may lead. */
export function buildConsensus(
  context: RegionContext,
  {
    owned: { clockGuard, commitHealth, owners, workQueue },
    memory: { entities },
    replication: { consumer, peerTracker, receiver, stable },
    antiEntropy: { antiEntropy, cursors, dependencies },
    escrow: { decider, revocation },
    requests,
    processRequests,
    ownCommands,
    checkCommand,
  }: {
    readonly owned: OwnedShards;
    readonly memory: ShardMemory;
    readonly replication: Replication;
    readonly antiEntropy: AntiEntropyComponents;
    readonly escrow: Escrow;
    readonly requests: PeerRequests;
    readonly processRequests: ProcessRequests;
    readonly ownCommands: OwnCommands;
    readonly checkCommand: StrongCommandsParts['checkCommand'];
  },
) {
  const memberships = new KnownMemberships(context, { entities });
  const leaders = new LeaderTracker(context, {
    workQueue,
    commitHealth,
    memberships,
    owners,
    processRequests,
  });
  const elections = new Elections(context, { workQueue, leaders, requests, memberships, antiEntropy });
  const leaderReturn = new LeaderReturn(context, { workQueue, memberships, leaders, elections, clockGuard });
  const typeMover = new TypeMover(context, { workQueue, leaders, elections, requests });
  const strongCommands = new StrongCommands(context, {
    workQueue,
    leaders,
    requests,
    memberships,
    decider,
    cursors,
    entities,
    checkCommand,
  });
  const strongReadRpc = new StrongReadRpc(context, {
    workQueue,
    owners,
    leaders,
    strongCommands,
    requests,
    processRequests,
  });
  const actorChanges = new ActorChanges(context, { receiver, dependencies });
  const kafkaBacklog = new KafkaBacklog(context, { consumer, receiver });
  const successions = new Successions(context, { actorChanges, kafkaBacklog, peerTracker });
  const shardRemovals = new ShardRemovals(context, { actorChanges, kafkaBacklog, peerTracker });
  const consensusRpc = new ConsensusRpc(context, {
    processRequests,
    workQueue,
    leaders,
    elections,
    strongCommands,
    strongReadRpc,
    revocation,
    owners,
    memberships,
    typeMover,
    successions,
    shardRemovals,
    peerTracker,
  });
  return {
    memberships,
    leaders,
    elections,
    leaderReturn,
    typeMover,
    strongCommands,
    strongReadRpc,
    consensusRpc,
    joining: new Joining(context, {
      workQueue,
      owners,
      antiEntropy,
      actorChanges,
      kafkaBacklog,
      requests,
      memberships,
      leaders,
      peerTracker,
    }),
    removals: new Removals(context, {
      workQueue,
      antiEntropy,
      shardRemovals,
      requests,
      peerTracker,
      consensusRpc,
    }),
    membershipAdmin: new MembershipAdmin(context, { memberships, consensusRpc, strongReadRpc, ownCommands }),
    typeAdmin: new TypeAdmin(context, { consensusRpc }),
    escrowAdmin: new EscrowAdmin(context, { stable, consensusRpc, ownCommands, peerTracker }),
  };
}
