import type { ClientBase } from 'pg';
import type { Actor } from '@atoll/core/clocks/dot.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { indexIdentity, type IndexDefinition } from '@atoll/core/entity/index-definition.js';
import type { SessionCursors } from '@atoll/core/sessions/session-token.js';
import { LogUnavailable } from '@atoll/engine/ports/event-log.js';
import {
  keyGroupsOf,
  type IndexProgress,
  type IndexQuery,
  type IndexStore,
} from '@atoll/engine/ports/stores/index-store.js';
import { stateBytes } from '../entity-columns.js';
import { sqlStateOf, lockNotAvailable } from '../failures.js';
import { isWithinFinerDigits, rangeParameter } from '../indexes/finer-digits-sql.js';
import { buildStepSql, hashOf, triggerSql } from '../indexes/index-sql.js';
import { lockDatabaseSchema } from '../migrate.js';
import type { Statement, Row } from '../protocol/binary-query.js';
import { listedBinaryColumns, listedColumns, readListed } from './postgres-entity-store.js';
import type { StoreContext } from './store-context.js';
import type { StorePool } from './store-pool.js';

/**
 * The life of an index, by its row in `entity_index`:
 *
 *     declare          last step            not declared for long             last entry deleted
 *     ───────► building ────────► ready ─────────────────────────► removed ──────────────────────► (no row)
 *             built_to set    built_to null   (also while building)  hash null
 *
 * The trigger of a type maintains the indexes that are building or ready.
 */

/** Longest wait for the lock that changes a trigger. Commits queue behind it. */
const lockMillisMax = 100;

/**
 * A vacuum holds the table for minutes. Commits do not queue behind the wait for this weaker lock, and
 * Postgres cancels an autovacuum after a wait of `deadlock_timeout`, by default 1 s.
 */
const waitForVacuum = 'set local lock_timeout = 2000; lock table atoll.entity in share update exclusive mode';

/** Locks the rows in one order, so that two processes cannot deadlock. */
const renewDeclaredIndexes: Statement = {
  name: 'atoll_renew_indexes',
  text: `
    update atoll.entity_index set declared_at = clock_timestamp()
    where id = any (array(select id from atoll.entity_index where hash = any ($1::text[]) order by id for update))
    returning hash`,
};

/**
 * Changes rows of `entity_index` and the triggers in one transaction. So each commit that does not maintain a
 * new index has ended before its build begins. Changes nothing if a lock is not free soon.
 *
 * @param change returns the types whose indexes it has changed
 */
async function changeIndexes(
  pool: StorePool,
  change: (client: ClientBase) => Promise<readonly string[]>,
): Promise<void> {
  try {
    await pool.transaction(async (client) => {
      await client.query(`${waitForVacuum}; set local lock_timeout = ${lockMillisMax}`);
      await lockDatabaseSchema(client);
      const types = new Set(await change(client));
      const { rows } = await client.query<{ id: number; definition: string }>(
        'select id, definition from atoll.entity_index where hash is not null order by id',
      );
      const stored = rows.map(({ id, definition }) => ({
        id,
        definition: parseJson(definition) as IndexDefinition,
      }));
      const triggers = [...types].map((type) =>
        triggerSql(
          type,
          stored.filter(({ definition }) => definition.type === type),
        ),
      );
      // One message: a process that pauses before its commit would block the commits of all others.
      await client.query([...triggers, 'commit'].join(';'));
    });
  } catch (error) {
    if (!(error instanceof LogUnavailable) || sqlStateOf(error.cause) !== lockNotAvailable) throw error;
  }
}

/** The columns of `entity_index` that `readProgress` reads. */
const progressColumns = 'built_to is null, done, total';

/** @param row absent: the index is not stored */
function readProgress([isReady, done, total]: Row = []): IndexProgress {
  return { isReady: isReady === true, done: Number(done ?? 0), total: Number(total ?? 0) };
}

const selectProgress: Statement = {
  name: 'atoll_index_progress',
  text: `select ${progressColumns} from atoll.entity_index where hash = $1`,
};

const isUnused = `hash is not null and declared_at <= clock_timestamp() - $1::float8 * interval '1 ms'`;

