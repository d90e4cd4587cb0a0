import { buildAntiEntropy } from '../anti-entropy/build-anti-entropy.js';
import { buildConsensus } from '../consensus/build-consensus.js';
import { LeaderAdmin } from '../consensus/leader-admin.js';
import { MembershipAdmin } from '../consensus/membership-admin.js';
import { TypeAdmin } from '../consensus/type-admin.js';
import { buildOutbox } from '../outbox/build-outbox.js';
import { publishPage, type SnapshotRequest } from '../outbox/snapshots.js';
import { EntityLog } from '../entity-log/entity-log.js';
import { buildEscrow } from '../escrow/build-escrow.js';
import { EscrowAdmin } from '../escrow/escrow-admin.js';
import { buildExecutor, buildShardWorkParts } from '../executor/build-executor.js';
import { EntityCheckpoints } from '../executor/entity-checkpoints.js';
import type { DatabaseChange } from '../executor/ownership.js';
import { Barriers } from '../feed/barriers.js';
import { ChangeFeeds } from '../feed/change-feeds.js';
import { FeedEventCache } from '../feed/feed-event-cache.js';
import { buildLifecycle } from '../lifecycle/build-lifecycle.js';
import { LostCommits } from '../lifecycle/lost-commits.js';
import { AwaitedStreams } from '../lifecycle/lost-streams/awaited-streams.js';
import { RemovalAdmin } from '../lifecycle/removal-admin.js';
import { ownProtocol } from '../ports/own-protocol.js';
import type { RegionPorts, RegionProcessConfig } from '../ports/region-ports.js';
import type { RepairRequest } from '../ports/verification.js';
import { PeerRequests } from '../protocol/peer-requests.js';
import { ProcessRequests } from '../protocol/process-requests.js';
import { PeerAccess } from '../protocol/peer-access.js';
import { RequestRouter, type NotificationTable, type RequestTable } from '../protocol/request-router.js';
import { buildQueries } from '../queries/build-queries.js';
import { buildReads } from '../reads/build-reads.js';
import { buildReplication } from '../replication/build-replication.js';
import { buildRetention } from '../retention/build-retention.js';
import { PrefixErasures } from '../writes/prefix-erasures.js';
import { LinkDelays } from '../runtime/link-delays.js';
import { JobFailures } from '../runtime/job-failures.js';
import { OwnCommands } from '../runtime/own-commands.js';
import { ProcessProtocol } from '../runtime/process-protocol.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { Runnable } from '../runtime/runnable.js';
import { ProgressSignal } from '../runtime/signal.js';
import { CatalogCache } from '../schemas/catalog-cache.js';
import { ProtocolVersions } from '../protocol/protocol-versions.js';
import { buildShardMemory } from '../shard/build-shard-memory.js';
import { buildVerification } from '../verification/build-verification.js';
import { Repair } from '../verification/repair.js';
import { buildWrites } from '../writes/build-writes.js';
import { validateForwarded } from '../writes/validate-command.js';
import { buildPeerHandlers } from './build-peer-handlers.js';
import { OperationsReader } from './operations-reader.js';
import { Readiness } from './readiness.js';
import { ShardSubscribers } from './shard-subscribers.js';
import { StatusReader } from './status-reader.js';
import { WaitingCalls } from '../overload/waiting-calls.js';

export type Components = ReturnType<typeof buildComponents>['components'];

/** The callbacks with which components report a problem of the database to their process. */
export interface ProcessListener {
  /** The database is missing an event that this region has signed. */
  readonly onLoss: (loss: string) => void;
  /** The region uses another database or a restored one, or its database server was started. */
  readonly onDatabaseChange: (change: DatabaseChange) => void;
}

/**
 * Builds the components of one process, each from components above it. Nothing runs before
 * `RegionProcess.start`.
 *
 * Where an event concerns several components, the subscribers are listed in one place: `ShardSubscribers` for
 * shards, and this function for the rest.
 */
