import pg from 'pg';
import type { ClientBase } from 'pg';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { DatabaseRefused, messageOf } from './failures.js';

/** SQLSTATE insufficient_privilege. */
const insufficientPrivilege = '42501';

/**
 * The statements that give the current role what it lacks. It needs no superuser: only the database, its two schemas with
 * everything in them, and three functions, which every role may call unless an administrator has revoked that.
 */
const missingGrants = `
  with wanted_schema(name) as (values ('atoll'), ('atoll_data')),
  found as (
    select oid, nspname, nspowner from pg_namespace where nspname in (select name from wanted_schema)
  )
  select format('grant create on database %I to %I', current_database(), current_user) as statement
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
  select format('grant execute on function %s to %I', oid::regprocedure, current_user)
  from pg_proc
  where pronamespace = 'pg_catalog'::regnamespace
    and proname in ('pg_control_system', 'pg_current_wal_insert_lsn', 'pg_walfile_name')
    and not has_function_privilege(oid, 'execute')`;

/** @throws DatabaseRefused with the statements that an administrator has to run, if the role of the connection lacks rights */
export async function requirePrivileges(client: ClientBase): Promise<void> {
  const { rows } = await client.query<{ statement: string }>(missingGrants);
  if (rows.length > 0) throw lacksRights(rows.map(({ statement }) => statement));
}

/** True if the role lacks a right. A retry does not help. */
export function isForbidden(error: unknown): error is pg.DatabaseError {
  return error instanceof pg.DatabaseError && error.code === insufficientPrivilege;
}

/** A missing right, as an error that a retry does not resolve; any other error unchanged. */
export function refusedIfForbidden(thrown: unknown, url: string): unknown {
  const error = thrown instanceof LogUnavailable ? thrown.cause : thrown;
  if (!isForbidden(error)) return thrown;
  // Only connecting fails with this severity.
  if (error.severity === 'FATAL') {
    const { pathname, username } = new URL(url);
    const [database, role] = [pathname.slice(1), username].map((name) =>
      pg.escapeIdentifier(decodeURIComponent(name)),
    );
    return lacksRights([`grant connect on database ${database} to ${role}`]);
  }
  return new DatabaseRefused(
    `the Postgres role of this region lacks a right: ${messageOf(error)}; docs/reference/settings.md says which rights it needs`,
    { cause: error },
  );
}

function lacksRights(statements: readonly string[]): DatabaseRefused {
  const lines = statements.map((statement) => `  ${statement};`).join('\n');
  return new DatabaseRefused(
    `the Postgres role of this region lacks rights; as an administrator of the database, run:\n${lines}`,
  );
}
