import pg, { type ClientBase } from 'pg';
import type { ProtocolRange } from '@atoll/engine/ports/peers.js';
import { areCompatible, describeProtocol, ownProtocol } from '@atoll/engine/ports/own-protocol.js';
import { DatabaseRejected, lockNotAvailable, MigrationBlocked, sqlStateOf } from './failures.js';
import { migrations, recordedName, type Migration } from './migrations.js';

/**
 * Allows one process at a time to change the database schema, until the transaction ends. Only a role that
 * may write the table can take this lock. Every role could take an advisory lock, and so keep the region from
 * starting. So it could with a stronger mode: `currval` gives every role a row exclusive lock on any table.
 */
export async function lockDatabaseSchema(client: ClientBase): Promise<void> {
  await client.query('lock table atoll.migration in share update exclusive mode');
}

/** SQLSTATE unique_violation, duplicate_schema and duplicate_table. */
const createdMeanwhile: ReadonlySet<string | undefined> = new Set(['23505', '42P06', '42P07']);

/**
 * Creates the table that `lockDatabaseSchema` needs. If two processes do so at once, the second one waits and
 * then fails.
 */
async function ensureMigrationTable(client: ClientBase): Promise<void> {
  if (await hasMigrationTable(client)) return;
  await client.query('savepoint migration_table');
  try {
    await ensureSchema(client, 'atoll');
    await client.query(`
      create table if not exists atoll.migration (
        number integer primary key, name text not null, applied_at timestamptz not null default clock_timestamp(),
        oldest_protocol_version integer not null)`);
  } catch (error) {
    if (!(error instanceof pg.DatabaseError) || !createdMeanwhile.has(error.code)) throw error;
    await client.query('rollback to savepoint migration_table');
  }
}

async function hasMigrationTable(client: ClientBase): Promise<boolean> {
  const { rowCount } = await client.query(`select where to_regclass('atoll.migration') is not null`);
  return rowCount === 1;
}

/**
 * Creates or replaces a function that every role may call, unless it has this body already. A start with an
 * unchanged schema must run no DDL, because any DDL breaks a blue-green deployment of RDS.
 *
 * @param definition from the name to the end of the body, which is between `$$`. Only a changed body replaces
 *   the function
 */
export async function ensureFunction(client: ClientBase, definition: string): Promise<void> {
  const [, schema, name] = /(\w+)\.(\w+)/.exec(definition) ?? [];
  const { rowCount } = await client.query(
    `select from pg_proc where pronamespace = $1::regnamespace and proname = $2 and prosrc = $3
       and has_function_privilege('public', oid, 'execute')`,
    [schema, name, definition.split('$$')[1]],
  );
  if (rowCount === 0)
    await client.query(
      `create or replace function ${definition}; grant execute on function ${schema}.${name} to public`,
    );
}

/**
 * Creates a Postgres schema unless it exists. `if not exists` alone needs the privilege to create schemas
 * even if there is nothing to do.
 */
export async function ensureSchema(client: ClientBase, name: 'atoll' | 'atoll_data'): Promise<void> {
  const { rows } = await client.query('select from pg_namespace where nspname = $1', [name]);
  if (rows.length === 0) await client.query(`create schema ${name}`);
}

/**
 * Applies the missing migrations. The caller opens the transaction, so that all steps apply or none.
 * When several processes start at once, one migrates and the others wait.
 *
 * @throws DatabaseRejected when an incompatible build has migrated the database or uses it, or one with other
 *   steps
 * @throws MigrationBlocked
 */
export async function migrate(client: ClientBase, steps: readonly Migration[] = migrations): Promise<void> {
  await ensureMigrationTable(client);
  await lockDatabaseSchema(client);
  const pending = await pendingMigrations(client, steps);
  // An existing database gets the oldest version that this build writes, until the switch.
  const protocolVersion = pending.length === steps.length ? ownProtocol.version : ownProtocol.oldest;
  for (const step of pending) await applyStep(client, step, protocolVersion);
}

/**
 * A backup from before an upgrade can be restored while a process runs. Only a start migrates it.
 *
 * @throws DatabaseRejected
 */
export async function requireMigrated(client: ClientBase): Promise<void> {
  const { rowCount } = await client.query(`select from atoll.migration where number = ${migrations.length}`);
  if (rowCount === 0)
    throw new DatabaseRejected('the database was restored to a time before the last upgrade');
}

/**
 * Commits queue behind a step that waits for their table. The limit is shorter than a lease. It is longer
 * than the default `deadlock_timeout`, after which Postgres cancels an autovacuum or ends a deadlock with a
 * commit.
 */
const lockMillisMax = 1_500;
const deadlockDetected = '40P01';
const blocked: ReadonlySet<string | undefined> = new Set([lockNotAvailable, deadlockDetected]);

async function applyStep(client: ClientBase, step: Migration, protocolVersion: number): Promise<void> {
  await client.query(`set local lock_timeout = ${lockMillisMax}`);
  try {
    await client.query(step.sql);
  } catch (error) {
    if (!blocked.has(sqlStateOf(error))) throw error;
    throw new MigrationBlocked(
      `migration ${step.number} needs a table that another session uses: end long transactions, such as a pg_dump or a query of the SQL views`,
      { cause: error },
    );
  }
  await client.query('set local lock_timeout = 0');
  await client.query(
    'insert into atoll.migration (number, name, oldest_protocol_version) values ($1, $2, $3)',
    [step.number, recordedName(step), protocolVersion],
  );
}

/**
 * The steps that the database is missing. Changes nothing.
 *
 * @throws DatabaseRejected as `migrate` does
 */
export async function pendingMigrations(
  client: ClientBase,
  steps: readonly Migration[] = migrations,
): Promise<readonly Migration[]> {
  if (!(await hasMigrationTable(client))) return steps;
  const { rows } = await client.query<{ number: number; name: string; oldest_protocol_version: number }>(
    'select number, name, oldest_protocol_version from atoll.migration order by number desc',
  );
  for (const { number, name, oldest_protocol_version: oldest } of rows) {
    const step = steps.find((one) => one.number === number);
    // Other later steps are accepted: a process may restart during an upgrade, and an upgrade may be rolled
    // back.
    if (!step && oldest > ownProtocol.version)
      throw new DatabaseRejected(
        `migration ${number} of the database needs at least protocol version ${oldest}, but this build has ${ownProtocol.version}: upgrade Atoll`,
      );
    if (step && name !== recordedName(step))
      throw new DatabaseRejected(
        `the database was created by another build, which stores data in a different format (migration ${number} is '${name}' there and '${recordedName(step)}' here): start that build, save its data with atoll export, and load it with atoll import into new databases in all regions`,
      );
  }
  if (rows.length > 0) await requireCompatibleProcesses(client);
  return steps.filter((step) => !rows.some(({ number }) => number === step.number));
}

/**
 * A process renews its row about each second.
 *
 * @throws DatabaseRejected
 */
async function requireCompatibleProcesses(client: ClientBase): Promise<void> {
  const { rows } = await client.query<ProtocolRange & { id: string }>(
    `select id, protocol_version as version, oldest_protocol_version as oldest from atoll.process
     where last_seen > clock_timestamp() - interval '30 seconds'`,
  );
  const other = rows.find((row) => !areCompatible(ownProtocol, row));
  if (other)
    throw new DatabaseRejected(
      `${describeProtocol('this build', ownProtocol)}, but ${describeProtocol(`the running process ${other.id}`, other)}: install a version between them first`,
    );
}
