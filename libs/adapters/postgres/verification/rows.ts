import type { EntityRef } from '@atoll/core/events/event.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { EventRange } from '@atoll/engine/ports/event-log.js';
import type { StreamRow, PageSize } from '@atoll/engine/ports/verification.js';
import type { Connections } from '../connections.js';
import { parametersOfRange, rangeStatement, readEventRow } from '../event-reads.js';
import { writeTextArray } from '../protocol/binary-array.js';
import type { ParameterWriter, Statement } from '../protocol/binary-query.js';

/** The first ids of both tables, so that neither is read further than a page. */
const readEntityRows: Statement = {
  name: 'atoll_entity_rows',
  text: `
    select id, shard, state, value, conflicts::text, needs_decision::int4
    from (
      select page.*, sum(octet_length(state)) over (order by id rows unbounded preceding) - octet_length(state) as before
      from (
        select wanted.id, coalesce(entity.shard, 0) as shard, coalesce(entity.state, ''::bytea) as state, entity.value,
          entity.conflicts, entity.needs_decision
        from (
          (select id from atoll.entity where type = $1::text and id >= $2::text order by id limit $3::int8)
          union
          (select entity_id from atoll.base_snapshot where entity_type = $1::text and entity_id >= $2::text order by entity_id limit $3::int8)
          order by id limit $3::int8
        ) as wanted
        left join lateral (select * from atoll.entity where type = $1::text and id = wanted.id offset 0) as entity on true
      ) as page
    ) as entity
    where before = 0 or before < $4::int8
    order by id`,
  binaryColumns: [false, false, true, true, false, false],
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
  return rows.map(([id, shard, state, value, conflicts, needsDecision]) => ({
    entity: { type, id: id as string },
    shard: Number(shard),
    state: state as string,
    value: value as string | null,
    ...(conflicts !== null && { conflicts: conflicts as string }),
    ...(Number(needsDecision) === 1 && { needsDecision: true }),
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

const readEventRows = rangeStatement(
  'atoll_event_rows',
  `event.bytes, encode(event.hash, 'hex'), event.seq, event.entity_type, event.entity_id, event.has_met::int4`,
  [true, false, false, false, false, false],
);

export async function eventRows(connections: Connections, range: EventRange): Promise<readonly StreamRow[]> {
  const rows = await connections.runBinary(readEventRows, parametersOfRange(range));
  return rows.map((row) => {
    const [type, id, hasMet] = row.slice(3);
    const entity = { type: type as string, id: id as string };
    return { ...readEventRow(entity, range.actor, row), hasMet: Number(hasMet) === 1 };
  });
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
