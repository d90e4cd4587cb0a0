import type { ClientBase } from 'pg';
import type { ClockSample } from '@atoll/core/clocks/clock-check.js';
import { findIncompatibilities } from '@atoll/core/entity/catalog.js';
import type { DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import { ConnectionFailed, Connections } from '../connections.js';
import { readCatalog } from '../catalog.js';
import { DatabaseRejected, messageOf } from '../failures.js';
import { pendingMigrations } from '../migrate.js';
import { migrations, type Migration } from '../migrations.js';
import { defaults, needsOf, type PostgresEventLogOptions } from '../postgres-event-log.js';
import { findRegion } from '../region-identity.js';
import { checkDatabase, checkPooler, error, warning } from './check-database.js';
import { readServerIdentity } from './server-identity.js';

export interface DatabaseReport {
  readonly problems: readonly DeploymentProblem[];
  /** Clauses about the server and the content of the database. */
  readonly facts: readonly string[];
  /** True if the region has used the database. */
  readonly hasStarted: boolean;
  /** Relative to `performance.now()`. */
  readonly clock?: ClockSample;
}

type Options = typeof defaults & PostgresEventLogOptions;

/**
 * Finds what `openPostgresEventLog` would reject or report. It changes nothing, blocks no process of the
 * region, and never throws.
 */
export async function inspectDatabase(
  given: PostgresEventLogOptions,
  steps = migrations,
): Promise<DatabaseReport> {
  const options = { ...defaults, ...given };
  const needs = needsOf(options);
  const connections = new Connections({ ...options, connections: 1, acquireMillisMax: 0 });
  try {
    const [report, isPooled] = await connections.transaction(async (client, isPooled) => {
      const notBeforeMillis = performance.now();
      const { rows } = await client.query<{ now: string; version: string }>(
        `select extract(epoch from clock_timestamp()) * 1000 as now, split_part(current_setting('server_version'), ' ', 1) as version`,
      );
      const clock = { shownMillis: Number(rows[0]?.now), notBeforeMillis, notAfterMillis: performance.now() };
      const problems = [
        ...(await checkDatabase(client, needs, isPooled)),
        ...(await checksumProblems(client)),
      ];
      const content = problems.some(({ severity }) => severity === 'error')
        ? nothing
        : await inspectContent(client, options, steps);
      const facts = [
        `version ${rows[0]?.version}`,
        isPooled ? 'behind a pooler' : 'direct connection',
        ...content.facts,
      ];
      return [{ ...content, problems: [...problems, ...content.problems], facts, clock }, isPooled] as const;
    }, 'repeatable read read only');
    if (isPooled) await checkPooler(options, needs);
    return report;
  } catch (thrown) {
    return { ...nothing, problems: [problemOf(thrown)] };
  } finally {
    await connections.close();
  }
}

const nothing: DatabaseReport = { problems: [], facts: [], hasStarted: false };

/**
 * A running process does not report this: it is a recommendation, and some managed services do not
 * offer it.
 */
async function checksumProblems(client: ClientBase): Promise<readonly DeploymentProblem[]> {
  const { rowCount } = await client.query(`select where current_setting('data_checksums') = 'off'`);
  if (rowCount === 0) return [];
  return [
    warning(
      'Postgres has no data checksums, so it does not notice when a disk damages old data',
      'stop Postgres and run "pg_checksums --enable", unless the storage has its own checksums',
    ),
  ];
}

function problemOf(thrown: unknown): DeploymentProblem {
  if (thrown instanceof ConnectionFailed) return error(thrown.problem, thrown.advice.remedy);
  if (thrown instanceof DatabaseRejected)
    return error(thrown.message, 'check that ATOLL_POSTGRES_URL leads to the database of this region');
  return error(`the check failed: ${messageOf(thrown)}`, 'check the Postgres log');
}

/** @throws DatabaseRejected */
async function inspectContent(
  client: ClientBase,
  options: Options,
  steps: readonly Migration[],
): Promise<DatabaseReport> {
  const server = await readServerIdentity(client);
  const isWithheld = server.systemIdentifier === '0' || server.timeline === 0;
  const facts = isWithheld
    ? ['the server does not expose its identity, so a failover is checked like a restart']
    : [];
  const pending = (await pendingMigrations(client, steps)).length;
  if (pending === steps.length) return { ...nothing, facts: [...facts, 'empty until the first start'] };
  if (pending > 0) facts.push(`the next start applies ${pending} migrations`);

  // The doctor runs before an upgrade, so these statements must also work on the tables of the previous
  // release.
  const found = await findRegion(client, options, server);
  const problems: DeploymentProblem[] = [];
  if (found.kind === 'own' && found.loss !== undefined)
    problems.push(
      error(
        `the region cannot serve: ${found.loss}`,
        `start it, and run atoll region join ${options.region}`,
      ),
    );
  const unreadable = options.types ? findIncompatibilities(await readCatalog(client), options.types) : [];
  for (const detail of unreadable)
    problems.push(
      error(
        `the schema cannot read events that this region stores: ${detail}`,
        'undo this change of the schema',
      ),
    );
  const content =
    found.kind === 'own'
      ? `in use as ${found.identity.actor}`
      : `the next start takes over this clone of ${options.cloneOf}`;
  return { problems, facts: [...facts, content], hasStarted: found.kind === 'own' };
}
