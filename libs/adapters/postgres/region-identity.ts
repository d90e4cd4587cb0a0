import pg, { type ClientBase } from 'pg';
import { assert } from '@atoll/core/encoding/assert.js';
import type { Actor } from '@atoll/core/clocks/dot.js';
import { firstActors, type ReplacementRecord } from '@atoll/core/lifecycle/shard-actors.js';
import type { RegionIdentity } from '@atoll/engine/ports/event-log.js';
import type { BootstrapTarget, DatabaseState, RegionDatabase } from '@atoll/engine/ports/region-database.js';
import { newActor } from '../system/new-actor.js';
import { DatabaseRejected } from './failures.js';
import {
  isPromoted,
  isSameServer,
  readServerIdentity,
  type ServerIdentity,
} from './requirements/server-identity.js';
import { writeActors } from './shard-actors.js';
import { leasedShards } from './stores/postgres-ownership-store.js';

/**
 * `synchronous`: a commit is confirmed only after the standby has it. A standby that was promoted then has
 * every event, and the region continues in it.
 */
export type Standby = 'none' | 'synchronous';

export interface RegionOptions {
  readonly deployment: string;
  readonly region: string;
  readonly shards: number;
  readonly standby: Standby;
  readonly cloneOf?: string | undefined;
}

const shardsMax = 4_096;

const ownOid = '(select oid from pg_database where datname = current_database())';

/**
 * A restored database has forgotten numbers that consumers have seen. No region publishes a record per
 * microsecond.
 */
const skipOutboxSequence = `
  select setval('atoll.outbox_sequence', micros)
  from atoll.outbox_sequence, cast(extract(epoch from now()) * 1000000 as int8) as micros
  where last_value < micros`;

/** `ShardImage.restartSeq` of all shards, as a JSON array. */
const storeRestartSeqs = `
  insert into atoll.setting (name, value)
  select 'restart_seqs', json_agg(last_seq order by shard)::text from atoll.shard_owner
  on conflict (name) do update set value = excluded.value`;

/**
 * Reads the identity of the region from the database, or creates it in a new one. Call it in the transaction
 * that migrates.
 *
 * A database that was restored, cloned or promoted may be missing events that other regions have received
 * (INV-8). The region then needs a new actor: the reason is stored, see `DatabaseState.loss`.
 *
 * @throws DatabaseRejected when the database belongs to another deployment or region, and is not a clone, or
 *   has another number of shards
 */
export async function openRegion(client: ClientBase, options: RegionOptions): Promise<RegionIdentity> {
  const server = await readServerIdentity(client);
  await client.query('select from atoll.region_identity for update');
  const found = await findRegion(client, options, server);
  if (found.kind === 'empty') return createRegion(client, options, server);
  if (found.kind === 'clone') return takeOverDatabase(client, options, server);
  if (found.isInStandby)
    await client.query('update atoll.region_identity set timeline = $1', [server.timeline]);
  if (found.loss !== undefined) await storeLoss(client, found.loss);
  // The server has withheld these values before.
  await client.query(
    `update atoll.region_identity set system_identifier = coalesce(nullif(system_identifier, 0), $1),
       timeline = coalesce(nullif(timeline, 0), $2)
     where system_identifier = 0 or timeline = 0`,
    [server.systemIdentifier, server.timeline],
  );
  return found.identity;
}

/** The state in which a region finds its database. */
type FoundRegion =
  | { readonly kind: 'empty' }
  | { readonly kind: 'clone' }
  /**
   * `isInStandby`: the region continues in a synchronous standby that was promoted. `loss`: see
   * `DatabaseState`.
   */
  | {
      readonly kind: 'own';
      readonly identity: RegionIdentity;
      readonly isInStandby: boolean;
      readonly loss: string | undefined;
    };

/**
 * Changes nothing.
 *
 * @throws DatabaseRejected as `openRegion` does
 */