const selectUnused: Statement = {
  name: 'atoll_unused_indexes',
  text: `select from atoll.entity_index where ${isUnused} limit 1`,
};

/** Deleting them takes about as long as a step of a build. */
const deletedEntriesMax = 5_000;

/**
 * Deletes the next entries of a removed index, or its row if it has none. Returns a row if it has found such
 * an index.
 *
 * Deleted entries stay in the primary key until a vacuum. Without a stored position, each step would pass all
 * of them.
 */
const deleteEntries: Statement = {
  name: 'atoll_delete_index_entries',
  text: `
    with removed as materialized (
      select id, coalesce(deleted_to_key, int4send(id)) as after_key, coalesce(deleted_to_id, '') as after_id
      from atoll.entity_index where hash is null limit 1 for update skip locked
    ), entries as (
      delete from atoll.index_entry where ctid = any (array(
        select found.ctid from removed cross join lateral (
          select ctid from atoll.index_entry
          where (key, id) > (after_key, after_id) and key < int4send(removed.id + 1)
          order by key, id limit ${deletedEntriesMax}
        ) as found))
      returning key, id
    ), advanced as (
      update atoll.entity_index set deleted_to_key = last.key, deleted_to_id = last.id
      from (select key, id from entries order by key desc, id desc limit 1) as last
      where entity_index.id = (select id from removed)
    ), emptied as (
      delete from atoll.entity_index where id = (select id from removed) and not exists (select from entries)
    )
    select from removed`,
};

/**
 * Selects the range of matching keys for each group of keys of `by`: from `low` on, and below `high`. It
 * gives no row unless the index is ready.
 *
 * The first byte of a sort key is its JSON type, which limits a range with one bound. A key with a further
 * byte 0 is the next one.
 */
const bounds = `
  select place,
    prefix || coalesce(gt || decode('00', 'hex'), gte, substr(coalesce(lt, lte), 1, 1), '') as low,
    prefix || coalesce(lt, lte || decode('00', 'hex'), substr(coalesce(gt, gte), 1, 1) || decode('ff', 'hex'), decode('ff', 'hex')) as high,
    prefix || lte as last,
    case when $6::text <> '' then prefix || decode($5::text, 'hex') end as after
  from (
    select place, atoll.group_key(id, by_keys) as prefix,
      ${['gt', 'gte', 'lt', 'lte'].map((side) => `atoll.sort_key($4::text::jsonb -> '${side}') as ${side}`).join()}
    from index, jsonb_array_elements($3::text::jsonb) with ordinality as groups (by_keys, place)
    where built_to is null offset 0
  ) as given`;

/**
 * The conditions for the start and the end of a page. Both are ranges of the primary key, so a late page of
 * equal keys costs no more.
 */
const directions = {
  asc: { isAfterStart: '>', start: 'low', isBeforeEnd: 'key < high' },
  desc: { isAfterStart: '<', start: 'high', isBeforeEnd: 'key >= low' },
};

/**
 * Selects, for each actor, the pairs of a shard and the last applied event. If the last stored event is
 * unapplied, that is the one before the unapplied events at the end of the stream.
 */
const lastApplied = `
  select json_object_agg((select name from atoll.actor where id = actor), seqs) from (
    select actor, json_agg(array[shard, case when applied < stored and ${isUnapplied('cursor.stored')} then (
      select last.seq - 1 from atoll.unapplied_event as last
      where last.shard = cursor.shard and last.actor = cursor.actor and not ${isUnapplied('last.seq - 1')}
      order by last.seq desc limit 1
    ) else stored end]) as seqs
    from cursors as cursor group by actor
  ) as streams`;

function isUnapplied(seq: string): string {
  return `exists (
    select from atoll.unapplied_event as one where (one.shard, one.actor, one.seq) = (cursor.shard, cursor.actor, ${seq}) offset 0)`;
}

/** Bytes of a key before its sort key: see `group_key` in `database-schema.ts`. */
const groupKeyBytes = 20;

const countPerGroup = (matchingIds: string): string => `
  select json_agg((select count(*) from (${matchingIds} limit $9::text::int8) as counted) order by place) from bounds`;

