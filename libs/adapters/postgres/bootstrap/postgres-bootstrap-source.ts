import { setTimeout as pause } from 'node:timers/promises';
import type { ClientBase } from 'pg';
import { list, pair, text } from '@atoll/core/encoding/codec.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import type { Snapshot, StreamHead } from '@atoll/core/lifecycle/bootstrap-progress.js';
import { LogUnavailable, type RegionIdentity } from '@atoll/engine/ports/event-log.js';
import type {
  CopiedRange,
  BootstrapReader,
  BootstrapSource,
  EventRows,
  TableRows,
} from '@atoll/engine/ports/region-database.js';
import type { Connections } from '../connections.js';
import { sqlStateOf, unavailable } from '../failures.js';
import { bootstrapApplication } from '../requirements/open-snapshots.js';
import { migrations } from '../migrations.js';
import { copiedTables, compactedEvents, packRows, schemaHash, type CopiedTable } from './copied-tables.js';

/** A snapshot that is not read ends after this time, because it keeps the vacuum from removing old rows. */
const unreadMax = `interval '60 seconds'`;
const holdRoundMillis = 1_000;

/** SQLSTATEs with which the versions of Postgres reject the import of a snapshot that has ended. */
const snapshotEnded: ReadonlySet<string | undefined> = new Set(['22023', '42704', '55000']);

/**
 * Postgres uses the name of a snapshot again after a restart, so an id also has the transactions that it
 * sees.
 */
const snapshotId = (name: string): string =>
  `concat_ws(' ', ${name}, '${schemaHash}', md5(pg_current_snapshot()::text))`;

/**
 * One process exports a snapshot, and keeps its transaction open. Each page imports it in a short
 * transaction, in any process and any session of a pooler. The row in `bootstrap_snapshot` tells the first
 * process that the snapshot is still read.
 */
export class PostgresBootstrapSource implements BootstrapSource {
  readonly format: string;
  private readonly closed = new AbortController();
  /**
   * The latest snapshot of each region. It begins when the one before has ended, so a region takes one
   * connection.
   */
  private readonly held = new Map<
    string,
    { readonly replaced: AbortController; readonly ended: Promise<void> }
  >();

  constructor(
    private readonly identity: RegionIdentity,
    private readonly connections: Connections,
    /** Opens a pool of one connection. */
    private readonly connect: () => Connections,
  ) {
    this.format = `${schemaHash} ${identity.shards}`;
  }

  /** Ends the snapshots of this process. */
  async close(): Promise<void> {
    this.closed.abort();
    await Promise.all([...this.held.values()].map(({ ended }) => ended));
  }

  openSnapshot(region: string): Promise<Snapshot> {
    const earlier = this.held.get(region);
    earlier?.replaced.abort();
    const replaced = new AbortController();
    const signal = AbortSignal.any([replaced.signal, this.closed.signal]);
    return new Promise((resolve, reject) => {
      const open = async (): Promise<void> => {
        await earlier?.ended;
        if (signal.aborted) throw new LogUnavailable('the snapshot ended before it was opened');
        const own = this.connect();
        await own
          .transaction((client) => this.hold(client, region, signal, resolve), 'repeatable read read only')
          .finally(() => own.close());
      };
      // After the snapshot was returned, its next read finds that it has ended.
      this.held.set(region, {
        replaced,
        ended: open().catch((error: unknown) => reject(unavailable(error))),
      });
    });
  }

  private async hold(
    client: ClientBase,
    region: string,
    signal: AbortSignal,
    onOpen: (opened: Snapshot) => void,
  ): Promise<void> {
    await client.query(`select set_config('application_name', $1, true)`, [bootstrapApplication + region]);
    const names = (await copiedTables(client)).map(({ sqlName }) => sqlName);
    const { rows } = await client.query<Snapshot>(
      `select ${snapshotId('pg_export_snapshot()')} as id,
         (select ceil(sum(greatest(reltuples, pg_stat_get_live_tuples(oid)))) from pg_class
          where oid = any ($1::regclass[]))::float8 as rows`,
      [names],
    );
    const [snapshot = { id: '', rows: 0 }] = rows;
    await this.change(
      `insert into atoll.bootstrap_snapshot (region, id) values ($1, $2)
       on conflict (region) do update set id = excluded.id, read_at = excluded.read_at`,
      [region, snapshot.id],
    );
    onOpen(snapshot);
    const isRead = `select from atoll.bootstrap_snapshot where id = $1 and read_at > clock_timestamp() - ${unreadMax}`;
    // A busy pool is no reason to give the snapshot up.
    while (await this.change(isRead, [snapshot.id]).catch(() => true)) {
      // Postgres ends a transaction that is idle for long.
      await client.query('select');
      await pause(holdRoundMillis, undefined, { signal });
    }
  }

