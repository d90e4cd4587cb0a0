import { int2Array, int8Array, textArray } from './protocol/binary-array.js';
import type { Connections } from './connections.js';
import type { Statement } from './protocol/binary-query.js';

/** The last event of this region in a shard that is known to be published to a Kafka cluster. */
export interface PublishedOffset {
  readonly shard: number;
  readonly cluster: string;
  readonly seq: number;
}

const upsertPublishedOffsets: Statement = {
  name: 'atoll_save_published_offsets',
  text: `
    insert into atoll.published_offset (shard, cluster, seq)
    select * from unnest($1::int2[], $2::text[], $3::int8[]) order by 1, 2
    on conflict (shard, cluster) do update set seq = excluded.seq`,
};

/** If a shard and cluster occur several times, the last offset is saved. */
export async function savePublishedOffsets(
  connections: Connections,
  offsets: readonly PublishedOffset[],
): Promise<void> {
  // An upsert statement cannot change a row twice.
  const last = [...new Map(offsets.map((one) => [`${one.shard} ${one.cluster}`, one])).values()];
  if (last.length === 0) return;
  await connections.run(upsertPublishedOffsets, [
    int2Array(last.map(({ shard }) => shard)),
    textArray(last.map(({ cluster }) => cluster)),
    int8Array(last.map(({ seq }) => seq)),
  ]);
}
