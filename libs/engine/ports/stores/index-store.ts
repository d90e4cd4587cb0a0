import type { Json } from '@atoll/core/encoding/json.js';
import type { IndexDefinition, KeyRange } from '@atoll/core/entity/index-definition.js';
import type { SessionCursors } from '@atoll/core/sessions/session-token.js';
import type { ListedRow } from '../entity-row.js';

/** How far an index is built. An index that is not stored has `{ isReady: false, done: 0, total: 0 }`. */
export interface IndexProgress {
  readonly isReady: boolean;
  /** Entities that the build has passed. */
  readonly done: number;
  /** Entities of the type when the build began. `done` can exceed it. */
  readonly total: number;
}

/** The place of an entity in the order of an index. It is the same in all regions. */
export interface IndexPosition {
  /** The key of `orderBy` as bytes that sort, at most `sortKeyBytesMax`. A client can send any bytes. */
  readonly sortKey: Uint8Array;
  readonly id: string;
}

export const sortKeyBytesMax = 300;

/**
 * One page of an index. The ascending order of `orderBy` is: null, false, true, numbers, strings by their
 * first `sortedTextBytesMax` bytes, and then arrays and objects, which are all equal. Equal keys are ordered
 * by the bytes of the id. `desc` reverses all of it. Keys and bounds have the form of `comparedKey`.
 *
 * `by` and `orderBy` are parts of the index's definition: the fields that a query compares for equality, and
 * the field that sorts.
 */
export interface IndexQuery {
  readonly index: IndexDefinition;
  /**
   * One key for each field of `by`, in that order, except for the field of `in`. Strings are well-formed.
   *
   * With `by: [shop, status]`, the open or paid orders of shop s1 are `where: ['s1']` and
   * `in: { place: 1, keys: ['open', 'paid'] }`.
   */
  readonly where: readonly Json[];
  /**
   * Alternative keys for the field `by[place]`, like SQL's `IN`. An entity that has several of them is found
   * once.
   */
  readonly in?: { readonly place: number; readonly keys: readonly Json[] } | undefined;
  /** Bounds on the field of `orderBy`, which the index must have. */
  readonly range?: KeyRange | undefined;
  /** The digits after the milliseconds, for each bound that has them: see `finerDigitsOfBound`. */
  readonly finerDigits?: Readonly<Partial<Record<keyof KeyRange, string>>> | undefined;
  readonly order: 'asc' | 'desc';
  /** Position of the last entity on the previous page. */
  readonly after?: IndexPosition | undefined;
  /** The most rows of the page. With 0, the page has no rows and no `next`. */
  readonly limit: number;
  /** The page ends when its states have so many bytes, but has at least one entity. */
  readonly bytesMax?: number | undefined;
  /** Requests a count of the entities that match `where` and `range`, on all pages, up to this number. */
  readonly countMax?: number | undefined;
  /** The limit of the count for each key of `in`. Default: `countMax`. */
  readonly countMaxPerKey?: number | undefined;
  /** Requests `IndexPage.totals`. The index must have totals, and the query no `range`. */
  readonly withTotals?: boolean | undefined;
}

/** The entities that have one key for each field of `by`. */
export interface IndexTotal {
  readonly count: number;
  /** In the order of the index's `totals`. Empty if the count is 0. */
  readonly sums: readonly number[];
}

/** The keys for all fields of `by`: once, or once for each key of `in`. */
export function keyGroupsOf({
  where,
  in: anyOf,
}: Pick<IndexQuery, 'where' | 'in'>): readonly (readonly Json[])[] {
  return anyOf ? anyOf.keys.map((key) => where.toSpliced(anyOf.place, 0, key)) : [where];
}

/** The result of a query, read from one snapshot of the database. */
export interface IndexPage {
  readonly kind: 'page';
  readonly rows: readonly ListedRow[];
  /** The position of each row. */
  readonly positions: readonly IndexPosition[];
  /** Position of the last row if more entities match; otherwise `undefined`. */
  readonly next: IndexPosition | undefined;
  /** The number of matching entities on all pages; `undefined` without `countMax`. */
  readonly count: number | undefined;
  /** The count for each key of `in`, in that order; `undefined` without `in` or `countMax`. */
  readonly counts: readonly number[] | undefined;
  /** One for each of `keyGroupsOf`; `undefined` without `withTotals`. */
  readonly totals: readonly IndexTotal[] | undefined;
  /**
   * Per shard and actor, the last stored event that is neither pending nor quarantined. If us:7 is pending
   * and us:8 is applied, this is 8, while the cursor `applied` is 6. The page can show us:8, so the reader's
   * session has to include it. Streams and shards without any such event are absent.
   */
  readonly lastApplied: SessionCursors;
}

/**
 * The indexes in a region's database (PROTOCOL §14). Each commit maintains all stored indexes, whichever
 * process sends it. Several processes may call each method at the same time.
 */
export interface IndexStore {
  /**
   * Stores the definitions that are new, and notes that all of them are declared now. It does not wait long
   * for other transactions: a new definition may stay unstored, and the caller retries the call.
   */
  declareIndexes(indexes: readonly IndexDefinition[]): Promise<void>;
  /**
   * Does one short step of the build, and stores its progress. Changes nothing if the index is ready or not
   * stored.
   *
   * @returns the progress after the step
   */
  buildIndex(index: IndexDefinition): Promise<IndexProgress>;
  /**
   * Requests that the totals of a type are counted again, unless that is in progress. `buildIndex` then does
   * the steps, and reports the index as not ready. Queries continue to use it.
   */
  recountTotals(type: string): Promise<void>;
  /**
   * Does one short step of removing the indexes that no process has declared for `unusedMillis`, by the clock
   * of the database.
   *
   * @returns whether more is left to remove
   */
  removeUnusedIndexes(unusedMillis: number): Promise<boolean>;
  /**
   * Checks that the index is ready in the snapshot that it reads. After a repair, its totals are not ready
   * until `buildIndex` has counted them again.
   */
  queryIndex(
    query: IndexQuery,
  ): Promise<IndexPage | { readonly kind: 'not-ready'; readonly progress: IndexProgress }>;
}