  async closeSnapshot(region: string): Promise<void> {
    await this.change('delete from atoll.bootstrap_snapshot where region = $1', [region]);
  }

  async read<T>(
    id: string | undefined,
    work: (reader: BootstrapReader) => Promise<T>,
  ): Promise<T | undefined> {
    const keep = 'update atoll.bootstrap_snapshot set read_at = clock_timestamp() where id = $1';
    if (id !== undefined && !(await this.change(keep, [id]))) return undefined;
    const name = id?.split(' ')[0];
    let hasBegun = false;
    let working: Promise<T> | undefined;
    const read = async (client: ClientBase): Promise<T | undefined> => {
      hasBegun = true;
      const { rows } = await client.query<{ id: string; steps: number }>(
        `select ${snapshotId('$2::text')} as id, (select max(number) from atoll.migration) as steps
         from atoll.region_identity
         where actor = $1 and loss is null and server_started_at = pg_postmaster_start_time()`,
        [this.identity.actor, name],
      );
      if (rows.length === 0) throw new LogUnavailable('it is not certain that its database has all commits');
      // Its tables are not those that `format` stands for.
      if (rows[0]?.steps !== migrations.length)
        throw new LogUnavailable(
          'a later version of Atoll has migrated its database: both regions need that version',
        );
      if (id !== undefined && rows[0]?.id !== id) return undefined;
      return (working = work(readerOf(client)));
    };
    try {
      const mode = name === undefined ? 'repeatable read read only' : { snapshot: name };
      return await this.connections.transaction(read, mode);
    } catch (error) {
      if (!hasBegun && snapshotEnded.has(sqlStateOf(error))) return undefined;
      // An error of `work` stays what it is.
      await working;
      throw unavailable(error);
    }
  }

  /** @returns whether the statement has met a row */
  private change(sql: string, values: unknown[]): Promise<boolean> {
    const result = this.connections.transaction((client) => client.query(sql, values));
    return result.then(({ rowCount }) => rowCount !== 0, fail);
  }
}

function fail(error: unknown): never {
  throw unavailable(error);
}

function readerOf(client: ClientBase): BootstrapReader {
  return {
    heads: () => readHeads(client).catch(fail),
    events: (range) => readEvents(client, range).catch(fail),
    tables: (after, bytesMax) => readTables(client, after, bytesMax).catch(fail),
  };
}

async function readHeads(client: ClientBase): Promise<readonly StreamHead[]> {
  const { rows } = await client.query<StreamHead>(
    `select shard, actor.name as actor, stored::float8 as seq, encode(hash, 'hex') as hash
     from atoll.cursor join atoll.actor on actor.id = cursor.actor where stored > 0 order by shard, actor.name`,
  );
  return rows;
}

async function readEvents(
  client: ClientBase,
  { shard, actor, from, upTo, limit, bytesMax }: CopiedRange,
): Promise<EventRows> {
  const inStream = 'shard = $1::int2 and actor = (select id from atoll.actor where name = $2)';
  const { rows } = await client.query<
    Pick<EventRows, 'count' | 'bytes'> & Record<'rows' | 'hash' | 'previous', string | null> & { seq: number }
  >(
    `select array_agg(event order by seq)::text as rows, count(*)::float8 as count, max(seq)::float8 as seq,
       coalesce(sum(octet_length(body)), 0)::float8 as bytes, encode((array_agg(hash order by seq desc))[1], 'hex') as hash,
       (select encode(hash, 'hex') from atoll.event where ${inStream} and seq = $3::int8 - 1) as previous
     from atoll.event where ${inStream} and seq >= $3::int8 and seq <= coalesce((
       select seq from (
         select seq, count(*) over run as events, sum(octet_length(body)) over run as bytes
         from atoll.event where ${inStream} and seq between $3::int8 and $4::int8
         window run as (order by seq rows unbounded preceding)
       ) as running where events >= $5::int8 or bytes >= $6::int8 limit 1), $4::int8)`,
    [shard, actor, from, upTo, limit, Math.ceil(bytesMax)],
  );
  const [found] = rows;
  return {
    rows: await packRows('event', found?.rows ?? '{}'),
    count: found?.count ?? 0,
    bytes: found?.bytes ?? 0,
    previousHash: found?.previous ?? undefined,
    ...(found?.hash && { last: { seq: found.seq, hash: found.hash } }),
  };
}

