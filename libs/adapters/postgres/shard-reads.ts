import type { EntityRef } from '@atoll/core/events/event.js';
import type { Actor } from '@atoll/core/clocks/dot.js';
import type { SessionCursors } from '@atoll/core/sessions/session-token.js';
import {
  LogUnavailable,
  type CursorRow,
  type DiscardedRow,
  type RegionCursorRow,
  type ShardImage,
  type UnappliedRow,
} from '@atoll/engine/ports/event-log.js';
import { readDot } from './actors.js';
import type { Connections } from './connections.js';
import { fenceColumns, readFence } from './ownership.js';
import { readActors } from './shard-actors.js';
import { int4Array, int8Array, textArray } from './protocol/binary-array.js';
import type { Row, Statement } from './protocol/binary-query.js';

const cursorColumns = `actor.name, cursor.stored, encode(cursor.hash, 'hex'), cursor.applied`;
function readCursor([actor, stored, hash, applied]: Row): CursorRow {
  return { actor: actor as string, stored: Number(stored), hash: hash as string, applied: Number(applied) };
}

const unappliedColumns = `unapplied.shard, actor.name, unapplied.seq, unapplied.entity_type, unapplied.entity_id,
  unapplied.state, waits_for.name, unapplied.waits_for_seq, unapplied.waits_for_shard, unapplied.reason`;
const joinUnappliedActors = `
  join atoll.actor on actor.id = unapplied.actor
  left join atoll.actor as waits_for on waits_for.id = unapplied.waits_for_actor`;
function readUnapplied(row: Row): UnappliedRow & { readonly shard: number } {
  const [shard, actor, seq, type, id, state, waitsForActor, waitsForSeq, waitsForShard, reason] = row;
  return {
    shard: Number(shard),
    dot: readDot(actor, seq),
    entity: { type: type as string, id: id as string },
    state: state as UnappliedRow['state'],
    ...(waitsForActor === null ? {} : { waitsFor: readDot(waitsForActor, waitsForSeq) }),
    ...(waitsForShard === null ? {} : { waitsForShard: Number(waitsForShard) }),
    ...(reason === null ? {} : { reason: reason as string }),
  };
}

/**
 * Reads the state of a shard for its new owner, from one snapshot.
 *
 * @param ownActor the region must still use it
 * @throws RangeError when the shard does not exist; LogUnavailable when the region uses another actor
 */
export async function loadShard(
  connections: Connections,
  shard: number,
  ownActor: Actor,
): Promise<ShardImage> {
  return connections.transaction(async (client) => {
    const read = async (text: string): Promise<readonly unknown[][]> =>
      (await client.query<unknown[]>({ text, values: [shard], rowMode: 'array' })).rows;

    const [owner] = await read(
      `select ${fenceColumns}, shard_owner.hybrid_floor_millis, shard_owner.promised_epoch, shard_owner.actors
       from atoll.shard_owner where shard = $1::int2`,
    );
    const [identity] = (
      await client.query<unknown[]>({ text: 'select actor from atoll.region_identity', rowMode: 'array' })
    ).rows;
    if (identity?.[0] !== ownActor)
      throw new LogUnavailable('the region uses its database with another actor');
    if (owner === undefined) throw new RangeError(`shard ${shard} does not exist in this region`);
    const cursorRows = await read(`
      select ${cursorColumns} from atoll.cursor join atoll.actor on actor.id = cursor.actor
      where cursor.shard = $1::int2 order by actor.name`);
    const unappliedRows = await read(`
      select ${unappliedColumns} from atoll.unapplied_event as unapplied ${joinUnappliedActors}
      where unapplied.shard = $1::int2 order by actor.name, unapplied.seq`);
    const offsets = await read('select cluster, seq from atoll.published_offset where shard = $1::int2');
    return {
      fence: readFence(owner),
      hybridFloorMillis: Number(owner[3]),
      promised: owner[4] as string,
      actors: readActors(owner[5]),
      cursors: cursorRows.map(readCursor),
      unapplied: unappliedRows.map((row) => {
        const { shard: _shard, ...rest } = readUnapplied(row);
        return rest;
      }),
      publishedOffsets: new Map(offsets.map(([cluster, seq]) => [cluster as string, Number(seq)])),
    };
  }, 'repeatable read read only');
}

const readCursors = {
  name: 'atoll_cursors',
  text: `
    select ${cursorColumns}, cursor.shard, least(cursor.stored, pending.first - 1)
    from atoll.cursor join atoll.actor on actor.id = cursor.actor
    left join (
      select shard, actor, min(seq) as first from atoll.unapplied_event where state = 'pending' group by shard, actor
    ) as pending on pending.shard = cursor.shard and pending.actor = cursor.actor
    order by cursor.shard, actor.name`,
};

