import pg from 'pg';
import { insufficientPrivilege, sqlStateOf } from '../failures.js';

/** Advice for the operator about a connection that has failed. */
export interface ConnectionAdvice {
  readonly remedy: string;
  /** True if another attempt fails in the same way. */
  readonly isLasting: boolean;
}

/**
 * Poolers send one SQLSTATE for all their errors, and Node has no common code for those of TLS. So the text
 * counts too.
 */
const causes: readonly (ConnectionAdvice & { readonly code?: string; readonly text?: RegExp })[] = [
  {
    text: /\b(ENOTFOUND|EAI_AGAIN)\b/,
    remedy:
      'check the DNS record and the name servers of this host name, and its spelling in ATOLL_POSTGRES_URL',
    isLasting: false,
  },
  {
    code: '28P01',
    text: /authentication failed|no such user|password must be/,
    remedy: 'correct the role and its password in ATOLL_POSTGRES_URL',
    isLasting: true,
  },
  {
    code: '28000',
    text: /SSL required/,
    remedy:
      'check that the role exists and may log in, that pg_hba.conf allows this host, and whether the server needs ?sslmode=verify-full in ATOLL_POSTGRES_URL',
    isLasting: true,
  },
  {
    code: '3D000',
    text: /no such database/,
    remedy: 'correct its name in ATOLL_POSTGRES_URL, or run "create database NAME owner ROLE"',
    isLasting: true,
  },
  {
    text: /does not support SSL/,
    remedy:
      'set ssl = on in Postgres, or remove sslmode from ATOLL_POSTGRES_URL (a server on another machine then needs ATOLL_TRUST_NETWORK=true)',
    isLasting: true,
  },
  {
    text: /certificate/,
    remedy:
      'check the certificate of the server, that ATOLL_POSTGRES_URL has one of its host names, and that &sslrootcert=FILE names its CA; if that CA signs only this server, sslmode=verify-ca skips the check of the host name',
    isLasting: true,
  },
  {
    text: /statement pooling/,
    remedy: 'set pool_mode = transaction in the pooler, or connect to Postgres directly',
    isLasting: true,
  },
  {
    text: /unsupported startup parameter/,
    remedy: 'remove it from ATOLL_POSTGRES_URL or PGOPTIONS: Atoll sets the options that it needs',
    isLasting: true,
  },
  {
    code: '53300',
    text: /no more connections allowed/,
    remedy:
      'other clients hold the connections of the server: give their roles a limit, with "alter role NAME connection limit 10", and allow connections only from known hosts',
    isLasting: false,
  },
  {
    code: '25006',
    remedy: 'point ATOLL_POSTGRES_URL at the primary, or promote the standby',
    isLasting: false,
  },
  {
    text: /the first statement took|query_wait_timeout/,
    remedy:
      'if a pooler is in between, check that it reaches Postgres and has free connections; in session mode, each process needs 10 of them',
    isLasting: false,
  },
];

/** @param error why a connection could not be opened */
export function adviceFor(error: unknown, url: string): ConnectionAdvice {
  const code = sqlStateOf(error);
  const message = error instanceof Error ? error.message : '';
  if (code === insufficientPrivilege)
    return { remedy: grantFor(error as pg.DatabaseError, url), isLasting: true };
  return (
    causes.find((cause) => (code !== undefined && cause.code === code) || cause.text?.test(message)) ?? {
      remedy: 'check that Postgres is running, and check its host and port in ATOLL_POSTGRES_URL',
      isLasting: false,
    }
  );
}

export const seePrivileges = 'docs/operating/postgres.md says which privileges the role needs';

function grantFor({ routine }: pg.DatabaseError, url: string): string {
  // The function of Postgres that checks the privilege to connect. Unlike the message, its name is in no
  // language.
  if (routine !== 'CheckMyDatabase') return seePrivileges;
  const { pathname, username } = new URL(url);
  const [database, role] = [pathname.slice(1), username].map((name) =>
    pg.escapeIdentifier(decodeURIComponent(name)),
  );
  return runAsAdministrator([`grant connect on database ${database} to ${role}`]);
}

export function runAsAdministrator(statements: readonly string[]): string {
  return `as an administrator of the database, run:${statements.map((statement) => `\n  ${statement};`).join('')}`;
}
