import { seqOf } from '@atoll/core/clocks/version-vector.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { EventRange } from '@atoll/engine/ports/event-log.js';
import type { EventRow, EventsOfEntity, PageSize } from '@atoll/engine/ports/verification.js';
import { readDot } from '../actors.js';
import type { Connections } from '../connections.js';
import { isNotDiscarded, isNotUndecided, parametersOfRange, rangeStatement } from '../event-reads.js';
import { writeInt8Array, writeTextArray } from '../protocol/binary-array.js';
import type { ParameterWriter, Row, Statement } from '../protocol/binary-query.js';

/** The first ids of both tables, so that neither is read further than a page. */
const readEntityRows: Statement = {
  name: 'atoll_entity_rows',
  text: `
    select id, shard, state, value
    from (
      select page.*, sum(octet_length(state)) over (order by id rows unbounded preceding) - octet_length(state) as before
      from (
        select wanted.id, coalesce(entity.shard, 0) as shard, coalesce(entity.state, ''::bytea) as state, entity.value
        from (
          (select id from atoll.entity where type = $1::text and id >= $2::text order by id limit $3::int8)
          union
          (select entity_id from atoll.base_snapshot where entity_type = $1::text and entity_id >= $2::text order by entity_id limit $3::int8)
          order by id limit $3::int8
        ) as wanted
        left join lateral (select shard, state, value from atoll.entity where type = $1::text and id = wanted.id offset 0) as entity on true
      ) as page
    ) as entity
    where before = 0 or before < $4::int8
    order by id`,
  binaryColumns: [false, false, true, true],
};

export async function entityRows(
  connections: Connections,
  type: string,
  from: string,
  { limit, bytesMax }: PageSize,
): Promise<readonly EntityRow[]> {
  const rows = await connections.runBinary(readEntityRows, [
    (to) => to.text(type, 'utf8'),
    (to) => to.text(from, 'utf8'),
    (to) => to.int64(limit),
    (to) => to.int64(bytesMax),
  ]);
  return rows.map(([id, shard, state, value]) => ({
    entity: { type, id: id as string },
    shard: Number(shard),
    state: state as string,
    value: value as string | null,
  }));
}

const findRows: Statement = {
  name: 'atoll_has_rows',
  text: `
    select wanted.at from unnest($1::text[], $2::text[]) with ordinality as wanted (type, id, at)
    where exists (select from atoll.entity where type = wanted.type and id = wanted.id offset 0)`,
  binaryColumns: [false],
};

export async function hasRows(
  connections: Connections,
  entities: readonly EntityRef[],
): Promise<readonly boolean[]> {
  const rows = await connections.runBinary(findRows, parametersOfEntities(entities));
  const found = new Set(rows.map(([at]) => Number(at) - 1));
  return entities.map((_entity, at) => found.has(at));
}

function parametersOfEntities(entities: readonly EntityRef[]): readonly ParameterWriter[] {
  return [
    (to) =>
      writeTextArray(
        to,
        entities.map(({ type }) => type),
      ),
    (to) =>
      writeTextArray(
        to,
        entities.map(({ id }) => id),
      ),
  ];
}

/** Bytes that are not UTF-8 arrive changed, and so do not have their hash either. */
const eventRowColumns = `event.seq, event.entity_type, event.entity_id, event.bytes, encode(event.hash, 'hex')`;
const eventRowBinaryColumns = [false, false, false, true, false];

function readEventRow(actor: unknown, [seq, type, id, text, hash]: Row): EventRow {
  const entity = { type: type as string, id: id as string };
  return { dot: readDot(actor, seq), entity, bytes: Buffer.from(text as string), hash: hash as string };
}

const readEventRows = rangeStatement('atoll_event_rows', eventRowColumns, eventRowBinaryColumns);

export async function eventRows(connections: Connections, range: EventRange): Promise<readonly EventRow[]> {
  const rows = await connections.runBinary(readEventRows, parametersOfRange(range));
  return rows.map((row) => readEventRow(range.actor, row));
}

/**
 * One range of the index for each entity and actor, as in `atoll_entity_events`. The outer limit ends the loops, because nothing is
 * sorted before it. `$4` has the actors that any vector names, and `$5` the sequence numbers of each entity for these.
 */
const readEntityEventRows: Statement = {
  name: 'atoll_entity_event_rows',
  text: `
    select ${eventRowColumns}, event.name
    from (
      select page.*, sum(octet_length(bytes)) over (rows unbounded preceding) - octet_length(bytes) as before
      from (
        select event.*, actor.name
        from unnest($1::text[], $2::text[], $3::int8[]) with ordinality as wanted (type, id, shard, at)
        cross join atoll.actor
        cross join lateral (
          select event.seq, event.entity_type, event.entity_id, event.bytes, event.hash from atoll.event
          where hashtextextended(event.entity_type || E'\\n' || event.entity_id, 0)
              = hashtextextended(wanted.type || E'\\n' || wanted.id, 0)
            and event.entity_type = wanted.type and event.entity_id = wanted.id and event.shard + 0 = wanted.shard
            and event.actor = actor.id
            and event.seq > coalesce(($5::int8[])[(wanted.at - 1) * cardinality($4::text[]) + array_position($4::text[], actor.name)], 0)
            and ${isNotDiscarded} and ${isNotUndecided}
          order by event.seq limit $6::int8
        ) as event
        limit $6::int8
      ) as page
    ) as event
    where before = 0 or before < $7::int8`,
  binaryColumns: [...eventRowBinaryColumns, false],
};

export async function entityEventRows(
  connections: Connections,
  wanted: readonly EventsOfEntity[],
  { limit, bytesMax }: PageSize,
): Promise<readonly EventRow[]> {
  const actors = [...new Set(wanted.flatMap(({ above }) => [...above.keys()]))];
  const seqs = wanted.flatMap(({ above }) => actors.map((actor) => seqOf(above, actor)));
  const rows = await connections.runBinary(readEntityEventRows, [
    ...parametersOfEntities(wanted.map(({ entity }) => entity)),
    (to) =>
      writeInt8Array(
        to,
        wanted.map(({ shard }) => shard),
      ),
    (to) => writeTextArray(to, actors),
    (to) => writeInt8Array(to, seqs),
    (to) => to.int64(limit),
    (to) => to.int64(bytesMax),
  ]);
  return rows.map((row) => readEventRow(row.at(-1), row));
}

const readRecord: Statement = {
  name: 'atoll_verification_record',
  text: `select value from atoll.setting where name = 'verification_' || $1::text`,
};

export async function record(connections: Connections, name: string): Promise<string | undefined> {
  const [row] = await connections.run(readRecord, [name]);
  return row?.[0] as string | undefined;
}

const upsertRecord: Statement = {
  name: 'atoll_replace_verification_record',
  text: `
    insert into atoll.setting (name, value) values ('verification_' || $1::text, $3::text)
    on conflict (name) do update set value = excluded.value where setting.value = $2::text
    returning 1`,
};

export async function replaceRecord(
  connections: Connections,
  name: string,
  before: string | undefined,
  text: string,
): Promise<boolean> {
  return (await connections.run(upsertRecord, [name, before ?? null, text])).length > 0;
}
