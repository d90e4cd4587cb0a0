import type { EntityRef } from '@atoll/core/events/event.js';
import type { CheckpointRow } from '@atoll/engine/ports/event-log.js';
import type { Connections } from './connections.js';
import type { Statement } from './protocol/binary-query.js';
import { isServerChecked } from './ownership.js';

const readCheckpoint: Statement = {
  name: 'atoll_checkpoint',
  text: `
    select shard, events, convert_from(state, 'UTF8') from atoll.checkpoint
    where entity_type = $1 and entity_id = $2`,
};

export async function checkpoint(
  connections: Connections,
  entity: EntityRef,
): Promise<CheckpointRow | undefined> {
  const [row] = await connections.run(readCheckpoint, [entity.type, entity.id]);
  if (!row) return undefined;
  const [shard, events, state] = row;
  return { entity, shard: Number(shard), events: Number(events), state: state as string };
}

/** Not fenced: the content follows from committed events, so that of a former owner of the shard is as good. */
const upsertCheckpoint: Statement = {
  name: 'atoll_save_checkpoint',
  text: `
    insert into atoll.checkpoint (entity_type, entity_id, shard, events, state)
    select $1::text, $2::text, $3::int2, $4::int8, convert_to($5, 'UTF8') where ${isServerChecked}
    on conflict (entity_type, entity_id) do update set events = excluded.events, state = excluded.state
    where checkpoint.events <= excluded.events`,
};

export async function saveCheckpoint(
  connections: Connections,
  { entity, shard, events, state }: CheckpointRow,
): Promise<void> {
  await connections.run(upsertCheckpoint, [entity.type, entity.id, String(shard), String(events), state]);
}
