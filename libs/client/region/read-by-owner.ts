import { getManyIdsMax } from '@atoll/api/limits.js';
import type { EntitiesById, ListedEntity } from '@atoll/api/types.js';
import { AtollError } from '../base/errors.js';
import type { ShardRouter } from './shard-router.js';

interface ReadOptions {
  readonly session?: string | undefined;
  readonly consistency?: string | undefined;
}

type ReadMany = (type: string, ids: readonly string[], options?: ReadOptions) => Promise<EntitiesById>;

/**
 * Minimum number of ids per request when a read is split by owner. With fewer, the further requests cost more
 * than a process that reads the shards of others from Postgres.
 */
const idsPerRequestMin = 8;
/** Each request adds a session token. */
const requestsMax = 16;

/**
 * Reads each entity at its owner, where that pays. Only level `eventual` allows it: the others read in
 * sequence, so that no result is older than an earlier one. Entities with the same partition key have one
 * owner, and are still read together.
 */
export function readByOwner(router: ShardRouter, readMany: ReadMany): ReadMany {
  return async (type, ids, options = {}) => {
    const groups = maySplit(ids, options) ? router.groupByOwner(ids, (id) => ({ type, id })) : [ids];
    if (groups.length === 1 || groups.length > Math.min(requestsMax, ids.length / idsPerRequestMin))
      return readMany(type, ids, options);
    // At this level a session is only passed on, so one response that covers it is enough.
    const others = { ...options, session: undefined };
    try {
      return combine(
        ids,
        await Promise.all(groups.map((some, at) => readMany(type, some, at === 0 ? options : others))),
      );
    } catch (error) {
      // The error must name the place of an invalid id among all ids.
      if (error instanceof AtollError && error.code === 'invalid_request')
        return readMany(type, ids, options);
      throw error;
    }
  };
}

function maySplit(ids: readonly string[], { consistency, session }: ReadOptions): boolean {
  const isEventual = consistency === undefined ? session === undefined : consistency === 'eventual';
  return isEventual && ids.length >= 2 * idsPerRequestMin && ids.length <= getManyIdsMax;
}

function combine(ids: readonly string[], pages: readonly EntitiesById[]): EntitiesById {
  const byId = new Map(pages.flatMap(({ entities }) => entities.map((entity) => [entity.id, entity])));
  return {
    ...(pages[0] as EntitiesById),
    entities: ids.map((id) => byId.get(id) as ListedEntity),
    session: pages.map(({ session }) => session).join(),
  };
}
