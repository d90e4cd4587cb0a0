import type { Dot } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import { decodeEvent } from '@atoll/core/events/event-codec.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import type { ErasureRow, ErasureStore } from '@atoll/engine/ports/stores/erasure-store.js';
import type { StreamPart } from '@atoll/engine/ports/stores/event-store.js';
import type { OwnedShard } from '@atoll/engine/ports/stores/ownership-store.js';
import type { Statement } from '../protocol/binary-query.js';
import { isOwner } from './postgres-compaction-store.js';
import type { StoreContext } from './store-context.js';

const selectErasures = `
    select encode(event, 'hex'), (extract(epoch from applied_at) * 1000)::int8,
      (extract(epoch from completed_at) * 1000)::int8, shard, actor, seq
    from atoll.erasure`;

const readOfEntity: Statement = {
  name: 'atoll_erasures_of',
  text: `${selectErasures} where entity_type = $1 and entity_id = $2 order by actor, seq`,
};

const readErasedIds: Statement = {
  name: 'atoll_erased_ids',
  text: `
    select asked.id from json_array_elements_text($2::text::json) as asked (id)
    cross join lateral (select from atoll.erasure where entity_type = $1 and entity_id = asked.id limit 1) as found`,
};

const readOpen: Statement = {
  name: 'atoll_open_erasures',
  text: `${selectErasures}
    where shard = $1::int2 and actor = $2 and seq + 0 between $3::int8 and $4::int8 and completed_at is null
    order by seq + 0 limit $5::int4`,
};

const complete: Statement = {
  name: 'atoll_complete_erasure',
  text: `
    update atoll.erasure set completed_at = now()
    where ${isOwner} and erasure.shard = $1::int2 and erasure.actor = $3 and erasure.seq = $4::int8`,
};

function readRow([hex, applied, completed, shard, actor, seq]: readonly unknown[]): ErasureRow {
  const event = decodeEvent(Buffer.from(hex as string, 'hex').toString());
  if (event === undefined) {
    const row = `shard = ${Number(shard)} and actor = '${actor as string}' and seq = ${Number(seq)}`;
    const remedy = `Copy the column event of atoll.erasure from another region, where ${row}`;
    throw new OperatingError('internal', `the audit entry of an erasure is damaged. ${remedy}`);
  }
  return {
    event,
    appliedMillis: Number(applied),
    completedMillis: completed === null ? null : Number(completed),
  };
}

export class PostgresErasureStore implements ErasureStore {
  constructor(private readonly context: StoreContext) {}

  async erasuresOf({ type, id }: EntityRef): Promise<readonly ErasureRow[]> {
    return (await this.context.reads.run(readOfEntity, [type, id])).map(readRow);
  }

  async erasedIds(type: string, ids: readonly string[]): Promise<ReadonlySet<string>> {
    const rows = await this.context.reads.run(readErasedIds, [type, JSON.stringify(ids)]);
    return new Set(rows.map(([id]) => id as string));
  }

  async openErasures({ shard, actor, from, to }: StreamPart, limit: number): Promise<readonly ErasureRow[]> {
    return (await this.context.reads.run(readOpen, [shard, actor, from, to, limit])).map(readRow);
  }

  async completeErasure({ shard, ownerEpoch }: OwnedShard, { actor, seq }: Dot): Promise<void> {
    await this.context.reads.run(complete, [shard, ownerEpoch, actor, seq]);
  }
}
