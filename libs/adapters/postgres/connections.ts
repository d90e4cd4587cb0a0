import { setTimeout as pause } from 'node:timers/promises';
import pg from 'pg';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import { DatabaseRefused, failureOf, messageOf } from './failures.js';
import { isForbidden } from './privileges.js';
import { runBinary, type ParameterWriter, type Row, type Statement } from './protocol/binary-query.js';

export interface ConnectionOptions {
  /** `postgres://user:password@host:port/database` */
  readonly url: string;
  readonly applicationName: string;
  readonly connections: number;
  /** Postgres cancels a statement after this time. */
  readonly statementMillisMax: number;
  /** Time for the answer beyond `statementMillisMax`. Then the connection is closed. */
  readonly responseGraceMillis: number;
  /** How long a call waits for a connection, with all retries, before it throws `LogUnavailable`. */
  readonly acquireMillisMax: number;
}

/** Checks a new connection before its first use. @throws DatabaseRefused to reject it */
export type ConnectionCheck = (client: pg.ClientBase) => Promise<void>;

const connectMillisMax = 3_000;
const backoffMillisFirst = 20;
const backoffMillisMax = 500;

/**
 * Every statement reads by key, in the order of an index. Plans are made once per connection, often before the tables
 * have statistics, and a plan for an empty table would scan a full one. So the planner avoids sequential scans, sorts
 * and joins of whole tables wherever there is an alternative.
 *
 * The trigger of an index must see the entries that a build has added while the commit waited: it needs `read committed`.
 */
const sessionSettings = `
  set synchronous_commit = on; set jit = off; set timezone = 'UTC'; set client_min_messages = warning;
  set plan_cache_mode = force_generic_plan; set enable_seqscan = off; set enable_bitmapscan = off;
  set enable_sort = off; set enable_hashjoin = off; set enable_mergejoin = off;
  set default_transaction_isolation = 'read committed'`;

/** A pool of connections to one database. It reconnects after an outage of any length. */
export class Connections {
  private readonly pool: pg.Pool;
  private readonly acquireMillisMax: number;
  private readonly statementMillisMax: number;
  private check: ConnectionCheck = async () => {};
  private isClosed = false;

  constructor(options: ConnectionOptions) {
    this.acquireMillisMax = options.acquireMillisMax;
    this.statementMillisMax = options.statementMillisMax;
    this.pool = new pg.Pool({
      connectionString: options.url,
      application_name: options.applicationName,
      max: options.connections,
      idleTimeoutMillis: 0,
      connectionTimeoutMillis: connectMillisMax,
      keepAlive: true,
      query_timeout: options.statementMillisMax + options.responseGraceMillis,
      onConnect: (client) => this.prepareSession(client) as unknown,
    });
    // The pool drops an idle connection that fails. Without a listener, the error would end the process.
    this.pool.on('error', () => {});
  }

  /** The pool awaits this before it hands out a new connection. */
  private async prepareSession(client: pg.ClientBase): Promise<void> {
    await client.query(`set statement_timeout = ${this.statementMillisMax}; ${sessionSettings}`);
    await this.check(client);
  }

  /** Applies to connections that are opened from now on. */
  requireCheck(check: ConnectionCheck): void {
    this.check = check;
  }

  /**
   * Runs a prepared statement. Rows are arrays.
   *
   * @param acquireMillisMax how long it waits for a connection; 0: one attempt
   * @throws LogUnavailable when nothing was sent; else the errors of `pg`
   */
  async run(
    statement: Statement,
    values: readonly unknown[] = [],
    acquireMillisMax = this.acquireMillisMax,
  ): Promise<readonly Row[]> {
    return this.use(async (client) => {
      const { rows } = await client.query({ ...statement, values: [...values], rowMode: 'array' });
      return rows;
    }, acquireMillisMax);
  }

  /** Like `run`, with parameters in binary format and less garbage: for large and frequent statements. */
  async runBinary(statement: Statement, parameters: readonly ParameterWriter[]): Promise<readonly Row[]> {
    return this.use((client) => runBinary(client, statement, parameters));
  }

  /** Lends a connection. After an error that leaves its state unknown, the connection is closed. */
  async use<T>(
    action: (client: pg.ClientBase) => Promise<T>,
    acquireMillisMax = this.acquireMillisMax,
  ): Promise<T> {
    const client = await this.acquire(acquireMillisMax);
    let isBroken = false;
    const onError = (): void => {
      isBroken = true;
    };
    client.on('error', onError);
    try {
      return await action(client);
    } catch (error) {
      if (failureOf(error) !== 'refused') isBroken = true;
      throw error;
    } finally {
      client.removeListener('error', onError);
      client.release(isBroken);
    }
  }

  /** Runs several statements in one transaction that starts with the statement `begin`. */
  async transaction<T>(begin: string, action: (client: pg.ClientBase) => Promise<T>): Promise<T> {
    return this.use(async (client) => {
      await client.query(begin);
      try {
        const result = await action(client);
        await client.query('commit');
        return result;
      } catch (error) {
        // Report the first error. If the rollback fails too, `use` closes the connection.
        await client.query('rollback').catch(() => undefined);
        throw error;
      }
    });
  }

  async close(): Promise<void> {
    if (this.isClosed) return;
    this.isClosed = true;
    await this.pool.end();
  }

  private async acquire(millisMax: number): Promise<pg.PoolClient> {
    const deadline = performance.now() + millisMax;
    let backoffMillis = backoffMillisFirst;
    for (;;) {
      if (this.isClosed) throw new LogUnavailable('the event log is closed');
      try {
        return await this.pool.connect();
      } catch (error) {
        if (error instanceof DatabaseRefused) throw new LogUnavailable(error.message, { cause: error });
        if (isForbidden(error) || performance.now() + backoffMillis >= deadline)
          throw new LogUnavailable(`cannot connect to Postgres: ${messageOf(error)}${adviceFor(error)}`, {
            cause: error,
          });
      }
      await pause(backoffMillis);
      backoffMillis = Math.min(backoffMillis * 2, backoffMillisMax);
    }
  }
}

/** SQLSTATE too_many_connections. */
const tooManyConnections = '53300';

function adviceFor(error: unknown): string {
  return error instanceof pg.DatabaseError && error.code === tooManyConnections
    ? '; other clients hold the connections of the server: give their roles a limit, with "alter role NAME connection limit 10", and let only known hosts connect'
    : '';
}