/**
 * A recursive union removes duplicates while it returns rows, so it ends at the limit. `distinct` would read
 * all entries first.
 */
const countOfAllGroups = (matchingIds: string): string => `
  with recursive found as (
    select id from bounds cross join lateral (${matchingIds} offset 0) as entry union select id from found where false
  )
  select count(*) from (select from found limit $10::text::int8) as counted`;

/**
 * Postgres sets up each part of a plan for each execution, so a statement has only the parts that its queries
 * need.
 */
interface PageShape extends Pick<IndexQuery, 'order'> {
  readonly hasIn: boolean;
  readonly isCounted: boolean;
  /** A bound has finer digits than the keys. */
  readonly isFine: boolean;
}

/** `progressColumns`, and then what a page has besides its rows. */
type Summary = readonly [
  isReady: boolean,
  done: number,
  total: number | null,
  lastApplied: SeqsByActor | null,
  countPerGroup?: readonly number[] | null,
  countOfAllGroups?: number,
];

/**
 * One statement, so everything is of one snapshot. The row at place 0 has the `Summary`, and each further row
 * is an entry. Entries behind the page have no state: they show that another page follows.
 *
 * Parameters, all as text: 1 hash of the index, 2 type, 3 groups of keys, 4 `rangeParameter`, 5 and 6
 * `after`, 7 `limit`, 8 `bytesMax`, 9 and 10 the limits of the counts.
 */
function pageSql({ order, hasIn, isCounted, isFine }: PageShape): string {
  const isExact = isFine ? `and ${isWithinFinerDigits}` : '';
  const matchingIds = `select id from atoll.index_entry where key >= low and key < high ${isExact}`;
  const { isAfterStart, start, isBeforeEnd } = directions[order];
  const limit = '$7::text::int8';
  const entriesOfGroups = `
    substr(key, ${groupKeyBytes + 1}) as sort_key, id
    from bounds cross join lateral (
      select key, id from atoll.index_entry
      where (key, id) ${isAfterStart} (
          case when after ${isAfterStart}= ${start} then after else ${start} end,
          case when after ${isAfterStart}= ${start} and after <> high then $6::text else '' end)
        and ${isBeforeEnd} ${isExact}
      order by key ${order}, id ${order} limit ${limit} + 1
    ) as entry`;
  const entries = hasIn
    ? `select distinct ${entriesOfGroups} order by sort_key ${order}, id ${order} limit ${limit} + 1`
    : `select ${entriesOfGroups} offset 0`;
  const counts = `, (${countPerGroup(matchingIds)})${hasIn ? `, (${countOfAllGroups(matchingIds)})` : ''}`;
  const isOnPage = `place <= (select ${limit}) and (before = 0 or before < (select $8::text::int8))`;
  return `
    with index as materialized (select id, built_to, done, total from atoll.entity_index where hash = $1::text),
    cursors as materialized (select shard, actor, stored, applied from atoll.cursor),
    bounds as materialized (${bounds})
    select 0, json_build_array(${progressColumns}, (${lastApplied}) ${isCounted ? counts : ''})::text,
      null, null::int2, null::bytea, null::bytea, null::boolean, null::boolean
    from index
    union all
    select place, encode(sort_key, 'hex'), ${listedColumns('exists (select from cursors where applied < stored)', isOnPage)}
    from (
      select sort_key, entity.*, row_number() over page as place, sum(${stateBytes}) over page - ${stateBytes} as before
      from (${entries}) as entries left join lateral (
        select type, id, shard, state, whole_state, value, whole_value, needs_decision
        from atoll.entity where type = $2::text and id = entries.id offset 0
      ) as entity on true
      window page as (rows unbounded preceding)
    ) as entity`;
}

const pageStatements = new Map<string, Statement>();

function pageStatement(shape: PageShape): Statement {
  const name = `atoll_index_page_${shape.order}${shape.hasIn ? '_in' : ''}${shape.isCounted ? '_counted' : ''}${shape.isFine ? '_fine' : ''}`;
  return getOrPut(pageStatements, name, () => ({
    name,
    text: pageSql(shape),
    binaryColumns: [false, false, ...listedBinaryColumns],
  }));
}

