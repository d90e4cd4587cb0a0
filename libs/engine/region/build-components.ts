import type { Actor } from '@atoll/core/clocks/dot.js';
import type { Event } from '@atoll/core/events/event.js';
import { buildAntiEntropy } from '../anti-entropy/build-anti-entropy.js';
import { PolicyAgreement } from '../declarations/policy-agreement.js';
import { buildConsensus } from '../consensus/build-consensus.js';
import { buildEscrow } from '../escrow/build-escrow.js';
import { buildExecutor, buildOwnedShards } from '../executor/build-executor.js';
import { EntityCheckpoints } from '../history/entity-checkpoints.js';
import { FeedEventCache } from '../feed/feed-event-cache.js';
import type { RegionPorts, RegionProcessConfig } from '../ports/region-ports.js';
import { PeerRequests } from '../protocol/peer-requests.js';
import { ProcessRequests } from '../protocol/process-requests.js';
import { buildReads } from '../reads/build-reads.js';
import { buildReplication } from '../replication/build-replication.js';
import { KnownTypes } from '../declarations/known-types.js';
import { ownProtocol, ProtocolVersions } from '../declarations/protocol-versions.js';
import { LinkDelays } from '../runtime/link-delays.js';
import { OwnCommands } from '../runtime/own-commands.js';
import type { RegionContext } from '../runtime/region-context.js';
import { ProgressSignal } from '../runtime/signal.js';
import { buildShardMemory } from '../shard/build-shard-memory.js';
import { buildWrites } from '../writes/build-writes.js';
import { validateForwarded } from '../writes/validate-command.js';
import { OperationsReader } from './operations-reader.js';
import { ShardLifecycle } from './shard-lifecycle.js';
import { StatusReader } from './status-reader.js';

export type Components = ReturnType<typeof buildComponents>;

/**
 * Builds the components of one process, each from components above it. Nothing runs before `RegionProcess.start`.
 *
 * Where an event concerns several components, the subscribers are listed in one place: `ShardLifecycle` for shards, and the
 * handlers below for the rest.
 */
export function buildComponents(ports: RegionPorts, config: RegionProcessConfig) {
  const context = createContext(ports, config);
  const links = new LinkDelays(context.telemetry);
  const requests = new PeerRequests(context);
  const processRequests = new ProcessRequests(context);
  const ownCommands = new OwnCommands();
  const agreement = new PolicyAgreement(context, { requests });

  const owned = buildOwnedShards(context);
  const { workQueue } = owned;
  const replication = buildReplication(context, owned, agreement);
  const { stable, receiver, peerTracker } = replication;
  const memory = buildShardMemory(context, stable);
  const { bufferedEvents, cache, entities } = memory;
  const checkpoints = new EntityCheckpoints(context, { workQueue, entities, stable });

  const antiEntropy = buildAntiEntropy(context, { owned, replication, agreement, links });
  const escrow = buildEscrow(context, { owned, memory, replication, antiEntropy, requests, ownCommands });
  const { shards } = context.identity;
  const rules = { types: context.types, shards, leasedWrites: escrow.leasedWrites };
  const consensus = buildConsensus(context, {
    owned,
    memory,
    replication,
    antiEntropy,
    escrow,
    requests,
    processRequests,
    ownCommands,
    checkCommand: (command, shard) => validateForwarded(command, shard, rules),
  });
  const reads = buildReads(context, { owned, memory, replication, antiEntropy, consensus });
  const followedEvents = new FeedEventCache(context.limits.feedRingBytesMax);
  const writes = buildWrites(context, {
    owned,
    replication,
    antiEntropy,
    escrow,
    consensus,
    reads,
    processRequests,
  });
  const { cursors, dependencies, staleness } = antiEntropy;
  const { missing, publisher } = replication;
  const { leaders, joining, typeMover } = consensus;
  const operations = new OperationsReader(context, {
    workQueue,
    requests,
    peerTracker,
    memberships: consensus.memberships,
    membershipAdmin: consensus.membershipAdmin,
    typeAdmin: consensus.typeAdmin,
    escrowAdmin: consensus.escrowAdmin,
  });
  const status = new StatusReader(context, {
    operations,
    workQueue,
    receiver,
    publisher,
    agreement,
    cursors,
    leaders,
    clockGuard: owned.clockGuard,
    antiEntropy: antiEntropy.antiEntropy,
    admission: writes.admission,
  });

  // Commits what the components above have queued, and notifies them through `ShardLifecycle`.
  const lifecycle = new ShardLifecycle(context, {
    workQueue,
    cache,
    bufferedEvents,
    checkpoints,
    outdatedEntities: owned.outdatedEntities,
    receiver,
    consumer: replication.consumer,
    publisher,
    missing,
    peerTracker,
    staleness,
    dependencies,
    leaders,
    joining,
    typeMover,
    followedEvents,
    expiry: escrow.expiry,
    transfers: escrow.transfers,
  });
  const knowledge = {
    hasPolicyMismatch: (event: Event) => agreement.isEventRefused(event),
    arePoliciesCompared: (from: Actor) => agreement.isCompared(from),
    actorOf: (from: string) => peerTracker.actorOf(from),
    causal: (shard: number) => cursors.vector(shard, 'causal'),
    stable,
    escrow: antiEntropy.escrowKnowledge,
  };
  const execution = buildExecutor(context, { owned, memory, checkpoints, links, knowledge }, lifecycle);

  ownCommands.handleWith((command, maxWaitMillis) =>
    writes.commandHandler.handle(command, { maxWaitMillis }, 'region'),
  );
  const retryEventsOf = (from: string): void => {
    receiver.policiesCompared(from);
    workQueue.replayEventsOf(from);
  };
  agreement.onCompared(retryEventsOf);
  joining.onJoined(() => escrow.expiry.acquired());
  context.knownTypes.onLearned(() => context.members.forEach(retryEventsOf));
  context.knownTypes.onReplaced((change) => execution.ownership.whileNoneOwned(change));

  return {
    context,
    checkpoints,
    followedEvents,
    status,
    ...owned,
    ...replication,
    ...antiEntropy,
    ...escrow,
    ...consensus,
    ...reads,
    ...writes,
    ...execution,
  };
}

function createContext(
  ports: RegionPorts,
  { types: declared, closedRegions = [], protocol = ownProtocol, ...config }: RegionProcessConfig,
): RegionContext {
  const knownTypes = new KnownTypes(declared, { ...ports, members: config.members });
  return {
    ...ports,
    ...config,
    identity: ports.log.identity,
    origins: [...config.members, ...closedRegions],
    protocolVersions: new ProtocolVersions(protocol, { ...ports, region: ports.log.identity.region }),
    knownTypes,
    userTypes: knownTypes.ofUsers,
    types: knownTypes.all,
    progress: new ProgressSignal(ports.clock),
  };
}
