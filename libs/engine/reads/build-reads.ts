import type { EntityLog } from '../entity-log/entity-log.js';
import type { AntiEntropyComponents } from '../anti-entropy/build-anti-entropy.js';
import type { Consensus } from '../consensus/build-consensus.js';
import type { ShardWorkParts } from '../executor/build-executor.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { Replication } from '../replication/build-replication.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardMemory } from '../shard/build-shard-memory.js';
import { ConflictLists } from './conflict-lists.js';
import { EventHistory } from './event-history.js';
import { FreshReads } from './fresh-reads.js';
import { PointInTimeReads } from './point-in-time-reads.js';
import { Reader } from './reader.js';
import { Sessions } from './sessions.js';
import { StrongReads } from './strong-reads.js';

export type Reads = ReturnType<typeof buildReads>;

/** Reads entities at each consistency level, and their history. */
export function buildReads(
  context: RegionContext,
  {
    shardWork: { owners, ownedShards, clockGuard },
    memory: { cache, entities },
    replication: { stableVector, stabilityTest },
    antiEntropy: { antiEntropy, cursors, staleness },
    consensus: { majorityContact, leaderContact, strongReadRpc },
    entityLog,
    lifecycle,
    peerRequests,
  }: {
    readonly shardWork: ShardWorkParts;
    readonly memory: ShardMemory;
    readonly replication: Replication;
    readonly antiEntropy: AntiEntropyComponents;
    readonly consensus: Consensus;
    readonly entityLog: EntityLog;
    readonly lifecycle: RegionLifecycle;
    readonly peerRequests: PeerRequests;
  },
) {
  const { identity, tokenAuth, hashing, limits } = context;
  const { region, shards } = identity;
  const allCursors = () => cursors.all('stored');
  const lastSeqsOf = (shard: number) =>
    (ownedShards.stateOf(shard) ?? owners.ownerOf(shard))?.actors.lastSeqs;
  const sessions = new Sessions({
    region,
    shards,
    auth: tokenAuth,
    hashing,
    limits,
    stableVector,
    allCursors,
    lastSeqsOf,
  });
  const freshReads = new FreshReads(context, { cursors, staleness, antiEntropy, owners, peerRequests });
  const strongReads = new StrongReads({ majorityContact, strongReadRpc, sessions });
  const reader = new Reader(context, {
    faultyEntities: entityLog.faultyEntities,
    lifecycle,
    cache,
    clockGuard,
    entities,
    ownedShards,
    cursors,
    sessions,
    staleness,
    freshReads,
    strongReads,
    leaderContact,
  });
  return {
    sessions,
    freshReads,
    reader,
    pointInTimeReads: new PointInTimeReads(context, {
      lifecycle,
      entityLog,
      reader,
      sessions,
      entities,
      cursors,
    }),
    conflictLists: new ConflictLists(context, { entities, entityLog }),
    eventHistory: new EventHistory(context, { entityLog, entities, ownedShards, stabilityTest }),
  };
}