export async function findRegion(
  client: ClientBase,
  options: RegionOptions,
  server: ServerIdentity,
): Promise<FoundRegion> {
  const { rows } = await client.query<{
    deployment: string;
    region: string;
    actor: string;
    shards: number;
    system_identifier: string;
    timeline: number;
    is_same_database: boolean;
    loss: string | null;
  }>(`select deployment, region, actor, shards, system_identifier::text, timeline, loss,
        database_oid = ${ownOid} as is_same_database
      from atoll.region_identity`);
  const found = rows[0];
  if (found === undefined) return { kind: 'empty' };

  const { deployment, region, actor, shards } = found;
  const isOwn = deployment === options.deployment && region === options.region;
  if (!isOwn) requireNamedClone(found, options);
  if (shards !== options.shards) {
    throw new DatabaseRejected(
      `region '${region}' was created with ${shards} shards, but the configuration says ${options.shards}: the number cannot change`,
    );
  }
  if (!isOwn) {
    await requireUnusedClone(client, options);
    return { kind: 'clone' };
  }
  const recorded = { systemIdentifier: found.system_identifier, timeline: found.timeline };
  const isInStandby = isPromoted(recorded, server) && options.standby === 'synchronous';
  const isSame = isInStandby || (isSameServer(recorded, server) && found.is_same_database);
  const loss = found.loss ?? (isSame ? undefined : describeLoss(recorded, server));
  return { kind: 'own', identity: { deployment, region, actor, shards }, isInStandby, loss };
}

/** @throws DatabaseRejected if processes of the other region use the database */
async function requireUnusedClone(client: ClientBase, { cloneOf }: RegionOptions): Promise<void> {
  const { rows } = await client.query<{ is_used: boolean; is_original: boolean }>(
    `select exists (${leasedShards}) as is_used,
       database_oid = ${ownOid} and server_started_at = pg_postmaster_start_time() as is_original
     from atoll.region_identity`,
  );
  if (rows[0]?.is_original === true)
    throw new DatabaseRejected(
      `this is the database of region '${cloneOf}' itself, not a clone: check ATOLL_POSTGRES_URL`,
    );
  if (rows[0]?.is_used !== false)
    throw new DatabaseRejected(
      `processes of region '${cloneOf}' have just used this database. If it is a clone, start again in a minute; otherwise check ATOLL_POSTGRES_URL`,
    );
}

/** @throws DatabaseRejected unless `cloneOf` names the owner of the database */
function requireNamedClone(
  { deployment, region }: Pick<RegionIdentity, 'deployment' | 'region'>,
  options: RegionOptions,
): void {
  if (options.cloneOf === `${deployment}/${region}`) return;
  if (deployment !== options.deployment)
    throw new DatabaseRejected(
      `the database belongs to deployment '${deployment}', but ATOLL_DEPLOYMENT is '${options.deployment}'. Check ATOLL_POSTGRES_URL. If it is a clone for '${options.deployment}', set ATOLL_CLONE_OF=${deployment}/${region}`,
    );
  if (options.cloneOf !== region)
    throw new DatabaseRejected(
      `the database belongs to region '${region}', but the configuration says '${options.region}'. If it is a clone for '${options.region}', set ATOLL_CLONE_OF=${region}`,
    );
}

async function createRegion(
  client: ClientBase,
  options: RegionOptions,
  server: ServerIdentity,
): Promise<RegionIdentity> {
  assert(
    Number.isInteger(options.shards) && options.shards >= 1 && options.shards <= shardsMax,
    `a region has between 1 and ${shardsMax} shards`,
  );
  const { deployment, region, shards } = options;
  const actor = newActor(region);
  await client.query(
    `insert into atoll.region_identity
       (region, actor, shards, system_identifier, timeline, server_started_at, database_oid, deployment)
     values ($1, $2, $3, $4, $5, pg_postmaster_start_time(), ${ownOid}, $6)`,
    [region, actor, shards, server.systemIdentifier, server.timeline, deployment],
  );
  await client.query(
    'insert into atoll.shard_owner (shard, actors) select generate_series(0, $1::int - 1), $2::json',
    [shards, writeActors({ ...firstActors, isJoined: false })],
  );
  await client.query('insert into atoll.actor (name) values ($1)', [actor]);
  return { deployment, region, actor, shards };
}

/**
 * Gives this region a database that was cloned or bootstrapped from another region or deployment. It is as
 * new as an empty one, and has most events already.
 *
 * @param replaces see `BootstrapTarget.finish`
 */
