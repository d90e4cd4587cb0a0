import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { Interval } from '../runtime/interval.js';
import type { RegionContext } from '../runtime/region-context.js';
import { BufferedEvents } from './buffered-events.js';
import { CommittedEntities, type CommittedEntitiesParts } from './committed-entities.js';
import { EntityCache } from './entity-cache.js';

const trimMillis = 1_000;

export type ShardMemory = ReturnType<typeof buildShardMemory>;

/** What this process keeps in memory of its shards. */
export function buildShardMemory(
  context: RegionContext,
  {
    stable,
    stabilityTest,
  }: { readonly stable: (shard: number) => VersionVector } & Pick<CommittedEntitiesParts, 'stabilityTest'>,
) {
  const { clock, limits, types } = context;
  const cache = new EntityCache({ bytesMax: limits.cacheBytesMax, types, stable });
  return {
    cache,
    cacheTrimming: new Interval(clock, trimMillis, () => cache.dropStableTails()),
    bufferedEvents: new BufferedEvents(limits.bufferedEventsBytesMax),
    entities: new CommittedEntities(context, { cache, stabilityTest }),
  };
}
