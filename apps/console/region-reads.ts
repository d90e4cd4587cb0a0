import type { ConflictPage, ConflictQuery, EntityRead, EntityRef } from '@atoll/api/types.js';
import type { AtollError, CallOptions, RegionCalls } from '@atoll/client/admin';
import { clientOf } from './cli-requests.js';

/**
 * The first successful response, and the region that sent it.
 *
 * @throws AtollError if all regions fail
 */
export async function readAnywhere<Body extends object>(
  regions: readonly string[],
  read: (client: RegionCalls, signal: AbortSignal) => Promise<Body>,
): Promise<Body & { readonly source: string }> {
  const others = new AbortController();
  try {
    return await Promise.any(
      regions.map(async (source) => ({ ...(await read(clientOf(source), others.signal)), source })),
    );
  } catch (error) {
    const errors = (error as AggregateError).errors as readonly AtollError[];
    // The rejection of a region says more than the silence of another region.
    throw errors.find(({ code }) => code !== 'unavailable') ?? errors[0];
  } finally {
    // A silent region would hold one of the six connections of the browser.
    others.abort();
  }
}

/** An entity as a client of this region reads it. `value` is `null` if the entity does not exist there. */
export type EntityHere = Pick<EntityRead, 'value' | 'version'>;

export async function readEntity(
  region: string,
  { type, id }: EntityRef,
  options?: CallOptions,
): Promise<EntityHere> {
  // A read of one entity that does not exist has status 404, which browsers log as an error.
  const { entities } = await clientOf(region).readMany(type, [id], options);
  return entities[0] ?? { value: null, version: '-' };
}

/** The next page that has something to show, or the last page. */
export async function readConflicts(region: string, filter: ConflictQuery): Promise<ConflictPage> {
  const page = await clientOf(region).conflicts(filter);
  if (page.next === null || page.conflicts.length > 0 || page.skipped.length > 0) return page;
  return readConflicts(region, { ...filter, after: page.next });
}
