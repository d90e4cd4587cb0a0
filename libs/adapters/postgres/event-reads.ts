import { compareDots } from '@atoll/core/clocks/dot.js';
import { emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import type { EntityRef, EventBytes, StoredEvent } from '@atoll/core/events/event.js';
import { decodeStoredEvent } from '@atoll/core/events/event-codec.js';
import {
  undecidedReason,
  type ArrivalPage,
  type ArrivedEvent,
  type EventRange,
} from '@atoll/engine/ports/event-log.js';
import { damagedEvent } from '@atoll/engine/ports/verification.js';
import { writeInt8Array, writeTextArray } from './protocol/binary-array.js';
import type { Connections } from './connections.js';
import type { ParameterWriter, Row, Statement } from './protocol/binary-query.js';

/** The bytes of an event are canonical JSON in UTF-8. As a binary column they arrive as text. */
const eventColumns = `event.bytes, encode(event.hash, 'hex')`;
const eventBinaryColumns = [true, false];
function readEvent([text, hash]: Row, entity?: EntityRef): StoredEvent {
  const event = decodeStoredEvent(text as string);
  if (!event) throw damagedEvent(entity);
  return { event, bytes: Buffer.from(text as string), hash: hash as string };
}

/** For events that are passed on without decoding. */
const eventBytesColumns = `${eventColumns}, event.entity_type, event.entity_id, encode(event.proof, 'hex'), event.seq`;
const eventBytesBinaryColumns = [...eventBinaryColumns, false, false, false, false];
function readEventBytes([text, hash, type, id, proof]: Row): EventBytes {
  return {
    event: { entity: { type: type as string, id: id as string } },
    bytes: Buffer.from(text as string),
    hash: hash as string,
    ...(proof !== '' && { proof: Buffer.from(proof as string, 'hex') }),
  };
}

/**
 * The index contains a hash of the entity, so a read also compares type and id. `shard + 0` keeps the planner from
 * using the primary key, which would read the whole shard.
 */
const isOfEntity = `hashtextextended(event.entity_type || E'\\n' || event.entity_id, 0)
        = hashtextextended($1::text || E'\\n' || $2::text, 0)
      and event.entity_type = $1 and event.entity_id = $2 and event.shard + 0 = $3::int4`;

/** A condition on `event`. `offset 0` keeps it one lookup by primary key per event, whatever the statistics say. */
export const isNotDiscarded = `not exists (
        select from atoll.discarded_event as discarded
        where discarded.shard = event.shard and discarded.actor = event.actor and discarded.seq = event.seq offset 0)`;

export const isNotUndecided = `not exists (
        select from atoll.unapplied_event as unapplied
        where unapplied.shard = event.shard and unapplied.actor = event.actor and unapplied.seq = event.seq
          and unapplied.reason = '${undecidedReason}' offset 0)`;

/**
 * Reads one range of the index per actor, so that the cost does not depend on the length of the history. The limit also
 * keeps the planner from flattening the subquery, which would read all events of the entity.
 */
const readEntityEvents: Statement = {
  name: 'atoll_entity_events',
  text: `
    select event.* from (
      select actor.id, coalesce(above.seq, 0) as seq
      from atoll.actor left join unnest($4::text[], $5::int8[]) as above (name, seq) on above.name = actor.name
    ) as seen
    cross join lateral (
      select ${eventColumns} from atoll.event
      where ${isOfEntity} and event.actor = seen.id and event.seq > seen.seq
        and ${isNotDiscarded} and ${isNotUndecided}
      order by event.seq limit $6::int8
    ) as event`,
  binaryColumns: eventBinaryColumns,
};

export async function entityEvents(
  connections: Connections,
  entity: EntityRef,
  shard: number,
  above: VersionVector,
  limitPerActor = Number.MAX_SAFE_INTEGER,
): Promise<readonly StoredEvent[]> {
  const rows = await connections.runBinary(readEntityEvents, [
    ...parametersOfEntity(entity, shard),
    (to) => writeTextArray(to, [...above.keys()]),
    (to) => writeInt8Array(to, [...above.values()]),
    (to) => to.int64(limitPerActor),
  ]);
  return rows.map((row) => readEvent(row, entity)).sort((a, b) => compareDots(a.event.dot, b.event.dot));
}

const readEntityHistory: Statement = {
  name: 'atoll_entity_history',
  text: `
    select ${eventColumns}, event.arrival
    from (
      select page.*,
        sum(octet_length(bytes)) over (order by arrival desc rows unbounded preceding) - octet_length(bytes) as bytes_before
      from (
        select event.arrival, event.bytes, event.hash from atoll.event where ${isOfEntity} and event.arrival < $5::int8
          and not exists (
            select from unnest($7::text[], $8::int8[]) as above (name, seq) join atoll.actor using (name)
            where actor.id = event.actor and event.seq <= above.seq)
        order by event.arrival desc limit $4::int8
      ) as page
    ) as event
    where bytes_before = 0 or bytes_before < $6::int8
    order by event.arrival desc`,
  binaryColumns: [...eventBinaryColumns, false],
};

export async function entityHistory(
  connections: Connections,
  entity: EntityRef,
  shard: number,
  { limit, before = Number.MAX_SAFE_INTEGER, bytesMax = Number.MAX_SAFE_INTEGER }: ArrivalPage,
  above = emptyVector,
): Promise<readonly ArrivedEvent[]> {
  const rows = await connections.runBinary(readEntityHistory, [
    ...parametersOfEntity(entity, shard),
    (to) => to.int64(limit),
    (to) => to.int64(before),
    (to) => to.int64(bytesMax),
    (to) => writeTextArray(to, [...above.keys()]),
    (to) => writeInt8Array(to, [...above.values()]),
  ]);
  return rows.map((row) => ({ ...readEvent(row, entity), arrival: Number(row[2]) }));
}

function parametersOfEntity({ type, id }: EntityRef, shard: number): readonly ParameterWriter[] {
  return [(to) => to.text(type, 'utf8'), (to) => to.text(id, 'utf8'), (to) => to.int32(shard)];
}

/**
 * Reads events in the order of their sequence numbers until `limit` events or `bytesMax` bytes, but at least one. With
 * synchronous commits, visible events are flushed, so everything that it returns is durable (INV-2).
 */
export function rangeStatement(name: string, columns: string, binaryColumns: readonly boolean[]): Statement {
  const text = `
    select ${columns}
    from (
      select page.*, sum(octet_length(bytes)) over (order by seq rows unbounded preceding) - octet_length(bytes) as before
      from (
        select event.seq, event.bytes, event.hash, event.proof, event.entity_type, event.entity_id from atoll.event
        where event.shard = $1::int2 and event.seq >= $3::int8
          and event.actor = (select actor.id from atoll.actor where actor.name = $2)
        order by event.seq limit $4::int8
      ) as page
    ) as event
    where before = 0 or before < $5::int8
    order by seq`;
  return { name, text, binaryColumns };
}

const readRange = rangeStatement('atoll_range', eventColumns, eventBinaryColumns);
const readRangeBytes = rangeStatement('atoll_range_bytes', eventBytesColumns, eventBytesBinaryColumns);

export async function range(connections: Connections, of: EventRange): Promise<readonly StoredEvent[]> {
  return (await connections.runBinary(readRange, parametersOfRange(of))).map((row) => readEvent(row));
}

export async function rangeBytes(connections: Connections, of: EventRange): Promise<readonly EventBytes[]> {
  const rows = await connections.runBinary(readRangeBytes, parametersOfRange(of));
  return rows.filter((row, index) => Number(row.at(-1)) === of.from + index).map(readEventBytes);
}

export function parametersOfRange({
  shard,
  actor,
  from,
  limit,
  bytesMax,
}: EventRange): readonly ParameterWriter[] {
  return [
    (to) => to.int16(shard),
    (to) => to.text(actor, 'utf8'),
    (to) => to.int64(from),
    (to) => to.int64(limit),
    (to) => to.int64(bytesMax),
  ];
}
