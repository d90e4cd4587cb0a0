import { RequestRejected } from '../base/errors.js';
import type { Failover } from '../failover/failover.js';
import { pagesOf } from '../failover/pages.js';
import { readInParts } from '../region/read-in-parts.js';
import type { RegionClient } from '../region/region-client.js';

const overloadPauseMillis = 500;

/** An entity as a list shows it, in place of its changes. */
export interface ListedChange {
  readonly id: string;
  readonly value: unknown;
  readonly version: string;
  readonly changedFields: readonly string[];
  readonly erased?: true;
  readonly expired?: true;
  readonly position: string;
}

interface Relisting {
  readonly type: string;
  /** `undefined`: all entities, also the deleted ones. */
  readonly ids: readonly string[] | undefined;
  /** Other entities are left out. */
  readonly isNew: (entity: Pick<ListedChange, 'id' | 'version'>) => boolean;
  /**
   * The position of all changes but the last one, so that a reader that ends in between gets the whole list
   * again.
   */
  readonly expired: string;
  /** Where the feed continues. Default: at a new barrier. */
  readonly position?: string | undefined;
}

/**
 * Yields the present values, which a feed delivers in place of changes that it cannot deliver.
 *
 * @returns the position from which the feed continues
 * @throws AtollError position_expired if the list may be missing deleted entities
 */
export async function* relist(
  failover: Failover,
  { type, ids, isNew, expired, position }: Relisting,
): AsyncGenerator<ListedChange, string> {
  const session = position ?? (await failover.call((region, signal) => region.barrier({ signal })));
  let last: ListedChange | undefined;
  const listing = new Set<RegionClient>();
  const pages = ids
    ? readInParts(ids, (some) =>
        failover.call((region, signal) => region.readMany(type, some, { session, signal })),
      )
    : pagesOf((after) =>
        failover.call(async (region, signal) => {
          const page = await region.list(type, { after, deleted: true }, { session, signal });
          listing.add(region);
          return page;
        }),
      );
  for await (const page of pages) {
    for (const { id, value, version, seen, erasureVersion, purgeVersion } of page.entities) {
      const mayHaveExisted = Object.keys(seen).length > 0 || purgeVersion !== undefined;
      if (!mayHaveExisted || !isNew({ id, version })) continue;
      if (last) yield last;
      last = { id, value, version, changedFields: Object.keys(value ?? {}), position: expired };
      if (erasureVersion === undefined) continue;
      // The notification of the erasure may be among the deleted ones. As in a feed, a later value has a
      // change of its own.
      if (value === null) last = { ...last, erased: true };
      else yield { ...last, changedFields: [], erased: true };
    }
  }
  // A purge during the list shows only now.
  if (expired !== 'beginning')
    for (const region of listing) await requireDeletes(failover, region, { type, after: expired });
  if (last) yield { ...last, position: session };
  return session;
}

/** Whether a list cannot replace the changes after an expired position, because entities were purged. */
export function missesDeletes(error: unknown): boolean {
  return error instanceof RequestRejected && error.problem.missesDeletes === true;
}

async function requireDeletes(
  failover: Failover,
  region: RegionClient,
  query: { readonly type: string; readonly after: string },
): Promise<void> {
  for (;;) {
    try {
      return (await region.changes(query)).stop();
    } catch (error) {
      if (!(error instanceof RequestRejected) || missesDeletes(error)) throw error;
      if (error.code === 'position_expired') return;
      // Any other error repeats the whole list.
      if (error.code !== 'overloaded') throw error;
    }
    await failover.sleep(overloadPauseMillis);
  }
}
