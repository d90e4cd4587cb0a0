import { afterEach, beforeEach, expect, test } from 'vitest';
import { cart, entityRow, Writer } from '@atoll/test/contracts/event-log/fixtures.js';
import { ScratchDatabase } from '@atoll/test/integration/scratch-database.js';
import { DatabaseRejected } from '../failures.js';
import { migrations } from '../migrations.js';
import {
  openPostgresEventLog,
  type PostgresEventLog,
  type PostgresEventLogOptions,
} from '../postgres-event-log.js';
import { inspectDatabase } from './inspect-database.js';

let database: ScratchDatabase;
const logs: PostgresEventLog[] = [];
beforeEach(async () => {
  database = await ScratchDatabase.create();
});
afterEach(async () => {
  await Promise.all(logs.splice(0).map((log) => log.close()));
  await database?.drop();
});

async function open(changes: Partial<PostgresEventLogOptions> = {}): Promise<PostgresEventLog> {
  const log = await openPostgresEventLog({
    url: database.url,
    region: 'eu',
    shards: 4,
    trustStorage: true,
    ...changes,
  });
  logs.push(log);
  return log;
}

async function rejectionOf(url = database.url, changes = {}): Promise<string> {
  const error: unknown = await open({ url, ...changes }).catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(DatabaseRejected);
  return (error as Error).message;
}

const alterDatabase = (change: string) =>
  database.superuser.query(`alter database ${database.name} ${change}`);

test('a start names all problems of a database with their remedies, and creates nothing', async () => {
  await alterDatabase('set default_transaction_read_only = on');
  await alterDatabase('set session_replication_role = replica');
  await alterDatabase('connection limit 9');
  // The servers of the tests have no fsync.
  expect((await rejectionOf(database.url, { trustStorage: false })).split('\n')).toEqual([
    expect.stringMatching(/default_transaction_read_only is on; turn it off/),
    expect.stringMatching(/fsync = off.*; set fsync = on.*ATOLL_TRUST_STORAGE/),
    expect.stringMatching(/session_replication_role is replica.*; reset it/),
    expect.stringMatching(/allows 9 connections, but each process needs 10; raise/),
  ]);
  expect((await database.sql.query(`select from pg_namespace where nspname = 'atoll'`)).rowCount).toBe(0);
});

test('a database that cannot store all strings is rejected', async () => {
  const name = `${database.name}_latin`;
  await database.sql.query(
    `create database ${name} encoding 'LATIN1' locale_provider libc locale 'C' template template0`,
  );
  const rejection = await rejectionOf(`${database.url}_latin`).finally(() =>
    database.superuser.query(`drop database ${name} with (force)`),
  );
  expect(rejection).toMatch(/encoding LATIN1.*create database/);
});

test('a wrong login is rejected at once', async () => {
  expect(await rejectionOf(database.url.replace('@', 'x@'))).toMatch(
    /28P01.*correct the role and its password/,
  );
  expect(await rejectionOf(`${database.url}x`)).toMatch(/3D000.*create database/);
});

test('a process reports a password that was changed, while its connections still work', async () => {
  const role = await database.createRole();
  await database.superuser.query(`grant create on database ${database.name} to ${role.name}`);
  const log = await open({ url: role.url });
  await log.ownership.owners();
  await database.superuser.query(`alter role ${role.name} password 'another'`);
  expect(await log.findProblems()).toMatchObject([
    { severity: 'error', remedy: expect.stringContaining('password') },
  ]);
  expect(await log.ownership.owners()).toHaveLength(4);
});

test('tables that were changed are reported by a running process, and rejected with the statements that repair them', async () => {
  const log = await open();
  await log.indexes.declareIndexes([{ type: 'cart', by: [], orderBy: null }]);
  await database.sql.query(`
    alter table atoll.event set unlogged;
    alter table atoll.cursor enable row level security, force row level security;
    alter table atoll.entity disable trigger index_cart`);
  const errors = async () => (await log.findProblems()).filter(({ severity }) => severity === 'error');
  expect(await errors()).toMatchObject([
    { subject: 'Postgres', remedy: expect.stringContaining('set logged') },
  ]);
  await expect(log.shards.cursors(), 'row security hides no rows').rejects.toThrow(/row-level security/);

  const statements = (await rejectionOf()).split('\n').filter((line) => line.endsWith(';'));
  expect(statements.toSorted()).toEqual([
    '  alter table atoll.cursor no force row level security;',
    '  alter table atoll.entity enable trigger index_cart;',
    '  alter table atoll.event set logged;',
  ]);
  await database.sql.query(statements.join(''));
  expect(await errors()).toEqual([]);
});

