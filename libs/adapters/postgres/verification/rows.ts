import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { EventRange } from '@atoll/engine/ports/event-log.js';
import type { EventRow } from '@atoll/engine/ports/verification.js';
import type { Connections } from '../connections.js';
import { parametersOfRange, rangeStatement } from '../event-reads.js';
import type { Statement } from '../protocol/binary-query.js';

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
          (select entity_id from atoll.base where entity_type = $1::text and entity_id >= $2::text order by entity_id limit $3::int8)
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
  limit: number,
  bytesMax: number,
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

/** Bytes that are not UTF-8 arrive changed, and so do not have their hash either. */
const readEventRows = rangeStatement(
  'atoll_event_rows',
  `event.seq, event.entity_type, event.entity_id, event.bytes, encode(event.hash, 'hex')`,
  [false, false, false, true, false],
);

export async function eventRows(connections: Connections, range: EventRange): Promise<readonly EventRow[]> {
  const rows = await connections.runBinary(readEventRows, parametersOfRange(range));
  return rows.map(([seq, type, id, text, hash]) => ({
    seq: Number(seq),
    entity: { type: type as string, id: id as string },
    bytes: Buffer.from(text as string),
    hash: hash as string,
  }));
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
  name: 'atoll_save_verification_record',
  text: `
    insert into atoll.setting (name, value) values ('verification_' || $1::text, $2)
    on conflict (name) do update set value = excluded.value`,
};

export async function saveRecord(connections: Connections, name: string, text: string): Promise<void> {
  await connections.run(upsertRecord, [name, text]);
}
