import type { Dot } from '@atoll/core/clocks/dot.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { decodeEvent } from '@atoll/core/events/event-codec.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import type { ErasureRow, OwnedShard, StreamPart } from '@atoll/engine/ports/retention-log.js';
import type { Connections } from '../connections.js';
import type { Statement } from '../protocol/binary-query.js';
import { isOwner } from './deletions.js';

const selectErasures = `
    select convert_from(event, 'UTF8'), (extract(epoch from applied_at) * 1000)::int8,
      (extract(epoch from completed_at) * 1000)::int8
    from atoll.erasure`;

const readOfEntity: Statement = {
  name: 'atoll_erasures_of',
  text: `${selectErasures} where entity_type = $1 and entity_id = $2 order by actor, seq`,
};

export async function erasuresOf(
  connections: Connections,
  { type, id }: EntityRef,
): Promise<readonly ErasureRow[]> {
  return (await connections.run(readOfEntity, [type, id])).map(readRow);
}

const readOpen: Statement = {
  name: 'atoll_open_erasures',
  text: `${selectErasures}
    where shard = $1::int2 and actor = $2 and seq between $3::int8 and $4::int8 and completed_at is null
    order by seq limit $5::int4`,
};

export async function openErasures(
  connections: Connections,
  { shard, actor, from, to }: StreamPart,
  limit: number,
): Promise<readonly ErasureRow[]> {
  return (await connections.run(readOpen, [shard, actor, from, to, limit])).map(readRow);
}

const complete: Statement = {
  name: 'atoll_complete_erasure',
  text: `
    update atoll.erasure set completed_at = now()
    where ${isOwner} and erasure.shard = $1::int2 and erasure.actor = $3 and erasure.seq = $4::int8`,
};

export async function completeErasure(
  connections: Connections,
  { shard, ownerEpoch }: OwnedShard,
  { actor, seq }: Dot,
): Promise<void> {
  await connections.run(complete, [shard, ownerEpoch, actor, seq]);
}

function readRow([text, applied, completed]: readonly unknown[]): ErasureRow {
  const event = decodeEvent(text as string);
  assert(event !== undefined, 'an audit entry has an event that this region has encoded');
  return {
    event,
    appliedMillis: Number(applied),
    completedMillis: completed === null ? null : Number(completed),
  };
}
