import type { ConflictPage, ConflictQuery, EntityRead, EntityRef } from '@atoll/api/types.js';
import type { AtollError, CallOptions, RegionCalls } from '@atoll/client/admin';
import { clientOf } from './cli-requests.js';

/** The other regions are asked if the preferred one has not responded within this time. */
const headStartMillis = 1_000;
/** Between two attempts of a read that no region has answered. */
export const retryMillis = 1_000;

/**
 * The first successful response, and the region that sent it.
 *
 * @param preferred the region of earlier pages. The others are asked only if it fails or is late
 * @throws AtollError if all regions fail
 */
export async function readAnywhere<Body extends object>(
  regions: readonly string[],
  read: (client: RegionCalls, signal: AbortSignal) => Promise<Body>,
  preferred?: string,
): Promise<Body & { readonly source: string }> {
  const others = new AbortController();
  const ask = async (source: string) => ({ ...(await read(clientOf(source), others.signal)), source });
  const first = preferred === undefined ? [] : [ask(preferred)];
  try {
    const early = first[0] && (await withinHeadStart(first[0]));
    return early ?? (await Promise.any([...first, ...regions.filter((one) => one !== preferred).map(ask)]));
  } catch (error) {
    const errors = (error as AggregateError).errors as readonly AtollError[];
    // The rejection of a region says more than the silence of another region.
    throw errors.find(({ code }) => code !== 'unavailable') ?? errors[0];
  } finally {
    // A silent region would hold one of the six connections of the browser.
    others.abort();
  }
}

/** `undefined` if the request fails or is late. */
function withinHeadStart<Body>(request: Promise<Body>): Promise<Body | undefined> {
  const late = new Promise<undefined>((resolve) => setTimeout(resolve, headStartMillis));
  return Promise.race([request.catch(() => undefined), late]);
}

/** An entity as a client of this region reads it. `value` is `null` if the entity does not exist there. */
export type EntityHere = Pick<EntityRead, 'value' | 'version' | 'seen'>;

export async function readEntity(
  region: string,
  { type, id }: EntityRef,
  options?: CallOptions,
): Promise<EntityHere> {
  // A read of one entity that does not exist has status 404, which browsers log as an error.
  const { entities } = await clientOf(region).readMany(type, [id], options);
  return entities[0] ?? { value: null, version: '-', seen: {} };
}

/** The next page that has something to show, or the last page. */
export async function readConflicts(
  region: string,
  filter: ConflictQuery,
  options?: CallOptions,
): Promise<ConflictPage> {
  const page = await clientOf(region).conflicts(filter, options);
  if (page.next === null || page.conflicts.length > 0 || page.skipped.length > 0) return page;
  return readConflicts(region, { ...filter, after: page.next }, options);
}
