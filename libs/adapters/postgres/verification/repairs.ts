import type { ClientBase } from 'pg';
import type { StoredEvent } from '@atoll/core/events/event.js';
import type { EntityReplacement } from '@atoll/engine/ports/verification.js';
import type { Connections } from '../connections.js';
import { sqlStateOf } from '../failures.js';
import type { Statement } from '../protocol/binary-query.js';

/** Not fenced: the hash decides the content. The arrival of a missing event is lost, so it follows its predecessor. */
const upsertEvent: Statement = {
  name: 'atoll_restore_event',
  text: `
    insert into atoll.event (seq, arrival, shard, actor, entity_type, entity_id, hash, bytes, proof, has_met)
    select $3::int8,
      coalesce((
        select earlier.arrival + 1 from atoll.event as earlier
        where earlier.shard = $1::int2 and earlier.actor = actor.id and earlier.seq < $3::int8 order by earlier.seq desc limit 1
      ), 0),
      $1::int2, actor.id, $4::text, $5::text, decode($6::text, 'hex'), $7::bytea, ''::bytea, $8::int2 = 1
    from atoll.actor where actor.name = $2::text
    on conflict (shard, actor, seq) do update
    set entity_type = excluded.entity_type, entity_id = excluded.entity_id, hash = excluded.hash, bytes = excluded.bytes,
        has_met = excluded.has_met`,
};

export async function restoreEvent(
  connections: Connections,
  { event, hash, bytes }: StoredEvent,
): Promise<void> {
  const { shard, dot, entity } = event;
  await connections.run(upsertEvent, [
    shard,
    dot.actor,
    dot.seq,
    entity.type,
    entity.id,
    hash,
    Buffer.from(bytes),
    event.met ? 1 : 0,
  ]);
}

/** The triggers of the indexes replace the entries of the entity. */
export function replaceEntity(
  connections: Connections,
  { entity, shard, fence, row, baseSnapshotBefore, baseSnapshot }: EntityReplacement,
): Promise<boolean> {
  const key = [entity.type, entity.id];
  const isOfEntity = 'entity_type = $1 and entity_id = $2';
  return connections.transaction(async (client) => {
    const owned = await client.query(
      'select from atoll.shard_owner where shard = $1::int2 and owner_epoch = $2::int8 and batch = $3::int8 for share',
      [shard, fence.ownerEpoch, fence.batch],
    );
    const baseSnapshots = await client.query<{ state: Buffer }>(
      `select state from atoll.base_snapshot where ${isOfEntity} for update`,
      key,
    );
    if (owned.rowCount === 0 || baseSnapshots.rows[0]?.state.toString() !== baseSnapshotBefore) return false;
    if (baseSnapshot)
      await client.query(
        `insert into atoll.base_snapshot (entity_type, entity_id, shard, events, state) values ($1, $2, $3, $4, $5)
         on conflict (entity_type, entity_id) do update set shard = excluded.shard, events = excluded.events, state = excluded.state`,
        [...key, shard, baseSnapshot.events, Buffer.from(baseSnapshot.state)],
      );
    await client.query(`delete from atoll.checkpoint where ${isOfEntity}`, key);
    await deleteUnparsableRow(client, key);
    if (row)
      await client.query(
        `insert into atoll.entity (type, id, shard, state, value, conflicts, needs_decision) values ($1, $2, $3, $4, $5, $6, $7)
         on conflict (type, id) do update set shard = excluded.shard, state = excluded.state, value = excluded.value,
           conflicts = excluded.conflicts, needs_decision = excluded.needs_decision`,
        [
          ...key,
          shard,
          Buffer.from(row.state),
          row.value === null ? null : Buffer.from(row.value),
          row.conflicts ?? null,
          row.needsDecision ?? false,
        ],
      );
    else await client.query('delete from atoll.entity where type = $1 and id = $2', key);
    return true;
  });
}

/** The class of SQL states for data that has not the expected form. */
const dataException = '22';

/**
 * The triggers fail for a value that is no JSON, so the entries of the entity are still those of its last correct value. No trigger
 * fires for a change of the type, or for a row without one.
 */
async function deleteUnparsableRow(client: ClientBase, key: string[]): Promise<void> {
  await client.query('savepoint parsing');
  try {
    await client.query(
      'select atoll.parse_value(value) is null from atoll.entity where type = $1 and id = $2',
      key,
    );
  } catch (error) {
    if (!sqlStateOf(error)?.startsWith(dataException)) throw error;
    await client.query('rollback to savepoint parsing');
    await client.query(`update atoll.entity set type = '' where type = $1 and id = $2`, key);
    await client.query(`delete from atoll.entity where type = ''`);
  }
}
