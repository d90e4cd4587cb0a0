import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { Interval } from '../runtime/interval.js';
import type { RegionContext } from '../runtime/region-context.js';
import { BufferedEvents } from './buffered-events.js';
import { CommittedEntities } from './committed-entities.js';
import { EntityCache } from './entity-cache.js';

const trimMillis = 1_000;

export type ShardMemory = ReturnType<typeof buildShardMemory>;

/**
 * What this process keeps in memory of its shards.
 *
 * @param stable the events of a shard that all regions have applied
 */
export function buildShardMemory(context: RegionContext, stable: (shard: number) => VersionVector) {
  const { clock, limits, types } = context;
  const cache = new EntityCache({ bytesMax: limits.cacheBytesMax, types, stable });
  return {
    cache,
    cacheTrimming: new Interval(clock, trimMillis, () => cache.dropStableTails()),
    bufferedEvents: new BufferedEvents(limits.bufferedEventsBytesMax),
    entities: new CommittedEntities(context, { cache, stable }),
  };
}
