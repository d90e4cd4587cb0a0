import { inValuesMax, pageSizeMax } from '@atoll/api/limits.js';
import type * as api from '@atoll/api/types.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { chunksOf } from '@atoll/core/encoding/collections.js';
import type { CheckDeadline } from '../../session/start-deadline.js';

/** Requests of one call that are in flight at a time. */
export const concurrentPartsMax = 8;

/** Each further request of a part with a filter has so many times the limit. */
const limitGrowth = 4;

/** Sends one request. */
export type Send = (
  query: api.EntityQuery,
) => Promise<{ readonly result: api.QueryPage; readonly syncing: boolean }>;

interface Row {
  readonly entity: api.ListedEntity;
  /** The rest of the response that had it. */
  readonly page: Omit<api.QueryPage, 'entities'>;
  readonly syncing: boolean;
  /** The `after` that continues behind it. */
  readonly position: string;
}

interface MergedPage {
  readonly rows: readonly Row[];
  readonly next: string | null;
}

/** A query with at most `inValuesMax` values, and what it has returned so far. */
interface Part {
  readonly query: api.EntityQuery;
  requests: number;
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
 * The pages of a query, from those of its parts. Nothing is known about a part behind its `next`, so a page
 * ends at the least `next` of all parts. The rows behind it are kept for the next page:
 *
 * ```
 * part 1:  a     d       next: e
 * part 2:    b c    f g  next: g        page: a b c d, next: e
 * ```
 */
export class MergedPages {
  private readonly parts: readonly Part[];
  /** Between two rounds of requests, the rows are sorted, and have each entity once. */
  private rows: Row[] = [];

  constructor(private readonly query: api.EntityQuery) {
    this.parts = partsOf(query).map((one) => ({ query: one, requests: 0, next: query.after }));
  }

  /** The next `rowsMax` entities. The page has fewer only if it is the last one. */
  async fill(send: Send, rowsMax: number, checkDeadline: CheckDeadline): Promise<MergedPage> {
    await this.continueParts(send, rowsMax);
    while (this.partsBehind(rowsMax).length > 0) {
      checkDeadline();
      await this.continueParts(send, rowsMax);
    }
    return this.takePage(rowsMax);
  }

  /** The next page after at most one request per part. It can be short or empty, and still have a `next`. */
  async read(send: Send, rowsMax: number): Promise<MergedPage> {
    await this.continueParts(send, rowsMax);
    return this.takePage(rowsMax);
  }

  /** The parts whose further rows can belong to the next page. */
  private partsBehind(rowsMax: number): Part[] {
    const last = this.rows[rowsMax - 1]?.position;
    return this.parts.filter(
      ({ next }) => next !== null && (last === undefined || this.compare(next ?? '', last) < 0),
    );
  }

  private async continueParts(send: Send, rowsMax: number): Promise<void> {
    const behind = this.partsBehind(rowsMax);
    // `follow` starts at the feed position of the first response, so no other request may read before it.
    const alone = behind[0]?.requests === 0 ? behind.splice(0, 1) : [];
    for (const group of [alone, ...chunksOf(behind, concurrentPartsMax)])
      await Promise.all(group.map((part) => this.continuePart(send, part, rowsMax)));
    const ids = new Set<string>();
    this.rows = this.rows
      .sort((a, b) => this.compare(a.position, b.position))
      .filter(({ entity }) => !ids.has(entity.id) && ids.add(entity.id));
  }

  private async continuePart(send: Send, part: Part, rowsMax: number): Promise<void> {
    // A filter that needs a further request is selective. The region reads more for a higher limit.
    const growth = this.query.filter ? limitGrowth ** part.requests : 1;
    const limit = Math.min(pageSizeMax, rowsMax * growth);
    const { result, syncing } = await send({
      ...part.query,
      limit,
      after: part.next ?? undefined,
      withPositions: true,
    });
    const { entities, positions = [], ...page } = result;
    for (const [at, entity] of entities.entries()) {
      const position = positions[at];
      assert(position !== undefined, 'a page has the position of each entity');
      this.rows.push({ entity, position, page, syncing });
    }
    part.requests += 1;
    part.next = page.next;
  }

  private takePage(rowsMax: number): MergedPage {
    const [end = null] = this.parts.flatMap(({ next }) => next ?? []).sort((a, b) => this.compare(a, b));
    const complete = this.rows.filter(({ position }) => end === null || this.compare(position, end) <= 0);
    const rows = complete.slice(0, rowsMax);
    const next = complete.length > rowsMax ? (rows.at(-1)?.position ?? null) : end;
    this.rows = this.rows.slice(rows.length);
    return { rows, next };
  }

  private compare(a: string, b: string): number {
    const sign = this.query.order === 'desc' ? -1 : 1;
    return a === b ? 0 : a < b ? -sign : sign;
  }
}