test('a region starts with warnings, and reports them', async () => {
  // The test itself has two connections.
  await alterDatabase('connection limit 10');
  await alterDatabase('set track_counts = off');
  const log = await open({ standby: 'synchronous' });
  expect(await log.findProblems()).toMatchObject([
    { severity: 'warning', problem: expect.stringMatching(/does not vacuum/) },
    { severity: 'warning', problem: expect.stringMatching(/confirms commits without a standby/) },
    {
      severity: 'warning',
      problem: expect.stringMatching(/free connections, but an additional process needs 10/),
    },
  ]);
});

test('a region needs none of the functions that managed services withhold, and uses them once it may', async () => {
  const functions = 'pg_control_system, pg_current_wal_insert_lsn, pg_walfile_name';
  await database.superuser.query(`revoke execute on function ${functions} from public`);
  const log = await open();
  await (await Writer.of(log)).write({ entities: [entityRow(cart('1'))] });
  await database.sql.query(`update atoll.region_identity set server_started_at = now() - interval '1 year'`);
  const state = await (await open()).database.read();
  expect(state, 'another server needs evidence').toMatchObject({ isServerChecked: false, loss: undefined });

  await database.superuser.query(`grant execute on function ${functions} to public`);
  expect(await log.database.read()).toMatchObject({ loss: undefined });
  expect(await (await open()).database.read()).toMatchObject({ loss: undefined });
  const recorded = 'select from atoll.region_identity where system_identifier <> 0 and timeline <> 0';
  expect((await database.sql.query(recorded)).rowCount).toBe(1);

  await database.superuser.query(`revoke execute on function ${functions} from public`);
  expect(await (await open()).database.read()).toMatchObject({ loss: undefined });
});

test('an inspection finds what a start would reject or stop for, and changes nothing', async () => {
  const inspect = (changes = {}) =>
    inspectDatabase({ url: database.url, region: 'eu', shards: 4, trustStorage: true, ...changes });
  const textsOf = async (changes = {}) => (await inspect(changes)).problems.map(({ problem }) => problem);
  expect(await inspect()).toMatchObject({ problems: [], hasStarted: false });
  const log = await open();
  expect(await inspect()).toMatchObject({ problems: [], hasStarted: true });
  expect(await textsOf({ shards: 8 })).toEqual([expect.stringContaining('created with 4 shards')]);
  expect(await textsOf({ deployment: 'staging' })).toEqual([
    expect.stringContaining(`belongs to deployment 'default'`),
  ]);
  await database.sql.query('update atoll.region_identity set database_oid = 1');
  expect(await textsOf()).toEqual([expect.stringMatching(/cannot serve.*is a clone/)]);
  expect(await log.database.read()).toMatchObject({ loss: undefined });
  await database.sql.query(
    `insert into atoll.migration (number, name, oldest_protocol_version) values (99, 'later', 99)`,
  );
  expect(await textsOf()).toEqual([expect.stringContaining('upgrade Atoll')]);
});

test('an inspection also checks the content while a migration is pending', async () => {
  await open();
  const steps = [...migrations, { number: 99, name: 'later', sql: '' }];
  const inspect = (region: string) =>
    inspectDatabase({ url: database.url, region, shards: 4, trustStorage: true }, steps);
  expect(await inspect('eu')).toMatchObject({
    problems: [],
    facts: expect.arrayContaining(['the next start applies 1 migrations']),
  });
  expect((await inspect('us')).problems).toMatchObject([
    { problem: expect.stringContaining(`belongs to region 'eu'`) },
  ]);
});

test('only the doctor recommends data checksums', async () => {
  const log = await open();
  const doctor = async () => (await inspectDatabase({ url: database.url, region: 'eu', shards: 4 })).problems;
  const advice = expect.objectContaining({
    severity: 'warning',
    remedy: expect.stringContaining('pg_checksums'),
  });
  expect(await doctor()).not.toContainEqual(advice);
  // A running server cannot turn them off.
  await database.superuser.query(`
    alter function pg_catalog.current_setting(text) rename to real_setting;
    create function pg_catalog.current_setting(text) returns text language sql
    return case $1 when 'data_checksums' then 'off' else real_setting($1) end`);
  expect(await doctor()).toContainEqual(advice);
  expect(await log.findProblems()).not.toContainEqual(advice);
});