export async function takeOverDatabase(
  client: ClientBase,
  { deployment, region, shards }: Omit<RegionIdentity, 'actor'>,
  server: ServerIdentity,
  replaces?: readonly Actor[],
): Promise<RegionIdentity> {
  const actor = newActor(region);
  // Another deployment has its own voters, and may have fewer regions.
  await client.query(
    `delete from atoll.setting
     where name in ('first_voters', 'proposed_voters', 'excused_voters')
       and $1 <> (select deployment from atoll.region_identity)`,
    [deployment],
  );
  await client.query(
    `update atoll.region_identity set region = $1, actor = $2, system_identifier = $3, timeline = $4,
       is_confirmed = $6, renewals = 0, server_started_at = pg_postmaster_start_time(), database_oid = ${ownOid},
       loss = null, deployment = $5`,
    [region, actor, server.systemIdentifier, server.timeline, deployment, replaces !== undefined],
  );
  // The other region publishes these records itself.
  await client.query('delete from atoll.outbox');
  // An operator has drained the escrow of the other region, not of this one.
  await client.query(`delete from atoll.setting where name = 'is_drained'`);
  await joinAgain(client, actor, replaces ? { [region]: { actor, replaces, signature: '' } } : {});
  return { deployment, region, actor, shards };
}

/** All statements that lock several shards must use this order, or they can deadlock. */
export const lockShards = 'select from atoll.shard_owner order by shard for update';

/** The database has another actor, which has to join in all shards. */
async function joinAgain(
  client: ClientBase,
  actor: Actor,
  replacementRecords: Readonly<Record<string, ReplacementRecord>>,
): Promise<void> {
  await client.query(lockShards);
  await client.query(
    `update atoll.shard_owner set owner = '', owner_address = '', owner_epoch = owner_epoch + 1,
       lease_until = '-infinity', last_seq = 0,
       actors = json_build_object('isJoined', false, 'replacementRecords',
         (actors -> 'replacementRecords')::jsonb || $1::jsonb,
         'removed', actors -> 'removed', 'lastSeqs', actors -> 'lastSeqs')`,
    [JSON.stringify(replacementRecords)],
  );
  await client.query('insert into atoll.actor (name) values ($1)', [actor]);
  await client.query(skipOutboxSequence);
  await client.query(
    'delete from atoll.process; delete from atoll.published_offset; delete from atoll.process_secret; ' +
      "insert into atoll.process_secret default values; delete from atoll.setting where name = 'restart_seqs'",
  );
}

/** Keeps the first reason. */
async function storeLoss(client: ClientBase, loss: string): Promise<void> {
  await client.query('update atoll.region_identity set loss = coalesce(loss, $1)', [loss]);
}

function describeLoss(recorded: ServerIdentity, server: ServerIdentity): string {
  if (isPromoted(recorded, server))
    return (
      'the Postgres server was promoted from a standby, or restored to a point in time, so the last events may be missing. ' +
      'If the old server confirmed each commit only after this standby had it, set ATOLL_STANDBY=synchronous before the next failover'
    );
  return 'the database was restored from a backup, or is a clone, so events may be missing';
}

/** The database that a process started with. */
export interface ExpectedDatabase {
  readonly actor: Actor;
  readonly standby: Standby;
  /** Becomes that of the promoted standby when a connection leads to it. */
  server: ServerIdentity;
}

/**
 * Rejects a connection to another database than at the start of the process (PROTOCOL §9). After the first
 * connection to a promoted standby, the old server is another database.
 *
 * @throws DatabaseRejected
 */
export async function requireSameDatabase(client: ClientBase, expected: ExpectedDatabase): Promise<void> {
  const server = await readServerIdentity(client);
  const actor = await readActor(client);
  if (actor === expected.actor) {
    if (expected.standby === 'synchronous' && isPromoted(expected.server, server)) expected.server = server;
    if (isSameServer(expected.server, server)) return;
  }
  throw new DatabaseRejected(
    `INV-8: the connection leads to another database (${difference(expected.server, server)}; actor ${expected.actor}, now ${actor})`,
  );
}

