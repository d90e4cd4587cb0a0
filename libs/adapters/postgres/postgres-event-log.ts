import { randomBytes } from 'node:crypto';
import type { ClientBase } from 'pg';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { defaultDeployment } from '@atoll/core/lifecycle/deployment-name.js';
import type { DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import { LogUnavailable, type EventLog, type RegionIdentity } from '@atoll/engine/ports/event-log.js';
import type { RegionDatabase } from '@atoll/engine/ports/region-database.js';
import { assertCommitRules } from '@atoll/engine/ports/shard-commit-rules.js';
import { Actors } from './actors.js';
import { commitStatement } from './commit/commit-statement.js';
import { actorsOf } from './commit/table-writes.js';
import * as checkpoints from './checkpoints.js';
import * as conflictReads from './conflict-reads.js';
import { ConnectionFailed, Connections } from './connections.js';
import { PostgresBootstrapSource } from './bootstrap/postgres-bootstrap-source.js';
import { PostgresBootstrapTarget } from './bootstrap/postgres-bootstrap-target.js';
import { declareTypes, learnTypes, readTypes } from './declared-types.js';
import * as entityReads from './entity-reads.js';
import * as eventReads from './event-reads.js';
import {
  commitError,
  DatabaseRejected,
  insufficientPrivilege,
  messageOf,
  readError,
  sqlStateOf,
  unavailable,
} from './failures.js';
import { queryIndex } from './indexes/index-pages.js';
import * as indexUpkeep from './indexes/index-upkeep.js';
import { migrate } from './migrate.js';
import * as mutationLog from './mutation-log.js';
import * as offsets from './offsets.js';
import * as ownership from './ownership.js';
import type { Statement } from './protocol/binary-query.js';
import { openRegion, PostgresRegionDatabase, requireSameDatabase, type Standby } from './region-identity.js';
import {
  checkDatabase,
  checkPooler,
  findProblems,
  type DatabaseNeeds,
  type DatabaseProblem,
} from './requirements/check-database.js';
import { seePrivileges } from './requirements/connection-failures.js';
import { ServerCheck } from './requirements/server-check.js';
import { readServerIdentity } from './requirements/server-identity.js';
import * as compaction from './retention/compaction.js';
import * as erasures from './retention/erasures.js';
import * as watermarks from './retention/watermarks.js';
import * as shardReads from './shard-reads.js';
import { measureStorage, type Storage } from './sizes/measure-storage.js';
import * as repairs from './verification/repairs.js';
import * as verificationRows from './verification/rows.js';
import { saveStaleness } from './views/freshness.js';
import { createTypeViews, type TypeViews, type ViewedType } from './views/type-views.js';

export interface PostgresEventLogOptions {
  /** `postgres://user:password@host:port/database` */
  readonly url: string;
  /** Stored when the database is created, like the region. */
  readonly deployment?: string;
  readonly region: string;
  /** Stored when the database is created. Later, another number is rejected. */
  readonly shards: number;
  /** The declared types, checked against those of the stored events. Absent: no check. */
  readonly types?: EntityTypes | undefined;
  readonly applicationName?: string;
  readonly commitConnections?: number;
  readonly briefConnections?: number;
  readonly readConnections?: number;
  /** Postgres cancels a statement after this time. */
  readonly statementMillisMax?: number;
  /** Time for the answer beyond `statementMillisMax`. Then the connection is closed. */
  readonly responseGraceMillis?: number;
  /** How long a call waits for a connection, with all retries, before it throws `LogUnavailable`. */
  readonly acquireMillisMax?: number;
  /** Default: `none`, with which a promoted standby is rejected. */
  readonly standby?: Standby;
  /** The database may be a clone of the database of this region: `us`, or `production/us` in another deployment. It then becomes the database of `region`. */
  readonly cloneOf?: string | undefined;
  /** Called when a new connection leads to another database than the first one. The connection is rejected. */
  readonly onOtherDatabase?: () => void;
}

export const defaults = {
  deployment: defaultDeployment,
  applicationName: 'atoll',
  commitConnections: 2,
  briefConnections: 3,
  readConnections: 4,
  statementMillisMax: 10_000,
  responseGraceMillis: 5_000,
  acquireMillisMax: 3_000,
  standby: 'none' as Standby,
  onOtherDatabase: () => {},
};

/**
 * Connects, migrates the database schema, and reads or creates the identity of the region.
 *
 * @throws DatabaseRejected when the database belongs to another deployment or region, has another number of shards, has a newer database schema, holds events that `types` cannot read, rejects the login, or fails `checkDatabase`
 * @throws LogUnavailable when the database cannot be reached; retry later
 */
export async function openPostgresEventLog(options: PostgresEventLogOptions): Promise<PostgresEventLog> {
  const settings = { ...defaults, ...options };
  const needs = needsOf(settings);
  // No time limits: a migration may take long.
  const setup = new Connections({
    ...settings,
    connections: 1,
    statementMillisMax: 0,
    responseGraceMillis: 0,
  });
  const pools: Pools = {
    commits: new Connections({ ...settings, connections: settings.commitConnections }),
    brief: new Connections({ ...settings, connections: settings.briefConnections }),
    reads: new Connections({ ...settings, connections: settings.readConnections }),
  };
  try {
    const { identity, server, isPooled } = await setup.transaction(async (client, isPooled) => {
      requireNoError(await checkDatabase(client, needs, isPooled));
      await migrate(client);
      const identity = await openRegion(client, settings);
      if (settings.types) await declareTypes(client, settings.types);
      return { identity, server: await readServerIdentity(client), isPooled };
    });
    if (isPooled) await checkPooler(settings, needs);
    const expected = { actor: identity.actor, server, standby: settings.standby };
    const serverCheck = new ServerCheck(pools.brief);
    const check = async (client: ClientBase): Promise<void> => {
      try {
        await requireSameDatabase(client, expected);
        await serverCheck.noteConnection(client);
      } catch (error) {
        if (error instanceof DatabaseRejected) settings.onOtherDatabase();
        throw error;
      }
    };
    for (const pool of Object.values(pools)) pool.requireCheck(check);
    const actors = new Actors(pools.commits);
    await actors.load(new Set([identity.actor]));
    const connect = (statementMillisMax = settings.statementMillisMax): Connections => {
      const fresh = new Connections({ ...settings, statementMillisMax, connections: 1 });
      fresh.requireCheck(check);
      return fresh;
    };
    const bootstrap = new PostgresBootstrapTarget(identity, (action) =>
      inOwnConnection(connect(bootstrapMillisMax), action),
    );
    const database = new PostgresRegionDatabase(
      identity,
      (action) => inOwnConnection(connect(), action),
      bootstrap,
    );
    return new PostgresEventLog(identity, pools, {
      actors,
      serverCheck,
      database,
      bootstrapSource: new PostgresBootstrapSource(identity, pools.reads, connect),
      findProblems: () => findProblems(settings, needs),
    });
  } catch (thrown) {
    await closeAll(pools);
    throw startError(thrown);
  } finally {
    await setup.close();
  }
}

/** One statement of a bootstrap can delete the events of days. */
const bootstrapMillisMax = 600_000;

function inOwnConnection<T>(own: Connections, action: (client: ClientBase) => Promise<T>): Promise<T> {
  return mapErrors(own.transaction(action).finally(() => own.close()));
}

export function needsOf(settings: typeof defaults): DatabaseNeeds {
  const { standby, commitConnections, briefConnections, readConnections } = settings;
  // One more for the start, and later for `RegionDatabase`.
  return { standby, connections: commitConnections + briefConnections + readConnections + 1 };
}

/** @throws DatabaseRejected; LogUnavailable if all errors may pass */
function requireNoError(problems: readonly DatabaseProblem[]): void {
  const errors = problems.filter(({ severity }) => severity === 'error');
  if (errors.length === 0) return;
  const Failure = errors.every(({ mayPass }) => mayPass) ? LogUnavailable : DatabaseRejected;
  throw new Failure(errors.map(({ problem, remedy }) => `${problem}; ${remedy}`).join('\n'));
}

/** `DatabaseRejected` for an error that another attempt would repeat. */
function startError(error: unknown): Error {
  if (error instanceof ConnectionFailed && error.advice.isLasting)
    return new DatabaseRejected(error.message, { cause: error });
  if (sqlStateOf(error) !== insufficientPrivilege) return unavailable(error);
  return new DatabaseRejected(
    `the Postgres role of this region is missing a privilege: ${messageOf(error)}; ${seePrivileges}`,
    { cause: error },
  );
}

/** Separate pools, so that long reads delay neither commits nor leases. */
type Pools = {
  readonly commits: Connections;
  /** Leases, and the reads that a batch waits for. */
  readonly brief: Connections;
  readonly reads: Connections;
};

async function closeAll(pools: Pools): Promise<void> {
  await Promise.all(Object.values(pools).map((pool) => pool.close()));
}

/** The event log of a region in Postgres. `EventLog` documents the methods. */
export class PostgresEventLog implements EventLog {
  readonly identity: RegionIdentity;
  private readonly pools: Pools;
  readonly database: RegionDatabase;
  readonly bootstrapSource: PostgresBootstrapSource;
  private readonly actors: Actors;
  private readonly serverCheck: ServerCheck;
  /** Repeats the checks of the start: settings, privileges and passwords can change while a process runs. @throws LogUnavailable */
  readonly findProblems: () => Promise<readonly DeploymentProblem[]>;

  constructor(
    identity: RegionIdentity,
    pools: Pools,
    {
      actors,
      serverCheck,
      database,
      bootstrapSource,
      findProblems,
    }: { readonly actors: Actors; readonly serverCheck: ServerCheck } & Pick<
      PostgresEventLog,
      'database' | 'bootstrapSource' | 'findProblems'
    >,
  ) {
    this.identity = identity;
    this.pools = pools;
    this.actors = actors;
    this.serverCheck = serverCheck;
    this.database = database;
    this.bootstrapSource = bootstrapSource;
    this.findProblems = findProblems;
  }

  /** Waits for the calls in progress, then closes all connections. */
  async close(): Promise<void> {
    await this.bootstrapSource.close();
    await closeAll(this.pools);
  }

  /** Creates the read-only SQL view of each entity type, and the function `ids`, in the Postgres schema `atoll_data`. */
  async createTypeViews(types: readonly ViewedType[], isSettled = true): Promise<TypeViews> {
    return mapErrors(createTypeViews(this.pools.reads, types, isSettled));
  }

  /** It reads a fixed number of pages, whatever the size of the database. @throws LogUnavailable */
  async measureStorage(): Promise<Storage> {
    return mapErrors(measureStorage(this.pools.reads));
  }

  /** For `atoll_data.staleness()`. @param staleness see `RegionService.stalenessOfShards` */
  async saveStaleness(staleness: ReadonlyMap<number, number | null>): Promise<void> {
    return mapErrors(saveStaleness(this.pools.reads, staleness));
  }

  /**
   * Secrets by which the processes of this region authenticate each other. Another region cannot know them. The first one is
   * for sending, all are accepted.
   */
  async processSecrets(): Promise<readonly Uint8Array[]> {
    return mapErrors(ownership.processSecrets(this.pools.brief));
  }

  readonly commit: EventLog['commit'] = async (shards, isAllOrNone = false) => {
    assertCommitRules(shards);
    if (shards.length === 0) return { fenced: [] };
    await mapErrors(this.actors.load(actorsOf(shards)));
    const { statement, parameters } = commitStatement(shards, this.actors.idOf, isAllOrNone);
    try {
      const rows = await this.pools.commits.runBinary(statement, parameters);
      const committed = new Set(rows.map(([shard]) => Number(shard)));
      const fenced = shards.map(({ shard }) => shard).filter((shard) => !committed.has(shard));
      return { fenced: fenced.sort((a, b) => a - b) };
    } catch (error) {
      throw commitError(error);
    }
  };

  readonly checkWritable: EventLog['checkWritable'] = () =>
    mapErrors(
      this.pools.commits.transaction(async (client) => {
        await client.query(storeAndForget, [randomBytes(checkedBytes)]);
        await client.query('rollback');
      }),
    );

  readonly learnTypes: EventLog['learnTypes'] = (added) =>
    mapErrors(
      this.pools.reads.transaction((client) =>
        added.length === 0 ? readTypes(client) : learnTypes(client, added),
      ),
    );

  // Ownership of shards

  readonly takeOver: EventLog['takeOver'] = (...args) =>
    mapErrors(ownership.takeOver(this.pools.brief, ...args));
  readonly raiseOwnerEpoch: EventLog['raiseOwnerEpoch'] = (...args) =>
    mapErrors(ownership.raiseOwnerEpoch(this.pools.brief, ...args));
  readonly renew: EventLog['renew'] = (...args) => mapErrors(ownership.renew(this.pools.brief, ...args));
  readonly countRenewal: EventLog['countRenewal'] = () =>
    mapErrors(ownership.countRenewal(this.pools.brief, this.identity.actor));
  readonly release: EventLog['release'] = (...args) =>
    mapErrors(ownership.release(this.pools.brief, ...args));
  readonly stillOwned: EventLog['stillOwned'] = (shards) =>
    mapErrors(ownership.stillOwned(this.pools.brief, shards));
  readonly owners: EventLog['owners'] = () =>
    mapErrors(ownership.owners(this.pools.brief, this.identity.shards));
  readonly processes: EventLog['processes'] = () => mapErrors(ownership.processes(this.pools.brief));

  // Shards

  readonly loadShard: EventLog['loadShard'] = (shard) =>
    mapErrors(shardReads.loadShard(this.pools.reads, shard, this.identity.actor));
  readonly saveActors: EventLog['saveActors'] = (...args) =>
    mapErrors(ownership.saveActors(this.pools.brief, ...args));
  readonly cursors: EventLog['cursors'] = (isOnlyChecked = false) => {
    const read = shardReads.cursors(this.pools.reads, this.identity.shards);
    return mapErrors(isOnlyChecked ? this.serverCheck.trusted(read) : read);
  };
  readonly unapplied: EventLog['unapplied'] = (query) =>
    mapErrors(shardReads.unapplied(this.pools.reads, query));
  readonly unappliedOfType: EventLog['unappliedOfType'] = (...args) =>
    mapErrors(shardReads.unappliedOfType(this.pools.reads, ...args));
  readonly discarded: EventLog['discarded'] = (query) =>
    mapErrors(shardReads.discarded(this.pools.reads, query));

  // Entities

  readonly prepare: EventLog['prepare'] = (wanted) =>
    mapErrors(this.serverCheck.trusted(entityReads.prepare(this.pools.brief, wanted)));
  readonly states: EventLog['states'] = (...args) =>
    mapErrors(this.serverCheck.trusted(entityReads.states(this.pools.brief, ...args)), readError);
  readonly listEntities: EventLog['listEntities'] = (...args) =>
    mapErrors(this.serverCheck.trusted(entityReads.listEntities(this.pools.reads, ...args)));
  readonly listStates: EventLog['listStates'] = (...args) =>
    mapErrors(this.serverCheck.trusted(entityReads.listStates(this.pools.reads, ...args)));

  // Indexes

  readonly declareIndexes: EventLog['declareIndexes'] = (indexes) =>
    mapErrors(indexUpkeep.declareIndexes(this.pools.reads, indexes));
  readonly buildIndex: EventLog['buildIndex'] = (index) =>
    mapErrors(indexUpkeep.buildIndex(this.pools.reads, index));
  readonly removeUnusedIndexes: EventLog['removeUnusedIndexes'] = (unusedMillis) =>
    mapErrors(indexUpkeep.removeUnusedIndexes(this.pools.reads, unusedMillis));
  readonly queryIndex: EventLog['queryIndex'] = (query) =>
    mapErrors(this.serverCheck.trusted(queryIndex(this.pools.reads, query)));

  // Events

  readonly entityEventRows: EventLog['entityEventRows'] = (...args) =>
    mapErrors(this.serverCheck.trusted(eventReads.entityEventRows(this.pools.reads, ...args)));
  readonly checkpoint: EventLog['checkpoint'] = (entity) =>
    mapErrors(checkpoints.checkpoint(this.pools.reads, entity));
  readonly saveCheckpoint: EventLog['saveCheckpoint'] = (row) =>
    mapErrors(checkpoints.saveCheckpoint(this.pools.reads, row));
  readonly entityHistory: EventLog['entityHistory'] = (...args) =>
    mapErrors(this.serverCheck.trusted(eventReads.entityHistory(this.pools.reads, ...args)));
  readonly range: EventLog['range'] = (range) => mapErrors(eventReads.range(this.pools.reads, range));
  readonly rangeBytes: EventLog['rangeBytes'] = (range) =>
    mapErrors(eventReads.rangeBytes(this.pools.reads, range));

  // Retention

  readonly baseSnapshots: EventLog['baseSnapshots'] = (...args) =>
    mapErrors(compaction.baseSnapshots(this.pools.reads, ...args));
  readonly compactEvents: EventLog['compactEvents'] = (...args) =>
    mapErrors(compaction.compactEvents(this.pools.reads, ...args));
  readonly deleteDiscarded: EventLog['deleteDiscarded'] = (...args) =>
    mapErrors(compaction.deleteDiscarded(this.pools.reads, ...args));
  readonly lastCompacted: EventLog['lastCompacted'] = (...args) =>
    mapErrors(compaction.lastCompacted(this.pools.reads, ...args));
  readonly watermarks: EventLog['watermarks'] = (...args) =>
    mapErrors(watermarks.watermarks(this.pools.reads, ...args));
  readonly addWatermark: EventLog['addWatermark'] = (...args) =>
    mapErrors(watermarks.addWatermark(this.pools.reads, ...args));
  readonly entitiesIn: EventLog['entitiesIn'] = (...args) =>
    mapErrors(watermarks.entitiesIn(this.pools.reads, ...args));
  readonly retentionProgress: EventLog['retentionProgress'] = (...args) =>
    mapErrors(watermarks.retentionProgress(this.pools.reads, ...args));
  readonly saveRetentionProgress: EventLog['saveRetentionProgress'] = (...args) =>
    mapErrors(watermarks.saveRetentionProgress(this.pools.reads, ...args));

  // Erasures

  readonly erasuresOf: EventLog['erasuresOf'] = (...args) =>
    mapErrors(erasures.erasuresOf(this.pools.reads, ...args));
  readonly openErasures: EventLog['openErasures'] = (...args) =>
    mapErrors(erasures.openErasures(this.pools.reads, ...args));
  readonly completeErasure: EventLog['completeErasure'] = (...args) =>
    mapErrors(erasures.completeErasure(this.pools.reads, ...args));

  // Verification

  readonly entityRows: EventLog['entityRows'] = (...args) =>
    mapErrors(verificationRows.entityRows(this.pools.reads, ...args));
  readonly hasRows: EventLog['hasRows'] = (...args) =>
    mapErrors(verificationRows.hasRows(this.pools.reads, ...args));
  readonly eventRows: EventLog['eventRows'] = (...args) =>
    mapErrors(verificationRows.eventRows(this.pools.reads, ...args));
  readonly verificationRecord: EventLog['verificationRecord'] = (...args) =>
    mapErrors(verificationRows.record(this.pools.reads, ...args));
  readonly replaceVerificationRecord: EventLog['replaceVerificationRecord'] = (...args) =>
    mapErrors(verificationRows.replaceRecord(this.pools.reads, ...args));
  readonly restoreEvent: EventLog['restoreEvent'] = (...args) =>
    mapErrors(repairs.restoreEvent(this.pools.reads, ...args));
  readonly replaceEntity: EventLog['replaceEntity'] = (...args) =>
    mapErrors(repairs.replaceEntity(this.pools.reads, ...args));

  // Conflicts

  readonly entitiesWithConflicts: EventLog['entitiesWithConflicts'] = (...args) =>
    mapErrors(conflictReads.entitiesWithConflicts(this.pools.reads, ...args));
  readonly countConflicts: EventLog['countConflicts'] = (...args) =>
    mapErrors(conflictReads.countConflicts(this.pools.reads, ...args));
  readonly entitiesWithMet: EventLog['entitiesWithMet'] = (...args) =>
    mapErrors(conflictReads.entitiesWithMet(this.pools.reads, ...args));
  readonly hasMet: EventLog['hasMet'] = (...args) =>
    mapErrors(conflictReads.hasMet(this.pools.reads, ...args));
  readonly dotsWithMet: EventLog['dotsWithMet'] = (...args) =>
    mapErrors(conflictReads.dotsWithMet(this.pools.reads, ...args));

  // Kafka offsets

  readonly savePublishedOffsets: EventLog['savePublishedOffsets'] = (published) =>
    mapErrors(offsets.savePublishedOffsets(this.pools.reads, published));

  // Mutation log

  readonly dropMutations: EventLog['dropMutations'] = (...args) =>
    mapErrors(mutationLog.dropMutations(this.pools.reads, ...args));
  readonly mutationHorizonMillis: EventLog['mutationHorizonMillis'] = () =>
    mapErrors(mutationLog.mutationHorizonMillis(this.pools.reads));
  readonly newestMutationMillis: EventLog['newestMutationMillis'] = (regions) =>
    mapErrors(mutationLog.newestMutationMillis(this.pools.brief, regions));

  readonly nowMillis: EventLog['nowMillis'] = async () => {
    const [row] = await mapErrors(this.pools.reads.run(readClock));
    return Number(row?.[0]);
  };
}

/** More than the free space of the pages that the table has. Random, because Postgres would compress anything else. */
const checkedBytes = 64 * 1024;

/** No shard has this number, so the row clashes with no other. */
const storeAndForget = `
  insert into atoll.event (seq, arrival, shard, actor, entity_type, entity_id, hash, bytes, proof)
  values (extract(epoch from clock_timestamp()) * 1000000, 0, -1, 0, '', '', '', $1, '')`;

const readClock: Statement = {
  name: 'atoll_now',
  text: 'select extract(epoch from clock_timestamp()) * 1000',
};

/** Replaces errors of `pg` by those of the port. */
async function mapErrors<T>(result: Promise<T>, toPortError = unavailable): Promise<T> {
  try {
    return await result;
  } catch (error) {
    throw toPortError(error);
  }
}