/** The cursors of all shards. A shard without cursors has an empty list. */
export async function cursors(
  connections: Connections,
  shards: number,
): Promise<ReadonlyMap<number, readonly RegionCursorRow[]>> {
  const byShard = new Map<number, RegionCursorRow[]>(
    Array.from({ length: shards }, (_, shard) => [shard, []]),
  );
  for (const row of await connections.run(readCursors))
    byShard.get(Number(row[4]))?.push({ ...readCursor(row), causal: Number(row[5]) });
  return byShard;
}

/** `offset 0` makes the planner choose the index by the condition, not by the order of the result. */
function unappliedStatement(name: string, condition: string): Statement {
  const text = `
    select ${unappliedColumns}
    from (select * from atoll.unapplied_event where ${condition} offset 0) as unapplied ${joinUnappliedActors}
    where unapplied.shard between $1::int4 and $2::int4
    order by unapplied.shard, actor.name, unapplied.seq limit $3::int8`;
  return { name, text };
}

const readUnappliedOfShards = unappliedStatement(
  'atoll_unapplied_of_shards',
  'shard between $1::int4 and $2::int4',
);
const readQuarantined = unappliedStatement('atoll_quarantined', "state = 'quarantined'");
const readUnappliedOfEntity = unappliedStatement(
  'atoll_unapplied_of_entity',
  'entity_type = $4 and entity_id = $5',
);
const readUnappliedOfType = unappliedStatement(
  'atoll_unapplied_of_type',
  `entity_type = $4 and exists (
    select from unnest($5::int4[], $6::text[], $7::int8[]) as covered (shard, name, seq) join atoll.actor using (name)
    where covered.shard = unapplied_event.shard and actor.id = unapplied_event.actor and covered.seq >= unapplied_event.seq
  )`,
);

/** The greatest `smallint`. */
const shardMax = 32_767;

/** Unapplied events of a shard, of an entity or of all, ordered by shard, actor and sequence number. */
export async function unapplied(
  connections: Connections,
  query: {
    readonly shard?: number;
    readonly entity?: EntityRef;
    readonly isQuarantined?: true;
    readonly limit: number;
  },
): Promise<readonly (UnappliedRow & { readonly shard: number })[]> {
  const { shard, entity, limit } = query;
  const values = [shard ?? 0, shard ?? shardMax, limit];
  const rows =
    entity === undefined
      ? await connections.run(query.isQuarantined ? readQuarantined : readUnappliedOfShards, values)
      : await connections.run(readUnappliedOfEntity, [...values, entity.type, entity.id]);
  return rows.map(readUnapplied);
}

export async function unappliedOfType(
  connections: Connections,
  type: string,
  within: SessionCursors,
  limit: number,
): Promise<readonly (UnappliedRow & { readonly shard: number })[]> {
  const streams = [...within].flatMap(([shard, vector]) =>
    [...vector].map(([actor, seq]) => ({ shard, actor, seq })),
  );
  const covered = [
    int4Array(streams.map(({ shard }) => shard)),
    textArray(streams.map(({ actor }) => actor)),
    int8Array(streams.map(({ seq }) => seq)),
  ];
  return (await connections.run(readUnappliedOfType, [0, shardMax, limit, type, ...covered])).map(
    readUnapplied,
  );
}

const discardedColumns = `discarded.shard, actor.name, discarded.seq, discarded.entity_type, discarded.entity_id,
  discarded.epoch, discarded.mutation_id`;
function readDiscarded(row: Row): DiscardedRow & { readonly shard: number } {
  const [shard, actor, seq, type, id, epoch, mutationId] = row;
  return {
    shard: Number(shard),
    dot: readDot(actor, seq),
    entity: { type: type as string, id: id as string },
    epoch: epoch as string,
    mutationId: mutationId as string,
  };
}

const readDiscardedEvents: Statement = {
  name: 'atoll_discarded_events',
  text: `
    select ${discardedColumns}
    from atoll.discarded_event as discarded join atoll.actor on actor.id = discarded.actor
    where $1::text[] is null or discarded.mutation_id = any($1)
    order by discarded.shard, actor.name, discarded.seq limit $2::int8`,
};

export async function discarded(
  connections: Connections,
  { mutationIds, limit }: { readonly mutationIds?: readonly string[]; readonly limit: number },
): Promise<readonly (DiscardedRow & { readonly shard: number })[]> {
  const ids = mutationIds ? textArray(mutationIds) : null;
  return (await connections.run(readDiscardedEvents, [ids, limit])).map(readDiscarded);
}