type SeqsByActor = Readonly<Record<Actor, readonly (readonly [shard: number, seq: number])[]>>;

function readLastApplied(byActor: SeqsByActor | null): SessionCursors {
  const byShard = new Map<number, Map<Actor, number>>();
  for (const [actor, seqs] of Object.entries(byActor ?? {}))
    for (const [shard, seq] of seqs)
      if (seq > 0) byShard.set(shard, (byShard.get(shard) ?? new Map<Actor, number>()).set(actor, seq));
  return byShard;
}

export class PostgresIndexStore implements IndexStore {
  constructor(private readonly context: StoreContext) {}

  async declareIndexes(indexes: readonly IndexDefinition[]): Promise<void> {
    const unknown = new Map(indexes.map((index) => [hashOf(index), index]));
    for (const [hash] of await this.context.reads.run(renewDeclaredIndexes, [[...unknown.keys()]]))
      unknown.delete(hash as string);
    if (unknown.size === 0) return;
    await changeIndexes(this.context.reads, async (client) => {
      const types: string[] = [];
      for (const [hash, index] of unknown) {
        const { rowCount } = await client.query(
          'insert into atoll.entity_index (type, hash, definition) values ($1, $2, $3) on conflict do nothing',
          [index.type, hash, indexIdentity(index)],
        );
        if (rowCount === 1) types.push(index.type);
      }
      return types;
    });
  }

  async buildIndex(index: IndexDefinition): Promise<IndexProgress> {
    await this.context.reads.run({ name: '', text: buildStepSql(index) });
    const [row] = await this.context.reads.run(selectProgress, [hashOf(index)]);
    return readProgress(row);
  }

  async removeUnusedIndexes(unusedMillis: number): Promise<boolean> {
    if ((await this.context.reads.run(selectUnused, [unusedMillis])).length > 0)
      await changeIndexes(this.context.reads, async (client) => {
        const { rows } = await client.query<{ type: string }>(
          `update atoll.entity_index set hash = null where ${isUnused} returning type`,
          [unusedMillis],
        );
        return rows.map(({ type }) => type);
      });
    return (await this.context.reads.run(deleteEntries)).length > 0;
  }

  async queryIndex(query: IndexQuery): ReturnType<IndexStore['queryIndex']> {
    const { index, order, after, limit, bytesMax = Number.MAX_SAFE_INTEGER } = query;
    const { countMax, countMaxPerKey = countMax } = query;
    const [hasIn, isCounted] = [query.in !== undefined, countMax !== undefined];
    const countLimits = hasIn ? [countMaxPerKey, countMax] : [countMax];
    const parameters = [
      hashOf(index),
      index.type,
      canonicalText(keyGroupsOf(query)),
      JSON.stringify(rangeParameter(query)),
      after ? Buffer.from(after.sortKey).toString('hex') : '',
      after?.id ?? '',
      limit,
      bytesMax,
      ...(isCounted ? countLimits : []),
    ];
    const { reads, serverCheck } = this.context;
    const read = reads.runBinary(
      pageStatement({ order, hasIn, isCounted, isFine: query.finerDigits !== undefined }),
      parameters.map((value) => (to) => to.text(String(value), 'utf8')),
    );
    const [first, ...entries] = (await serverCheck.trusted(read)).toSorted(
      ([a], [b]) => Number(a) - Number(b),
    );
    const summary = first && (parseJson(first[1] as string) as Summary);
    const progress = readProgress(summary);
    if (!summary || !progress.isReady) return { kind: 'not-ready', progress };
    const [, , , cursors, counts, count = counts?.[0]] = summary;
    const listed = entries.filter(([, , , , state]) => state !== null);
    const positions = listed.map(([, key, id]) => ({
      sortKey: Buffer.from(key as string, 'hex'),
      id: id as string,
    }));
    const [place] = listed.at(-1) ?? [entries.length];
    const isLast = Number(place) === entries.length;
    return {
      kind: 'page',
      rows: listed.map((row) => readListed(index.type, row.slice(2))),
      positions,
      next: isLast ? undefined : positions.at(-1),
      count,
      counts: hasIn && isCounted ? (counts ?? []) : undefined,
      lastApplied: readLastApplied(cursors),
    };
  }
}