/** SQLSTATE undefined_table: the database is empty. */
const undefinedTable = '42P01';

async function readActor(client: ClientBase): Promise<string> {
  try {
    const { rows } = await client.query<{ actor: string }>('select actor from atoll.region_identity');
    return rows[0]?.actor ?? 'none';
  } catch (error) {
    if (error instanceof pg.DatabaseError && error.code === undefinedTable) return 'none';
    throw error;
  }
}

function difference(before: ServerIdentity, now: ServerIdentity): string {
  return `system ${before.systemIdentifier} timeline ${before.timeline}, now system ${now.systemIdentifier} timeline ${now.timeline}`;
}

/** The same database as another actor, see `RegionDatabase`. */
export class PostgresRegionDatabase implements RegionDatabase {
  constructor(
    private readonly identity: RegionIdentity,
    /** Runs a transaction, each in a new connection. */
    private readonly connect: <T>(action: (client: ClientBase) => Promise<T>) => Promise<T>,
    readonly bootstrap: BootstrapTarget,
  ) {}

  read(): Promise<DatabaseState> {
    return this.connect(async (client) => {
      const { rows } = await client.query<{
        actor: string;
        is_confirmed: boolean;
        server_start: string;
        is_server_checked: boolean;
        renewals: string;
        loss: string | null;
        is_bootstrapping: boolean;
      }>(`select actor, is_confirmed, exists (select from atoll.bootstrap_progress) as is_bootstrapping,
            pg_postmaster_start_time()::text as server_start,
            server_started_at = pg_postmaster_start_time() as is_server_checked, renewals, loss
          from atoll.region_identity`);
      const [row] = rows;
      assert(row !== undefined, 'a region has an identity');
      return {
        actor: row.actor,
        isConfirmed: row.is_confirmed,
        serverStart: row.server_start,
        isServerChecked: row.is_server_checked,
        renewals: Number(row.renewals),
        loss: row.loss ?? undefined,
        isBootstrapping: row.is_bootstrapping,
      };
    });
  }

  confirm(serverStart: string, isConfirmed: boolean, skippedEpochs: number): Promise<void> {
    const { actor } = this.identity;
    return this.connect(async (client) => {
      const { rowCount } = await client.query(
        'select from atoll.region_identity where actor = $1 and server_started_at <> $2::timestamptz for update',
        [actor, serverStart],
      );
      if (rowCount === 1) await client.query(`${skipOutboxSequence}; ${storeRestartSeqs}`);
      // The rows are locked in the order of their shards, as in every statement on several of them.
      if (rowCount === 1 && skippedEpochs > 0)
        await client.query(
          `update atoll.shard_owner
           set promised_epoch = split_part(promised_epoch, '.', 1) || '.' || (split_part(promised_epoch, '.', 2)::int8 + $1)
           where shard in (select shard from atoll.shard_owner where promised_epoch <> '' order by shard for update)`,
          [skippedEpochs],
        );
      await client.query(
        `update atoll.region_identity set is_confirmed = is_confirmed or $3, server_started_at = $2::timestamptz
         where actor = $1`,
        [actor, serverStart, isConfirmed],
      );
    });
  }

  recordLoss(reason: string): Promise<void> {
    return this.connect((client) => storeLoss(client, reason));
  }

  replaceActor(replaces: readonly Actor[]): Promise<boolean> {
    const { region, actor: before } = this.identity;
    return this.connect(async (client) => {
      const { rowCount } = await client.query(
        'select from atoll.region_identity where actor = $1 for update',
        [before],
      );
      if (rowCount === 0 || (await client.query('select from atoll.bootstrap_progress')).rowCount === 1)
        return false;
      const actor = newActor(region);
      const server = await readServerIdentity(client);
      await client.query(
        `update atoll.region_identity set actor = $1, system_identifier = $2, timeline = $3, is_confirmed = true,
           server_started_at = pg_postmaster_start_time(), database_oid = ${ownOid}, loss = null`,
        [actor, server.systemIdentifier, server.timeline],
      );
      await joinAgain(client, actor, { [region]: { actor, replaces, signature: '' } });
      return true;
    });
  }
}
