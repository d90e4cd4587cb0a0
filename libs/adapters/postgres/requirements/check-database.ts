/**
 * Checks the requirements of a database that Atoll cannot set by itself. docs/operating/postgres.md has the
 * main points.
 */

import type { ClientBase } from 'pg';
import { assert } from '@atoll/core/encoding/assert.js';
import type { DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import { ConnectionFailed, Connections, type ConnectionOptions } from '../connections.js';
import { unavailable } from '../failures.js';
import type { Standby } from '../region-identity.js';
import { runAsAdministrator } from './connection-failures.js';

export interface DatabaseProblem extends DeploymentProblem {
  /** True if it may end without an operator. A start then waits, as for a server that does not respond. */
  readonly isTemporary?: boolean;
}

export interface DatabaseNeeds {
  readonly standby: Standby;
  readonly trustStorage: boolean;
  /** How many connections of the server a process opens at most. */
  readonly connections: number;
}

const versionMin = 15;

interface Facts {
  readonly version: number;
  readonly encoding: string;
  readonly is_standby: boolean;
  readonly is_read_only: boolean;
  readonly has_fsync: boolean;
  readonly has_full_page_writes: boolean;
  readonly has_autovacuum: boolean;
  readonly fires_triggers: boolean;
  readonly waits_for_standby: boolean;
  readonly has_standby: boolean;
  /** The tightest limit of the server, the database and the role. */
  readonly connections_max: number;
  readonly connections_free: number;
  /** Statements. */
  readonly missing_privileges: readonly string[];
  readonly table_repairs: readonly string[];
}

/**
 * The statements that give the current role the missing privileges. It needs no superuser: only the database,
 * its two schemas with everything in them, and what every role may use unless an administrator has revoked
 * that.
 */
const missingPrivileges = `
  with wanted_schema(name) as (values ('atoll'), ('atoll_data')),
  found as (
    select oid, nspname, nspowner from pg_namespace where nspname in (select name from wanted_schema)
  )
  select format('grant create on database %I to %I', current_database(), current_user)
  where not has_database_privilege(current_database(), 'create')
    and exists (select name from wanted_schema except select nspname from found)
  union all
  select format('alter schema %I owner to %I', nspname, current_user)
  from found where not pg_has_role(nspowner, 'usage')
  union all
  select format('alter %s %s owner to %I', case relkind when 'v' then 'view' else 'table' end, pg_class.oid::regclass, current_user)
  from pg_class join found on found.oid = relnamespace
  where relkind in ('r', 'v') and not pg_has_role(relowner, 'usage')
  union all
  select format('alter function %s owner to %I', pg_proc.oid::regprocedure, current_user)
  from pg_proc join found on found.oid = pronamespace
  where not pg_has_role(proowner, 'usage')
  union all
  select format('grant execute on function pg_postmaster_start_time to %I', current_user)
  where not has_function_privilege('pg_postmaster_start_time()', 'execute')
  union all
  select format('grant usage on language plpgsql to %I', current_user) where not has_language_privilege('plpgsql', 'usage')`;

/**
 * The statements that undo changes of the tables by which they lose rows, hide rows, or let an index go
 * stale.
 */
const tableRepairs = `
  select format('alter table %s %s', pg_class.oid::regclass, repair)
  from pg_class join pg_namespace on pg_namespace.oid = relnamespace
  cross join lateral (
    select 'set logged' where relpersistence <> 'p'
    union all select 'no force row level security' where relrowsecurity and relforcerowsecurity
    union all select format('enable trigger %I', tgname) from pg_trigger
      where tgrelid = pg_class.oid and tgenabled in ('D', 'R') and tgname ~ '^(un)?index_'
  ) as repairs (repair)
  where nspname = 'atoll' and relkind = 'r'`;

/**
 * A role sees the role and the database of all connections. Those of background processes have no `usesysid`,
 * or no `datid`.
 */
const connectionLimits = `
  with used as (select usename, datname from pg_stat_activity where usesysid is not null and datid is not null)
  select min(allowed) as connections_max, min(allowed - taken)::int as connections_free from (
    select current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
      - coalesce(current_setting('reserved_connections', true)::int, 0), (select count(*) from used)
    union all
    select datconnlimit, (select count(*) from used where datname = current_database())
    from pg_database where datname = current_database() and datconnlimit >= 0
    union all
    select rolconnlimit, (select count(*) from used where usename = session_user)
    from pg_roles where rolname = session_user and rolconnlimit >= 0
  ) as limits (allowed, taken)`;

const readFacts = `
  select current_setting('server_version_num')::int / 10000 as version,
    current_setting('server_encoding') as encoding,
    current_setting('in_hot_standby', true) = 'on' as is_standby,
    current_setting('default_transaction_read_only') = 'on' as is_read_only,
    current_setting('fsync') = 'on' as has_fsync,
    current_setting('full_page_writes') = 'on' as has_full_page_writes,
    current_setting('autovacuum') = 'on' and current_setting('track_counts') = 'on' as has_autovacuum,
    current_setting('session_replication_role') <> 'replica' as fires_triggers,
    current_setting('synchronous_standby_names') <> '' as waits_for_standby,
    exists (select from pg_stat_replication) as has_standby,
    array(${missingPrivileges}) as missing_privileges, array(${tableRepairs}) as table_repairs, limits.*
  from (${connectionLimits}) as limits`;

/**
 * Changes nothing. A region does not start with a problem of the severity `error`.
 *
 * @throws the errors of `pg`
 */
export async function checkDatabase(
  client: ClientBase,
  needs: DatabaseNeeds,
  isPooled: boolean,
): Promise<readonly DatabaseProblem[]> {
  const [facts] = (await client.query<Facts>(readFacts)).rows;
  assert(facts !== undefined, 'an aggregate returns one row');
  return [
    ...serverProblems(facts),
    ...durabilityProblems(facts, needs),
    ...schemaProblems(facts),
    // A pooler shares the connections of the server.
    ...(isPooled ? [] : connectionProblems(facts, needs)),
  ];
}

/**
 * Runs `checkDatabase` over a new connection. Open ones would hide that the password or a certificate is no
 * longer valid.
 *
 * @throws LogUnavailable if the server does not respond
 */
export async function findProblems(
  options: Omit<ConnectionOptions, 'connections'>,
  needs: DatabaseNeeds,
): Promise<readonly DeploymentProblem[]> {
  const connections = new Connections({ ...options, connections: 1, acquireMillisMax: 0 });
  try {
    const found = await connections.transaction((client, isPooled) => checkDatabase(client, needs, isPooled));
    return found.map(({ isTemporary: _isTemporary, ...problem }) => problem);
  } catch (thrown) {
    if (thrown instanceof ConnectionFailed && thrown.advice.isLasting)
      return [error(thrown.problem, thrown.advice.remedy)];
    throw unavailable(thrown);
  } finally {
    await connections.close();
  }
}

/**
 * Checks that a pooler serves the other connections of a process at the same time, while the caller holds
 * one. In session mode, those beyond the size of its pool would wait for ever.
 *
 * @throws ConnectionFailed
 */
export async function checkPooler(
  options: Omit<ConnectionOptions, 'connections'>,
  needs: DatabaseNeeds,
): Promise<void> {
  const count = needs.connections - 1;
  const connections = new Connections({ ...options, connections: count });
  try {
    await Promise.all(
      Array.from({ length: count }, () => connections.run({ name: '', text: 'select' }, [], 0)),
    );
  } finally {
    await connections.close();
  }
}

const subject = 'Postgres';

export function error(problem: string, remedy: string): DatabaseProblem {
  return { subject, severity: 'error', problem, remedy };
}

export function warning(problem: string, remedy: string): DatabaseProblem {
  return { subject, severity: 'warning', problem, remedy };
}

function* serverProblems(facts: Facts): Iterable<DatabaseProblem> {
  if (facts.version < versionMin)
    yield error(`Postgres has version ${facts.version}`, `use version ${versionMin} or newer`);
  // SQL_ASCII converts nothing. With any other encoding, a character that it does not have would fail a
  // commit.
  if (facts.encoding !== 'UTF8' && facts.encoding !== 'SQL_ASCII')
    yield error(
      `the database has the encoding ${facts.encoding}, which cannot store all strings`,
      `create it with "create database NAME owner ROLE encoding 'UTF8' locale 'C' template template0"`,
    );
  if (facts.is_standby)
    yield error(
      'the Postgres server is a standby, which is read-only',
      'point ATOLL_POSTGRES_URL at the primary, or promote the standby',
    );
  else if (facts.is_read_only)
    yield error(
      'the database is read-only, because default_transaction_read_only is on',
      'turn it off for the server, the database and the role; managed services turn it on when the disk is full',
    );
  if (!facts.has_autovacuum)
    yield warning(
      'Postgres does not vacuum, so its tables grow with each commit and become slow',
      'set autovacuum = on and track_counts = on',
    );
}

function* durabilityProblems(
  facts: Facts,
  { standby, trustStorage }: DatabaseNeeds,
): Iterable<DatabaseProblem> {
  const orTrust = 'or set ATOLL_TRUST_STORAGE to true if the storage is safe without it';
  if (!facts.has_fsync && !trustStorage)
    yield error(
      'Postgres runs with fsync = off, so a power failure loses acknowledged writes',
      `set fsync = on in Postgres, ${orTrust}`,
    );
  if (!facts.has_full_page_writes && !trustStorage)
    yield warning(
      'Postgres runs with full_page_writes = off, so a power failure can damage the database',
      `set full_page_writes = on in Postgres, ${orTrust}`,
    );
  if (facts.is_standby) return;
  if (facts.waits_for_standby && !facts.has_standby)
    yield {
      ...error(
        'each commit waits for a synchronous standby, and none is connected',
        'start the standby, or clear synchronous_standby_names and ATOLL_STANDBY',
      ),
      isTemporary: true,
    };
  // No error: a standby that was just promoted has none of its own yet.
  if (standby === 'synchronous' && !facts.waits_for_standby)
    yield warning(
      'ATOLL_STANDBY is synchronous, but Postgres confirms commits without a standby, so a failover can lose acknowledged writes',
      'name a standby in synchronous_standby_names, or remove ATOLL_STANDBY',
    );
}

function* schemaProblems(facts: Facts): Iterable<DatabaseProblem> {
  if (facts.missing_privileges.length > 0)
    yield error(
      'the Postgres role of this region is missing privileges',
      runAsAdministrator(facts.missing_privileges),
    );
  if (facts.table_repairs.length > 0)
    yield error(
      'tables of Atoll are unlogged, have row security, or have disabled triggers',
      runAsAdministrator(facts.table_repairs),
    );
  if (!facts.fires_triggers)
    yield error(
      'session_replication_role is replica, so Postgres does not maintain the indexes of Atoll',
      'reset it for the server, the database and the role',
    );
}

function* connectionProblems(facts: Facts, { connections }: DatabaseNeeds): Iterable<DatabaseProblem> {
  const remedy = 'raise max_connections, or the connection limit of the role or the database';
  if (facts.connections_max < connections)
    yield error(
      `Postgres allows ${facts.connections_max} connections, but each process needs ${connections}`,
      remedy,
    );
  else if (facts.connections_free + 1 < connections)
    yield warning(
      `Postgres has ${Math.max(0, facts.connections_free)} free connections, but an additional process needs ${connections}`,
      remedy,
    );
}
