import type { ClientBase } from 'pg';
import type { Actor } from '@atoll/core/clocks/dot.js';
import { withOwnDeclared } from '@atoll/core/entity/catalog.js';
import type { BootstrapProgress } from '@atoll/core/lifecycle/bootstrap-progress.js';
import { LogUnavailable, type RegionIdentity } from '@atoll/engine/ports/event-log.js';
import type { BootstrapStep, BootstrapTarget } from '@atoll/engine/ports/region-database.js';
import { lockCatalog, readCatalog, storeEntry } from '../catalog.js';
import { lockShards, takeOverDatabase } from '../region-identity.js';
import { readServerIdentity } from '../requirements/server-identity.js';
import { copiedTables, compactedEvents, unpackRows, type CopiedTable } from './copied-tables.js';

/**
 * The processes of a region read these small tables also during its bootstrap. So their pages wait in
 * `bootstrap_page` until the end.
 */
const storedLast: ReadonlySet<string> = new Set([
  'actor',
  'catalog',
  'cursor',
  'last_compacted',
  'shard_owner',
]);

/**
 * See `BootstrapTarget`. Rows keep the numbers of actors that the source has, so none of them can be read
 * before `finish`.
 */
export class PostgresBootstrapTarget implements BootstrapTarget {
  constructor(
    private readonly identity: RegionIdentity,
    /** Runs a transaction. */
    private readonly connect: <T>(action: (client: ClientBase) => Promise<T>) => Promise<T>,
  ) {}

  begin(progress: BootstrapProgress): Promise<boolean> {
    return this.connect(async (client) => {
      await client.query('select from atoll.region_identity for update');
      await client.query(lockShards);
      const { rowCount } = await client.query(
        `insert into atoll.bootstrap_progress (progress) select $2::json from atoll.region_identity
         where actor = $1 and not exists (select from atoll.cursor where stored > 0) on conflict do nothing`,
        [this.identity.actor, JSON.stringify(progress)],
      );
      if (rowCount === 0) return false;
      await client.query(`
        update atoll.region_identity set loss = coalesce(loss, 'its database is an unfinished bootstrap');
        update atoll.shard_owner set owner = '', owner_address = '', owner_epoch = owner_epoch + 1, lease_until = 'infinity'`);
      return true;
    });
  }

  read(): ReturnType<BootstrapTarget['read']> {
    return this.connect(async (client) => {
      const { rows } = await client.query<{ steps: number; progress: BootstrapProgress }>(
        'select steps, progress from atoll.bootstrap_progress',
      );
      return rows[0];
    });
  }

  store(steps: number, { progress, discards, events = [], tables }: BootstrapStep): Promise<boolean> {
    return this.connect(async (client) => {
      const { rowCount } = await client.query(
        'update atoll.bootstrap_progress set steps = steps + 1, progress = $2::json where steps = $1',
        [steps, JSON.stringify(progress)],
      );
      if (rowCount === 0) return false;
      if (discards) await discard(client, discards);
      for (const part of events) await storeEvents(client, part);
      if (tables !== undefined) await storeRows(client, steps, tables);
      return true;
    });
  }

  finish(steps: number, replaces: readonly Actor[] | undefined): Promise<boolean> {
    return this.connect(async (client) => {
      await client.query('select from atoll.region_identity for update');
      const { rowCount } = await client.query('delete from atoll.bootstrap_progress where steps = $1', [
        steps,
      ]);
      if (rowCount === 0) return false;
      await client.query(lockShards);
      const own = await readCatalog(client);
      for (const table of (await copiedTables(client)).filter(({ name }) => storedLast.has(name))) {
        await client.query(`delete from ${table.sqlName}`);
        const pages = `atoll.bootstrap_page, unnest(rows::${table.sqlName}[]) as copied where table_name = $1`;
        await client.query(insertFrom(table, pages), [table.name]);
      }
      await client.query(`
        delete from atoll.bootstrap_page;
        select setval(pg_get_serial_sequence('atoll.actor', 'id'), max(id)) from atoll.actor`);
      await takeOverDatabase(client, this.identity, await readServerIdentity(client), replaces);
      await lockCatalog(client);
      const copied = await readCatalog(client);
      for (const [type, entry] of own) await storeEntry(client, withOwnDeclared(copied.get(type), entry));
      return true;
    });
  }
}

function insertFrom({ sqlName, columns }: CopiedTable, from: string): string {
  const cells = columns.map((column) => `copied.${column}`);
  return `insert into ${sqlName} (${columns.join()}) overriding system value select ${cells.join()} from ${from}`;
}

async function discard(client: ClientBase, what: 'tables' | 'all'): Promise<void> {
  const tables = (await copiedTables(client)).filter(({ name }) => !storedLast.has(name));
  // A process that had begun to join may have declared indexes. Their triggers then add entries.
  const ofIndexes = ['atoll.index_entry', 'atoll.index_total'];
  const further = ['atoll.bootstrap_page', ...ofIndexes, ...(what === 'all' ? ['atoll.event'] : [])];
  await client.query(`truncate ${[...tables.map(({ sqlName }) => sqlName), ...further].join()}`);
}

async function storeEvents(
  client: ClientBase,
  part: NonNullable<BootstrapStep['events']>[number],
): Promise<void> {
  const { rows } = await client.query<unknown[]>({
    text: `with stored as (insert into atoll.event select * from unnest($1::atoll.event[]) returning shard, actor, seq)
           select min(shard), min(actor), max(seq) from stored`,
    values: [(await unpackRows(part.rows)).rows],
    rowMode: 'array',
  });
  if (!part.proof) return;
  const prove = 'update atoll.event set proof = $1 where shard = $2 and actor = $3 and seq = $4';
  await client.query(prove, [Buffer.from(part.proof), ...(rows[0] ?? [])]);
}

const deleteGaps = `
  delete from atoll.event where ctid = any (array(
    select found.ctid from (
      select numbers[at] as shard, numbers[at + 1] as actor, numbers[at + 2] as low, numbers[at + 3] as high
      from (select $1::int8[] as numbers) as given, generate_series(1, cardinality(numbers), 4) as at
    ) as gap cross join lateral (
      select ctid from atoll.event
      where shard = gap.shard::int2 and actor = gap.actor::int2 and seq between gap.low and gap.high offset 0
    ) as found))`;

async function storeRows(client: ClientBase, step: number, page: string): Promise<void> {
  const { table: name, rows } = await unpackRows(page);
  if (name === compactedEvents) return void (await client.query(deleteGaps, [rows]));
  const table = (await copiedTables(client)).find((one) => one.name === name);
  if (!table) throw new LogUnavailable(`the source sent the table '${name}', which is not copied`);
  // Entities change totals, and so does the build of an index. Without the lock, the two could deadlock.
  if (name === 'entity') await client.query(lockShards);
  if (storedLast.has(name))
    await client.query('insert into atoll.bootstrap_page (step, table_name, rows) values ($1, $2, $3)', [
      step,
      name,
      rows,
    ]);
  else await client.query(insertFrom(table, `unnest($1::${table.sqlName}[]) as copied`), [rows]);
}
