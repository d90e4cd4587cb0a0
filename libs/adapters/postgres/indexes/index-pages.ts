import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import type { Actor } from '@atoll/core/clocks/dot.js';
import type { SessionCursors } from '@atoll/core/sessions/session-token.js';
import type { EntityIndexes, IndexQuery } from '@atoll/engine/ports/entity-indexes.js';
import type { Connections } from '../connections.js';
import { listedColumns, readListed } from '../entity-reads.js';
import type { Statement } from '../protocol/binary-query.js';
import { hashOf } from './index-sql.js';
import { progressColumns, readProgress } from './index-upkeep.js';

/**
 * The keys that match: from `low` on, and below `high`. No row unless the index is ready.
 *
 * The first byte of a sort key is its JSON type, which limits a range with one bound. A key with a further byte 0 is the next one.
 */
const bounds = `
  select
    prefix || coalesce(gt || decode('00', 'hex'), gte, substr(coalesce(lt, lte), 1, 1), '') as low,
    prefix || coalesce(lt, lte || decode('00', 'hex'), substr(coalesce(gt, gte), 1, 1) || decode('ff', 'hex'), decode('ff', 'hex')) as high,
    prefix || $7::bytea as after
  from (
    select atoll.group_key(id, atoll.parse_value($2)) as prefix,
      atoll.sort_key($3) as gt, atoll.sort_key($4) as gte, atoll.sort_key($5) as lt, atoll.sort_key($6) as lte
    from index where built_to is null offset 0
  ) as given`;

/** Where the page starts and ends. Both conditions are ranges of the primary key, so a late page of equal keys costs no more. */
const directions = {
  asc: { isAfterStart: '>', start: 'low', isBeforeEnd: 'key < high' },
  desc: { isAfterStart: '<', start: 'high', isBeforeEnd: 'key >= low' },
};

/**
 * Per actor, the pairs of a shard and the last applied event. If the last stored event is unapplied, that is the one before the
 * unapplied events at the end of the stream.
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

/** The columns before `place`. Only the first row has them; each further row is an entity. */
const summaryColumns = 6;

/**
 * One statement, so everything is of one snapshot. It reads one more entry than the page has, to know whether another page follows.
 *
 * Parameters: 1 hash of the index, 2 `where`, 3 to 6 the bounds, 7 and 8 `after`, 9 `limit`, 10 `bytesMax`, 11 `countMax`.
 */
function pageStatement(order: IndexQuery['order']): Statement {
  const { isAfterStart, start, isBeforeEnd } = directions[order];
  const text = `
    with index as materialized (select * from atoll.entity_index where hash = $1),
    cursors as materialized (select shard, actor, stored, applied from atoll.cursor),
    bounds as materialized (${bounds}),
    entries as materialized (
      select entry.*, row_number() over () as place
      from bounds cross join lateral (
        select key, id from atoll.index_entry
        where (key, id) ${isAfterStart} (
            case when after ${isAfterStart}= ${start} then after else ${start} end,
            case when after ${isAfterStart}= ${start} and after <> high then $8::text else '' end)
          and ${isBeforeEnd}
        order by key ${order}, id ${order} limit $9::int8 + 1
      ) as entry
    )
    select ${progressColumns}, (select count(*) from entries),
      (select count(*) from bounds cross join lateral (
        select from atoll.index_entry where key >= low and key < high limit $11::int8) as counted),
      (${lastApplied}),
      0 as place, null, null, null, null::int2, null::bytea, null::bytea, null::boolean
    from index
    union all
    select null, null, null, null, null, null, place, key, ${listedColumns('exists (select from cursors where applied < stored)')}
    from (
      select place, key, entity.*, sum(octet_length(state)) over (rows unbounded preceding) - octet_length(state) as before
      from entries cross join lateral (
        select * from atoll.entity where type = (select type from index) and id = entries.id offset 0
      ) as entity
      where place <= $9::int8
    ) as entity
    where before = 0 or before < $10::int8
    order by place`;
  return { name: `atoll_index_page_${order}`, text };
}

const pageStatements = { asc: pageStatement('asc'), desc: pageStatement('desc') };

/** See `EntityIndexes.queryIndex`. */
export async function queryIndex(
  connections: Connections,
  query: IndexQuery,
): ReturnType<EntityIndexes['queryIndex']> {
  const {
    index,
    where,
    range = {},
    order,
    after,
    limit,
    bytesMax = Number.MAX_SAFE_INTEGER,
    countMax,
  } = query;
  const json = (value: Json | undefined): string | null =>
    value === undefined ? null : canonicalText(value);
  const [summary, ...found] = await connections.run(pageStatements[order], [
    hashOf(index),
    Buffer.from(canonicalText(where)),
    ...[range.gt, range.gte, range.lt, range.lte].map(json),
    after && Buffer.from(after.sortKey),
    after?.id,
    limit,
    bytesMax,
    countMax ?? 0,
  ]);
  const progress = readProgress(summary);
  if (!summary || !progress.isReady) return { kind: 'not-ready', progress };
  const [, , , entries, count, cursors] = summary;
  const listed = found.map((row) => {
    const [, key, ...columns] = row.slice(summaryColumns);
    return { sortKey: (key as Buffer).subarray(groupKeyBytes), row: readListed(columns) };
  });
  const last = listed.at(-1);
  return {
    kind: 'page',
    rows: listed.map(({ row }) => row),
    next:
      last && Number(entries) > listed.length ? { sortKey: last.sortKey, id: last.row.entity.id } : undefined,
    count: countMax === undefined ? undefined : Number(count),
    lastApplied: readLastApplied(cursors as SeqsByActor | null),
  };
}

type SeqsByActor = Readonly<Record<Actor, readonly (readonly [shard: number, seq: number])[]>>;

function readLastApplied(byActor: SeqsByActor | null): SessionCursors {
  const byShard = new Map<number, Map<Actor, number>>();
  for (const [actor, seqs] of Object.entries(byActor ?? {}))
    for (const [shard, seq] of seqs)
      if (seq > 0) byShard.set(shard, (byShard.get(shard) ?? new Map<Actor, number>()).set(actor, seq));
  return byShard;
}
