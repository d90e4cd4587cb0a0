import type { Actor } from '@atoll/core/clocks/dot.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { indexIdentity, type IndexDefinition } from '@atoll/core/entity/index-definition.js';
import type { SessionCursors } from '@atoll/core/sessions/session-token.js';
import {
  keyGroupsOf,
  type IndexProgress,
  type IndexQuery,
  type IndexStore,
  type IndexTotal,
} from '@atoll/engine/ports/stores/index-store.js';
import { stateBytes } from '../entity-columns.js';
import { changeIndexes } from '../indexes/change-indexes.js';
import { isWithinFinerDigits, rangeParameter } from '../indexes/finer-digits-sql.js';
import { buildStepSql, hashOf } from '../indexes/index-sql.js';
import { beginRecount, copyHashOf, finishRecount, requestRecount } from '../indexes/recounts.js';
import { groupKeyBytes, totalOfEachGroup, type StoredTotal } from '../indexes/totals-sql.js';
import type { Statement, Row } from '../protocol/binary-query.js';
import { listedBinaryColumns, listedColumns, readListed } from './postgres-entity-store.js';
import type { StoreContext } from './store-context.js';

/**
 * The life of an index, by its row in `entity_index`:
 *
 *     declare          last step            not declared for long             last entry deleted
 *     ───────► building ────────► ready ─────────────────────────► removed ──────────────────────► (no row)
 *             built_to set    built_to null   (also while building)  hash null
 *
 * The trigger of a type maintains the indexes that are building or ready.
 */

/** Locks the rows in one order, so that two processes cannot deadlock. */
const renewDeclaredIndexes: Statement = {
  name: 'atoll_renew_indexes',
  text: `
    update atoll.entity_index set declared_at = clock_timestamp()
    where id = any (array(select id from atoll.entity_index where hash = any ($1::text[]) order by id for update))
    returning hash`,
};

/** The columns of `entity_index` that `readProgress` reads. */
const progressColumns = 'built_to is null, done, total';

/** @param row absent: the index is not stored */
function readProgress([isReady, done, total]: Row = []): IndexProgress {
  return { isReady: isReady === true, done: Number(done ?? 0), total: Number(total ?? 0) };
}

const selectProgress: Statement = {
  name: 'atoll_index_progress',
  text: `select ${progressColumns}, recount from atoll.entity_index where hash = $1`,
};

const isUnused = `hash is not null and declared_at <= clock_timestamp() - $1::float8 * interval '1 ms'`;

const selectUnused: Statement = {
  name: 'atoll_unused_indexes',
  text: `select from atoll.entity_index where ${isUnused} limit 1`,
};

/** Deleting them takes about as long as a step of a build. */
const deletedEntriesMax = 5_000;

/**
 * Deletes the next entries of a removed index with their totals, or its row if it has none. Returns a row if
 * it has found such an index.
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
    ), totals as (
      delete from atoll.index_total
      where key >= (select substr(after_key, 1, ${groupKeyBytes}) from removed)
        and key <= coalesce((select key from entries order by key desc limit 1), (select int4send(id + 1) from removed))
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
  select place, prefix,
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
  readonly withTotals: boolean;
}

/** `progressColumns`, and then what a page has besides its rows. */
type Summary = readonly [
  isReady: boolean,
  done: number,
  total: number | null,
  lastApplied: SeqsByActor | null,
  totals: readonly StoredTotal[] | 'doubtful' | null,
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
function pageSql({ order, hasIn, isCounted, isFine, withTotals }: PageShape): string {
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
  const totals = `case when has_doubtful_totals then '"doubtful"' else (${totalOfEachGroup}) end`;
  const isOnPage = `place <= (select ${limit}) and (before = 0 or before < (select $8::text::int8))`;
  return `
    with index as materialized (
      select id, built_to, done, total, has_doubtful_totals from atoll.entity_index where hash = $1::text),
    cursors as materialized (select shard, actor, stored, applied from atoll.cursor),
    bounds as materialized (${bounds})
    select 0, json_build_array(${progressColumns}, (${lastApplied}), ${withTotals ? totals : 'null'} ${isCounted ? counts : ''})::text,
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
  const name = `atoll_index_page_${shape.order}${shape.hasIn ? '_in' : ''}${shape.isCounted ? '_counted' : ''}${shape.isFine ? '_fine' : ''}${shape.withTotals ? '_totals' : ''}`;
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

/** This is the only place that rounds a sum. */
function readTotal([count, sums]: StoredTotal): IndexTotal {
  return { count, sums: sums.map(Number) };
}

export class PostgresIndexStore implements IndexStore {
  constructor(private readonly context: StoreContext) {}

  async declareIndexes(indexes: readonly IndexDefinition[]): Promise<void> {
    const unknown = new Map(indexes.map((index) => [hashOf(index), index]));
    const declared = [...unknown.keys(), ...indexes.filter(({ totals }) => totals).map(copyHashOf)];
    for (const [hash] of await this.context.reads.run(renewDeclaredIndexes, [declared]))
      unknown.delete(hash as string);
    if (unknown.size === 0) return;
    await changeIndexes(this.context.reads, async (client) => {
      const types: string[] = [];
      for (const [hash, index] of unknown) {
        const { rowCount } = await client.query(
          'insert into atoll.entity_index (type, hash, definition, has_totals) values ($1, $2, $3, $4) on conflict do nothing',
          [index.type, hash, indexIdentity(index), index.totals !== undefined],
        );
        if (rowCount === 1) types.push(index.type);
      }
      return types;
    });
  }

  async buildIndex(index: IndexDefinition): Promise<IndexProgress> {
    const { reads } = this.context;
    const row = await this.step(index, hashOf(index));
    const [isBuilt, , , recount] = row;
    if (!isBuilt || recount === null) return readProgress(row);
    if (recount === 'due') await beginRecount(reads, index);
    const copy = readProgress(await this.step(index, copyHashOf(index)));
    if (copy.isReady) await finishRecount(reads, index);
    const [after = []] = await reads.run(selectProgress, [hashOf(index)]);
    return after[3] === null ? readProgress(after) : { ...copy, isReady: false };
  }

  /** @returns the row of `selectProgress` after the step */
  private async step(index: IndexDefinition, hash: string): Promise<Row> {
    await this.context.reads.run({ name: '', text: buildStepSql(index, hash) });
    const [row = []] = await this.context.reads.run(selectProgress, [hash]);
    return row;
  }

  async recountTotals(type: string): Promise<void> {
    await this.context.reads.run(requestRecount, [type]);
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
    const { countMax, countMaxPerKey = countMax, withTotals = false } = query;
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
      pageStatement({ order, hasIn, isCounted, isFine: query.finerDigits !== undefined, withTotals }),
      parameters.map((value) => (to) => to.text(String(value), 'utf8')),
    );
    const [first, ...entries] = (await serverCheck.trusted(read)).toSorted(
      ([a], [b]) => Number(a) - Number(b),
    );
    const summary = first && (parseJson(first[1] as string) as Summary);
    const progress = readProgress(summary);
    if (!summary || !progress.isReady) return { kind: 'not-ready', progress };
    const [, , , cursors, totals, counts, count = counts?.[0]] = summary;
    if (totals === 'doubtful')
      return { kind: 'not-ready', progress: { ...progress, isReady: false, done: 0 } };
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
      totals: withTotals ? (totals ?? []).map(readTotal) : undefined,
      lastApplied: readLastApplied(cursors),
    };
  }
}
