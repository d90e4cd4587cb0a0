import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { providePrograms } from '@atoll/devstack/programs/provide-programs.js';
import { superuserUrl } from '@atoll/devstack/servers/postgres.js';
import type { StackDescriptor } from '@atoll/devstack/stack.js';

const run = promisify(execFile);

/** A new database on the shared Postgres server of a region. */
export class OwnDatabase {
  private constructor(
    readonly url: string,
    private readonly name: string,
    private readonly serverUrl: string,
  ) {}

  static async create(stack: StackDescriptor, region: string): Promise<OwnDatabase> {
    const serverUrl = stack.regions.find((one) => one.region === region)?.postgresUrl;
    if (serverUrl === undefined) throw new Error(`the stack has no region ${region}`);
    const name = `suite_${randomBytes(6).toString('hex')}`;
    const url = new URL(serverUrl);
    url.pathname = `/${name}`;
    await execute(serverUrl, `create database ${name}`);
    return new OwnDatabase(url.href, name, serverUrl);
  }

  /** Fills this database with a copy of another database, as a backup has it. */
  async copyFrom(url: string): Promise<void> {
    await this.restore(await dumpOf(url));
  }

  async restore(dump: string): Promise<void> {
    const restore = run(await postgresProgram('psql'), ['--quiet', '--set=ON_ERROR_STOP=1', this.url]);
    restore.child.stdin?.end(dump);
    await restore;
  }

  async drop(): Promise<void> {
    // Only the superuser may end a background process of Postgres that uses the database at that moment.
    await execute(superuserUrl(this.serverUrl), `drop database ${this.name} with (force)`);
  }
}

async function postgresProgram(name: string): Promise<string> {
  const { postgres } = await providePrograms(['postgres']);
  return join(dirname(postgres.path), name);
}

/** The SQL of `pg_dump`, without the lines that older versions of Postgres reject. */
export async function dumpOf(url: string): Promise<string> {
  // Not synchronous: the region that uses the database may run in this process.
  const { stdout } = await run(await postgresProgram('pg_dump'), ['--no-owner', url], { maxBuffer: 2 ** 30 });
  return stdout.replaceAll(/^(\\(un)?restrict |SET transaction_timeout ).*\n/gm, '');
}

/** Runs a statement in a connection of its own, and returns the rows. */
export async function execute(connectionString: string, statement: string): Promise<readonly object[]> {
  const client = new pg.Client({ connectionString });
  await client.connect();
  try {
    return (await client.query(statement)).rows;
  } finally {
    await client.end();
  }
}