/**
 * A table, and the key after which its next page begins; empty at its start. Another region sends it back.
 */
const position = pair(text(100), list(text(100_000), 10));

/** `last` is absent at the end of the table. */
interface Page {
  readonly rows: string;
  readonly count: number;
  readonly last: readonly string[] | undefined;
}

async function readTables(
  client: ClientBase,
  after: string | undefined,
  bytesMax: number,
): Promise<TableRows> {
  const tables = await copiedTables(client);
  const names = [...tables.map(({ name }) => name), compactedEvents];
  const [name, key] = after === undefined ? [names[0] ?? '', []] : position.decode(parseJson(after) as Json);
  const at = names.indexOf(name);
  if (at < 0) throw new LogUnavailable(`the table '${name}' is not copied`);
  const table = tables[at];
  const { rows, count, last } = table
    ? await readRows(client, table, key, bytesMax)
    : await readGaps(client, key, bytesMax);
  const nextName = last ? name : names[at + 1];
  const next = nextName === undefined ? undefined : JSON.stringify([nextName, last ?? []]);
  return { rows: await packRows(name, rows), count, next };
}

/** Finds the end of the page first, so that no large value beyond it is read. */
async function readRows(
  client: ClientBase,
  { sqlName, keys, size }: CopiedTable,
  after: readonly string[],
  bytesMax: number,
): Promise<Page> {
  const compare = (operator: string, values: readonly string[], first: number): string =>
    values.length === 0
      ? 'true'
      : `(${keys.join()}) ${operator} (${values.map((_, at) => `$${first + at}`).join()})`;
  const end = await client.query<{ key: string[] }>(
    `select array[${keys.map((key) => `${key}::text`).join()}] as key from (
       select ${keys.join()}, sum(${size}) over (order by ${keys.join()} rows unbounded preceding) as page_bytes
       from ${sqlName} where ${compare('>', after, 2)}
     ) as running where page_bytes >= $1::int8 limit 1`,
    [bytesMax, ...after],
  );
  const last = end.rows[0]?.key;
  const { rows } = await client.query<{ rows: string | null; count: number }>(
    `select array_agg(copied_row)::text as rows, count(*)::float8 as count from ${sqlName} as copied_row
     where ${compare('>', after, 1)} and ${compare('<=', last ?? [], after.length + 1)}`,
    [...after, ...(last ?? [])],
  );
  return { rows: rows[0]?.rows ?? '{}', count: rows[0]?.count ?? 0, last };
}

/** The size that one remaining event adds to a page of compacted events. */
const keyBytes = 32;

/**
 * The ranges of compacted events, as shard, actor, first and last number. The target may have such events
 * from before the snapshot. It would keep erased values with them, and would take a discarded event for one
 * that counts.
 */
async function readGaps(client: ClientBase, after: readonly string[], bytesMax: number): Promise<Page> {
  const [shardAfter = 0, actorAfter = 0, seqAfter = 0] = after.map(Number);
  const streams = await client.query<{ shard: number; actor: number; seq: number }>(
    `select shard, actor, max(seq)::float8 as seq from atoll.last_compacted
     where (shard, actor) >= ($1::int2, $2::int2) group by shard, actor order by shard, actor`,
    [shardAfter, actorAfter],
  );
  const gaps: number[] = [];
  const page = (last?: readonly number[]): Page => ({
    rows: `{${gaps.join()}}`,
    count: 0,
    last: last?.map(String),
  });
  let room = Math.ceil(bytesMax / keyBytes);
  for (const { shard, actor, seq: end } of streams.rows) {
    let passed = shard === shardAfter && actor === actorAfter ? seqAfter : 0;
    const { rows } = await client.query<[string]>({
      text: `select seq from atoll.event where shard = $1::int2 and actor = $2::int2 and seq > $3::int8 and seq <= $4::int8
             order by seq limit $5::int8`,
      values: [shard, actor, passed, end, room],
      rowMode: 'array',
    });
    for (const seq of rows.map(([one]) => Number(one))) {
      if (seq > passed + 1) gaps.push(shard, actor, passed + 1, seq - 1);
      passed = seq;
    }
    room -= rows.length;
    if (room === 0) return page([shard, actor, passed]);
    if (end > passed) gaps.push(shard, actor, passed + 1, end);
  }
  return page();
}
