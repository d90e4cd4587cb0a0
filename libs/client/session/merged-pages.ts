import { inValuesMax, pageSizeMax, scannedPerMatch } from '@atoll/api/limits.js';
import type * as api from '@atoll/api/types.js';
import { chunksOf } from '@atoll/core/encoding/collections.js';

/** The entities that one call reads to fill a page, to skip or to count, for each part of its query. */
export const scanBudget = 10_000;

/** Requests of one call that are in flight at a time. */
const concurrentPartsMax = 8;

/** The response to one request. */
export interface Response {
  readonly result: api.QueryPage;
  readonly syncing: boolean;
}

export interface Row extends Response {
  readonly entity: api.ListedEntity;
  /** The `after` that continues behind it. */
  readonly position: string;
}

export interface MergedPage {
  readonly rows: readonly Row[];
  readonly next: string | null;
}

/** A query with at most `inValuesMax` values, and what it has returned so far. */
interface Part {
  readonly query: api.EntityQuery;
  requests: number;
  scanned: number;
  /** `null` after its last page. */
  next: string | null | undefined;
}

/** The query for each `inValuesMax` of its values. */
export function partsOf(query: api.EntityQuery): readonly api.EntityQuery[] {
  const [list, ...others] = Object.entries(query.in ?? {});
  // The region explains what is wrong with any other form.
  if (!list || others.length > 0 || !Array.isArray(list[1]) || list[1].length <= inValuesMax) return [query];
  return chunksOf(list[1], inValuesMax).map((values) => ({ ...query, in: { [list[0]]: values } }));
}

/**
 * Reads the first `rowsMax` entities of a query, from the pages of its parts.
 *
 * Nothing is known about a part behind its `next`, so the page ends at the least `next` of all parts:
 *
 * ```
 * part 1:  a     d     next: e
 * part 2:    b c    f  g  next: g        page: a b c d, next: e
 * ```
 *
 * @param isFilled whether parts are continued until the page is full, or one of them has used up `scanBudget`
 */
export async function readMergedPage(
  send: (query: api.EntityQuery) => Promise<Response>,
  query: api.EntityQuery,
  { rowsMax, isFilled }: { readonly rowsMax: number; readonly isFilled: boolean },
): Promise<MergedPage> {
  const sign = query.order === 'desc' ? -1 : 1;
  const compare = (a: string, b: string): number => (a === b ? 0 : a < b ? -sign : sign);
  const parts = partsOf(query).map((one): Part => ({
    query: one,
    requests: 0,
    scanned: 0,
    next: query.after,
  }));
  const found: Row[] = [];

  async function continuePart(part: Part): Promise<void> {
    // A filter that needs a further request is selective. The region reads more for a higher limit.
    const growth = query.filter ? scannedPerMatch ** part.requests : 1;
    const limit = Math.min(pageSizeMax, rowsMax * growth);
    const response = await send({ ...part.query, limit, after: part.next ?? undefined, withPositions: true });
    const { entities, positions = [], next, scanned = entities.length } = response.result;
    found.push(...entities.map((entity, at) => ({ ...response, entity, position: positions[at] ?? '' })));
    part.requests += 1;
    part.scanned += scanned;
    part.next = next;
  }

  // `follow` starts at the feed position of the first response, so no other request may read before it.
  for (const part of parts.slice(0, 1)) await continuePart(part);
  for (let due = parts.slice(1); ;) {
    for (const some of chunksOf(due, concurrentPartsMax)) await Promise.all(some.map(continuePart));
    const ids = new Set<string>();
    const sorted = found
      .sort((a, b) => compare(a.position, b.position))
      .filter(({ entity }) => !ids.has(entity.id) && ids.add(entity.id));
    const last = sorted[rowsMax - 1]?.position;
    due = parts.filter(({ next }) => next !== null && (last === undefined || compare(next ?? '', last) < 0));
    if (isFilled && due.length > 0 && due.every(({ scanned }) => scanned < scanBudget)) continue;
    const [end = null] = parts.flatMap(({ next }) => next ?? []).sort(compare);
    const complete = sorted.filter(({ position }) => end === null || compare(position, end) <= 0);
    return {
      rows: complete.slice(0, rowsMax),
      next: complete.length > rowsMax ? (last ?? null) : end,
    };
  }
}
