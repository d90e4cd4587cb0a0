import {
  emptyVector,
  type VersionVector,
  decodeVector,
  encodeVector,
} from '@atoll/core/clocks/version-vector.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { StreamPart } from '@atoll/engine/ports/stores/event-store.js';
import type { OwnedShard } from '@atoll/engine/ports/stores/ownership-store.js';
import type { Watermark, RetentionStore } from '@atoll/engine/ports/stores/retention-store.js';
import { int8Array } from '../protocol/binary-array.js';
import type { Statement } from '../protocol/binary-query.js';
import { isOwner } from './postgres-compaction-store.js';
import type { StoreContext } from './store-context.js';

/** With `max`, a plan for an empty table reads all watermarks of the shard. */
const newestNumber =
  'coalesce((select number from atoll.watermark where shard = $1::int2 order by number desc limit 1), 0)';

const readWatermarks: Statement = {
  name: 'atoll_watermarks',
  text: `
    select watermark.cursors::text, watermark.created_millis, watermark.number
    from unnest($2::int8[]) with ordinality as wanted (age, at)
    left join lateral (
      select * from atoll.watermark where shard = $1::int2 and number = ${newestNumber} - wanted.age offset 0
    ) as watermark on true
    order by wanted.at`,
};

const insertWatermark: Statement = {
  name: 'atoll_add_watermark',
  text: `
    with added as (
      insert into atoll.watermark (shard, number, cursors, created_millis)
      select $1::int2, ${newestNumber} + 1, $3::json, $4::int8 where ${isOwner}
      on conflict do nothing returning number
    )
    delete from atoll.watermark where shard = $1::int2 and number < (select number from added) - $5::int8`,
};

/** The inner order makes the planner use the primary key, also in a plan for an empty table. */
const readEntities: Statement = {
  name: 'atoll_entities_in',
  text: `
    select distinct entity_id from (
      select entity_id from atoll.event
      where shard = $1::int2 and actor = (select actor.id from atoll.actor where actor.name = $2)
        and seq between $3::int8 and $4::int8 and entity_type = $5
      order by seq offset 0
    ) as part
    order by entity_id`,
};

const readProgress: Statement = {
  name: 'atoll_retention_progress',
  text: 'select entity_type, cursors::text from atoll.retention_progress where shard = $1::int2',
};

const upsertProgress: Statement = {
  name: 'atoll_save_retention_progress',
  text: `
    insert into atoll.retention_progress (shard, entity_type, cursors)
    select $1::int2, $3::text, $4::json where ${isOwner}
    on conflict (shard, entity_type) do update set cursors = excluded.cursors`,
};

function vectorText(vector: VersionVector): string {
  return JSON.stringify(encodeVector(vector));
}

/** @returns `undefined` if the text is damaged */
function readVector(text: unknown): VersionVector | undefined {
  try {
    return decodeVector(parseJson(text as string) as Json);
  } catch {
    return undefined;
  }
}

export class PostgresRetentionStore implements RetentionStore {
  constructor(private readonly context: StoreContext) {}

  async watermarks(shard: number, ages: readonly number[]): Promise<readonly (Watermark | undefined)[]> {
    const rows = await this.context.reads.run(readWatermarks, [shard, int8Array([...ages])]);
    return rows.map(([text, createdMillis, number]) => {
      if (text === null) return undefined;
      const cursors = readVector(text);
      if (cursors) return { cursors, createdMillis: Number(createdMillis) };
      const row = `shard = ${shard} and number = ${Number(number)}`;
      throw new OperatingError(
        'internal',
        `a watermark is damaged. Run: delete from atoll.watermark where ${row}`,
      );
    });
  }

  async addWatermark(
    { shard, ownerEpoch }: OwnedShard,
    { cursors, createdMillis }: Watermark,
    ageMax: number,
  ): Promise<void> {
    await this.context.reads.run(insertWatermark, [
      shard,
      ownerEpoch,
      vectorText(cursors),
      createdMillis,
      ageMax,
    ]);
  }

  async entitiesIn({ shard, actor, from, to }: StreamPart, type: string): Promise<readonly string[]> {
    return (await this.context.reads.run(readEntities, [shard, actor, from, to, type])).map(
      ([id]) => id as string,
    );
  }

  async retentionProgress(shard: number): Promise<ReadonlyMap<string, VersionVector>> {
    const rows = await this.context.reads.run(readProgress, [shard]);
    // Damaged progress counts as none, and the next step replaces it.
    return new Map(rows.map(([type, cursors]) => [type as string, readVector(cursors) ?? emptyVector]));
  }

  async saveRetentionProgress(
    { shard, ownerEpoch }: OwnedShard,
    type: string,
    passed: VersionVector,
  ): Promise<void> {
    await this.context.reads.run(upsertProgress, [shard, ownerEpoch, type, vectorText(passed)]);
  }
}
