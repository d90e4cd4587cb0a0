import { randomBytes } from 'node:crypto';
import pg from 'pg';
import { superuserUrl } from '@atoll/devstack/servers/postgres.js';
import { OwnDatabase } from './own-database.js';
import { sharedStack } from './shared-stack.js';

/** A role that may log in, and has no other privileges. */
export interface TestRole {
  readonly name: string;
  /** URL of the database for this role. */
  readonly url: string;
}

/** A new, empty database on the first server of the shared development stack, with open connections. */
export class ScratchDatabase {
  readonly url: string;
  /** Connection of the owner of the database, who is no superuser. */
  readonly sql: pg.Client;
  readonly superuser: pg.Client;
  private readonly roles: string[] = [];

  private constructor(private readonly database: OwnDatabase) {
    this.url = database.url;
    this.sql = new pg.Client({ connectionString: database.url });
    this.superuser = new pg.Client({ connectionString: superuserUrl(database.url) });
  }

  static async create(): Promise<ScratchDatabase> {
    const stack = sharedStack();
    const created = new ScratchDatabase(await OwnDatabase.create(stack, stack.regions[0]?.region ?? ''));
    await created.superuser.connect();
    // No process of a region runs with this database, so its SQL views would reject readers.
    await created.superuser.query(
      `alter database ${created.superuser.database} set atoll.max_staleness = 'any'`,
    );
    await created.sql.connect();
    return created;
  }

  get name(): string {
    return new URL(this.url).pathname.slice(1);
  }

  /** Gives new connections settings with which Atoll would fail or lose data, unless it overrides them. */
  async setUnusualDefaults(): Promise<void> {
    const defaults = [
      `default_transaction_isolation = serializable`,
      `synchronous_commit = off`,
      `search_path = trap, pg_catalog`,
      `datestyle = 'SQL, DMY'`,
      `timezone = 'Asia/Kolkata'`,
      `bytea_output = escape`,
      `extra_float_digits = -15`,
      `standard_conforming_strings = off`,
      `quote_all_identifiers = on`,
      `lock_timeout = 1`,
      `idle_in_transaction_session_timeout = 1`,
      `enable_nestloop = off`,
    ];
    await this.sql.query(`
      create schema trap;
      create function trap.clock_timestamp() returns timestamptz language plpgsql as $$ begin raise 'trapped'; end $$;
      ${defaults.map((one) => `alter database ${this.name} set ${one}`).join(';')}`);
  }

  async createRole(): Promise<TestRole> {
    const name = `role_${randomBytes(6).toString('hex')}`;
    await this.superuser.query(`create role ${name} login password '${name}'`);
    this.roles.push(name);
    const url = new URL(this.url);
    url.username = name;
    url.password = name;
    return { name, url: url.href };
  }

  async drop(): Promise<void> {
    for (const role of this.roles)
      await this.superuser.query(`drop owned by ${role} cascade; drop role ${role}`);
    await Promise.all([this.sql.end(), this.superuser.end()]);
    await this.database.drop();
  }
}
