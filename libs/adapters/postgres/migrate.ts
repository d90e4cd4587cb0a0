import pg, { type ClientBase } from 'pg';
import { DatabaseRejected } from './failures.js';
import { migrations, recordedName, type Migration } from './migrations.js';

/**
 * Allows one process at a time to change the database schema, until the transaction ends. Only a role that may write the table can take this
 * lock. Every role could take an advisory lock, and so keep the region from starting. So it could with a stronger mode:
 * `currval` gives every role a row exclusive lock on any table.
 */
export async function lockDatabaseSchema(client: ClientBase): Promise<void> {
  await client.query('lock table atoll.migration in share update exclusive mode');
}

/** SQLSTATE unique_violation, duplicate_schema and duplicate_table. */
const createdMeanwhile: ReadonlySet<string | undefined> = new Set(['23505', '42P06', '42P07']);

/** Creates the table that `lockDatabaseSchema` needs. If two processes do so at once, the second one waits and then fails. */
async function ensureMigrationTable(client: ClientBase): Promise<void> {
  await client.query('savepoint migration_table');
  try {
    await ensureSchema(client, 'atoll');
    await client.query(`
      create table if not exists atoll.migration (
        number integer primary key, name text not null, applied_at timestamptz not null default clock_timestamp())`);
  } catch (error) {
    if (!(error instanceof pg.DatabaseError) || !createdMeanwhile.has(error.code)) throw error;
    await client.query('rollback to savepoint migration_table');
  }
}

/** Creates a Postgres schema unless it exists. `if not exists` alone needs the privilege to create schemas even if there is nothing to do. */
export async function ensureSchema(client: ClientBase, name: 'atoll' | 'atoll_data'): Promise<void> {
  const { rows } = await client.query('select from pg_namespace where nspname = $1', [name]);
  if (rows.length === 0) await client.query(`create schema ${name}`);
}

/**
 * Applies the missing migrations. The caller opens the transaction, so that all steps apply or none.
 * When several processes start at once, one migrates and the others wait.
 *
 * @throws DatabaseRejected when a newer build has migrated the database, or one with other steps
 */
export async function migrate(client: ClientBase, steps: readonly Migration[] = migrations): Promise<void> {
  await ensureMigrationTable(client);
  await lockDatabaseSchema(client);
  for (const step of await pendingMigrations(client, steps)) {
    await client.query(step.sql);
    await client.query('insert into atoll.migration (number, name) values ($1, $2)', [
      step.number,
      recordedName(step),
    ]);
  }
}

/** The steps that the database is missing. Changes nothing. @throws DatabaseRejected as `migrate` does */
export async function pendingMigrations(
  client: ClientBase,
  steps: readonly Migration[] = migrations,
): Promise<readonly Migration[]> {
  const { rowCount } = await client.query(`select where to_regclass('atoll.migration') is not null`);
  if (rowCount === 0) return steps;
  const { rows } = await client.query<{ number: number; name: string }>(
    'select number, name from atoll.migration order by number',
  );
  const applied = new Map(rows.map(({ number, name }) => [number, name]));
  const newest = Math.max(0, ...applied.keys());
  const known = Math.max(0, ...steps.map((step) => step.number));
  if (newest > known) {
    throw new DatabaseRejected(
      `the database schema has version ${newest}, but this build supports versions up to ${known}: upgrade Atoll`,
    );
  }
  for (const step of steps) {
    const recorded = applied.get(step.number);
    if (recorded !== undefined && recorded !== recordedName(step))
      throw new DatabaseRejected(
        `the database was created by another build, which stores data in another format (schema ${step.number} is '${recorded}' there and '${recordedName(step)}' here): start that build, or use new databases in all regions`,
      );
  }
  return steps.filter((step) => !applied.has(step.number));
}
