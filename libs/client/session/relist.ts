import type { Failover } from '../failover.js';
import { pagesOf } from '../pages.js';

/** An entity as a list shows it, in place of its changes. */
export interface ListedChange {
  readonly id: string;
  readonly value: unknown;
  readonly version: string;
  readonly changedFields: readonly string[];
  readonly erased?: true;
  readonly position: string;
}

/**
 * What a feed delivers in place of deleted changes: the present value of one entity, or of all, also of the deleted ones.
 *
 * @param expired the position of all changes but the last one, so that a reader that ends in between gets the whole list again
 * @returns the position from which the feed continues
 */
export async function* relist(
  failover: Failover,
  { type, id }: { readonly type: string; readonly id: string | undefined },
  expired: string,
): AsyncGenerator<ListedChange, string> {
  const session = await failover.call((region, signal) => region.barrier({ signal }));
  let last: ListedChange | undefined;
  const pages = pagesOf((after) =>
    failover.call((region, signal) =>
      id === undefined
        ? region.list(type, { after, deleted: true }, { session, signal })
        : region.readMany(type, [id], { session, signal }),
    ),
  );
  for await (const page of pages) {
    for (const { id, value, version, erasureVersion } of page.entities) {
      if (last) yield last;
      last = { id, value, version, changedFields: Object.keys(value ?? {}), position: expired };
      if (erasureVersion === undefined) continue;
      // The notification of the erasure may be among the deleted ones. As in a feed, a later value has a change of its own.
      if (value === null) last = { ...last, erased: true };
      else yield { ...last, changedFields: [], erased: true };
    }
  }
  if (last) yield { ...last, position: session };
  return session;
}