export function buildComponents(ports: RegionPorts, config: RegionProcessConfig, listener: ProcessListener) {
  const jobFailures = new JobFailures(ports);
  const catalog = new CatalogCache(config.types, ports, jobFailures);
  const context = createContext(ports, config, { catalog, jobFailures });
  const linkDelays = new LinkDelays(context.telemetry);
  const peerRequests = new PeerRequests(context);
  const processRequests = new ProcessRequests(context);
  const ownCommands = new OwnCommands();
  const protocolVersions = new ProtocolVersions(context);

  // The shards that this process owns, and their work queue. Most builders below need them.
  const shardWork = buildShardWorkParts(context);
  const { ownedShards, workQueue, owners, clockGuard } = shardWork;
  const entityLog = new EntityLog(context, ({ shard, entity }) => workQueue.replay(shard, entity));
  const replication = buildReplication(context, shardWork, {
    protocolVersions,
    peerRequests,
    processRequests,
  });
  const { stableVector, receiver, publisher, peerTracker, proofs } = replication;
  const memory = buildShardMemory(context, {
    faultyEntities: entityLog.faultyEntities,
    stabilityTest: replication.stabilityTest,
  });
  const checkpoints = new EntityCheckpoints(context, {
    entityLog,
    ownedShards,
    entities: memory.entities,
    stableVector,
  });
  const lostCommits = new LostCommits(context, { proofs, onLoss: listener.onLoss });
  const antiEntropy = buildAntiEntropy(context, {
    shardWork,
    replication,
    protocolVersions,
    lostCommits,
    linkDelays,
    peerRequests,
    processRequests,
  });
  const { cursors, staleness } = antiEntropy;
  const escrow = buildEscrow(context, {
    shardWork,
    memory,
    peerRequests,
    replication,
    antiEntropy,
    ownCommands,
  });
  const rules = { types: context.types, shards: context.identity.shards };
  const consensus = buildConsensus(context, {
    entityLog,
    shardWork,
    memory,
    replication,
    antiEntropy,
    escrow,
    linkDelays,
    peerRequests,
    processRequests,
    checkCommand: (command, shard) => validateForwarded(command, shard, rules),
  });
  const { leaders, memberships, strongReadRpc } = consensus;
  const lifecycle = buildLifecycle(context, {
    entityLog,
    shardWork,
    replication,
    antiEntropy,
    escrow,
    consensus,
    lostCommits,
    peerRequests,
  });
  const retention = buildRetention(context, {
    entityLog,
    shardWork,
    replication,
    antiEntropy,
    ownCommands,
  });
  const reads = buildReads(context, {
    entityLog,
    shardWork,
    memory,
    replication,
    antiEntropy,
    consensus,
    lifecycle: lifecycle.region,
    peerRequests,
  });
  const queries = buildQueries(context, { antiEntropy, reads, lifecycle: lifecycle.region });
  const verification = buildVerification(context, {
    indexBuilder: queries.indexBuilder,
    entityLog,
    shardWork,
    memory,
    checkpoints,
    replication,
    lifecycle: lifecycle.region,
    peerRequests,
  });
  const outbox = buildOutbox(context, shardWork);
  const feedEventCache = new FeedEventCache(context.limits.feedRingBytesMax);
  const { reader, sessions } = reads;
  const feeds = new ChangeFeeds(context, {
    owners,
    ownedShards,
    cursors,
    sessions,
    reader,
    entities: memory.entities,
    entityLog,
    feedEventCache,
  });
  const barriers = new Barriers(context, { cursors, sessions });
  const writes = buildWrites(context, {
    lifecycle: lifecycle.region,
    shardWork,
    replication,
    antiEntropy,
    escrow,
    consensus,
    reads,
    processRequests,
  });
  const prefixErasures = new PrefixErasures(context, {
    ...verification.verificationParts,
    commandHandler: writes.commandHandler,
  });
  // Components that were built earlier, such as expiry, write too. They got `ownCommands`, because the
  // handler exists only now.
  ownCommands.handleWith((command, maxWaitMillis) =>
    writes.commandHandler.handle(command, { maxWaitMillis }, 'region'),
  );

  // The messages of other regions. This does not compile while a kind has no handler.
  const requestTable: RequestTable = {
    ...escrow.handlers,
    ...consensus.handlers,
    ...lifecycle.handlers,
    ...verification.handlers,
    ...outbox.handlers,
    cursors: {
      serve({ ofShard }) {
        // Only a serving region responds. Otherwise its database may be missing events that it had confirmed
        // to store, and the caller counts it towards a majority.
        lifecycle.region.requireServing();
        return antiEntropy.peerHandlers.cursors(ofShard);
      },
    },
  };
  const notificationTable: NotificationTable = {
    heartbeat({ heartbeat }, { isRelayed }) {
      if (isRelayed) antiEntropy.antiEntropy.receiveRelayed(heartbeat);
      else antiEntropy.antiEntropy.receiveHeartbeat(heartbeat);
      lifecycle.protocolSwitch.heartbeatReceived(heartbeat);
    },
    ack: (ack, { region, isRelayed }) => replication.ackTracker.receive(region, ack, !isRelayed),
    'leader-heartbeat': (message, { region, isRelayed }) => leaders.receive(region, message, !isRelayed),
    'voter-ack': (message, { region, isRelayed }) => leaders.receive(region, message, !isRelayed),
  };
  const peerAccess = new PeerAccess(context, owners, protocolVersions);
  const router = new RequestRouter(context, {
    requestTable,
    ownedShards,
    owners,
    processRequests,
    peerAccess,
    notificationTable,
  });
  const awaitedStreams = new AwaitedStreams(context, { ownedShards, owners, router, waits: lifecycle.waits });

  // The commands of operators. They reach the owner of each shard through the router.
  const leaderAdmin = new LeaderAdmin(context, { router, memberships });
  const membershipAdmin = new MembershipAdmin(context, {
    memberships,
    leaderAdmin,
    strongReadRpc,
    ownCommands,
  });
  const typeAdmin = new TypeAdmin(context, { router });
  const escrowAdmin = new EscrowAdmin(context, { router, peerRequests, peerTracker });
  const removalAdmin = new RemovalAdmin(context, { router, peerTracker });
  const repair = (request: RepairRequest) =>
    Repair.run(context, { ...verification.verificationParts, entityLog, router }, request);
  const publish = (request: SnapshotRequest) =>
    publishPage(context, { router, lifecycle: lifecycle.region }, request);
  const operationsReader = new OperationsReader(context, {
    lifecycle: lifecycle.region,
    protocolSwitch: lifecycle.protocolSwitch,
    protocolVersions,
    ownedShards,
    peerRequests,
    peerTracker,
    memberships,
    membershipAdmin,
    typeAdmin,
    escrowAdmin,
  });
  const status = new StatusReader(context, {
    operationsReader,
    owners,
    ownedShards,
    workQueue,
    receiver,
    publisher,
    protocolVersions,
    cursors,
    leaders,
    clockGuard,
    antiEntropy: antiEntropy.antiEntropy,
    admission: writes.admission,
    indexBuilder: queries.indexBuilder,
    staleness,
    processRequests,
    lifecycle: lifecycle.region,
    outboxRelay: outbox.outboxRelay,
    forks: lifecycle.forks,
    largeEntities: memory.largeEntities,
    commitHealth: shardWork.commitHealth,
  });
  const readiness = new Readiness(context, {
    lifecycle: lifecycle.region,
    commitHealth: shardWork.commitHealth,
    clockGuard,
    owners,
  });
  const handlers = buildPeerHandlers(context, {
    antiEntropy: antiEntropy.peerHandlers,
    peerAccess,
    router,
    commandRouter: writes.commandRouter,
    status,
    owners,
  });

  // The executor commits what the components above have queued, and notifies them through `ShardSubscribers`.
  const subscribers = new ShardSubscribers(context, {
    ownedShards,
    workQueue,
    cache: memory.cache,
    largeEntities: memory.largeEntities,
    bufferedEvents: memory.bufferedEvents,
    checkpoints,
    receiver,
    consumer: replication.consumer,
    publisher,
    outboxRelay: outbox.outboxRelay,
    missingRanges: replication.missingRanges,
    peerTracker,
    staleness,
    dependencyWatch: antiEntropy.dependencyWatch,
    leaders,
    joining: lifecycle.joining,
    waits: lifecycle.waits,
    typeMover: consensus.typeMover,
    feedEventCache,
    escrowScheduler: escrow.escrowScheduler,
  });
  const knowledge = {
    actorOf: (from: string) => peerTracker.actorOf(from),
    causalVector: (shard: number) => cursors.vector(shard, 'causal'),
    stableVector,
    awaitsRestartRecord: (shard: number) => peerTracker.awaitsRestartRecord(shard),
  };
  const executor = buildExecutor(
    context,
    {
      entityLog,
      shardWork,
      memory,
      checkpoints,
      storedProofs: replication.storedProofs,
      linkDelays,
      knowledge,
      onShardsMoved() {
        processRequests.notify(owners.peerProcesses, { kind: 'moved' });
      },
      onDatabaseChange: listener.onDatabaseChange,
    },
    subscribers,
  );

  /**
   * The components with background work. They start in this order, and stop in the reverse: work in progress
   * ends while everything that it waits for still runs.
   */
  const runnables: readonly Runnable[] = [
    // Any read of the event log can report a faulty entity to it. It clears those reports when it stops, so
    // it stops last.
    entityLog.faultyEntities,
    // No event is applied before the catalog is loaded.
    catalog,
    // Everything below commits through it. It releases the shards when it stops, and another process takes
    // them over at once.
    executor,
    // It saves its offsets when it stops, which needs the shards.
    publisher,
    outbox.outboxRelay,
    retention.mutationLogCleaner,
    checkpoints,
    retention.runnable,
    queries.indexBuilder,
    // Elections, joins and transfers of escrow wait for the events that it fetches.
    antiEntropy.runnable,
    // Joins wait for leaders.
    consensus.runnable,
    lifecycle.runnable,
    awaitedStreams,
    escrow.runnable,
    // Its deletes may wait for leaders.
    retention.expiry,
    retention.purges,
    verification.runnable,
    // Events of other regions create work for all of the above.
    replication.consumerRunnable,
  ];

  const components = {
    peerRequests,
    identity: { processId: context.processId, shards: context.identity.shards },
    /** See `RegionContext.userTypes`. */
    types: context.userTypes,

    // For clients
    admission: writes.admission,
    commands: writes.commandHandler,
    reader,
    sessions,
    queries: queries.entityQueries,
    pointInTime: reads.pointInTimeReads,
    history: reads.eventHistory,
    conflicts: reads.conflictLists,
    feeds,
    barriers,
    owners,

    // For operators
    status,
    readiness,
    /** The database port (`EventLog`). */
    log: context.log,
    forks: lifecycle.forks,
    leaderAdmin,
    membershipAdmin,
    typeAdmin,
    escrowAdmin,
    removalAdmin,
    protocolSwitch: lifecycle.protocolSwitch,
    verifications: verification.verificationRuns,
    prefixErasures,
    repair,
    publish,
    /** For the test kit. */
    expiry: retention.expiry,

    // For other regions and peer processes
    handlers,
    protocol: context.protocol,

    // For the code that runs the process
    jobFailures,
    lifecycle: lifecycle.region,
    lostCommits,
    executor,
    consumer: replication.consumer,
  };
  return { components, runnables };
}

function createContext(
  ports: RegionPorts,
  { closedRegions = [], ...config }: RegionProcessConfig,
  { catalog, jobFailures }: { readonly catalog: CatalogCache; readonly jobFailures: JobFailures },
): RegionContext {
  return {
    ...ports,
    ...config,
    identity: ports.log.identity,
    origins: [...config.allRegions, ...closedRegions],
    protocol: new ProcessProtocol(config.protocol ?? ownProtocol),
    catalog,
    userTypes: catalog.userTypes,
    types: catalog.types,
    progress: new ProgressSignal(ports.clock),
    jobFailures,
    waitingCalls: new WaitingCalls({
      limits: config.limits,
      telemetry: ports.telemetry,
      allRegions: config.allRegions,
    }),
  };
}
