import { crc32 } from 'node:zlib';
import type { Json, Seen } from '@atoll/api/types.js';
import {
  digestOf,
  knownLengthMax,
  type ListResult,
  type ListRow,
  type ListUpdate,
} from '@atoll/client/internal';

const bucketsMax = 32;
const bucketDigestLength = 10;

/** The streams of a shared list get the same objects. */
const rowDigests = new WeakMap<ListRow, string>();

/**
 * Hashes the content of a row. Its version is not enough, because a release can change a value without a new
 * version.
 */
function digestOfRow(row: ListRow): string {
  const digest = rowDigests.get(row) ?? digestOf(row as unknown as Json);
  rowDigests.set(row, digest);
  return digest;
}

/**
 * The rows that a browser has of one list. The next stream may reach another process, so the browser carries
 * a summary, `known`: the rows are spread over buckets by their ids, and each bucket has a digest. A digest
 * per row would make requests too large for firewalls.
 */
export class SentRows {
  private sent:
    { readonly rows: ReadonlySet<string>; readonly ids: string; readonly rest: string } | undefined;
  /**
   * The ids of the rows that were sent. Rows that left the list stay here, because a query can be faster than
   * the notification of an erasure.
   */
  private readonly shownIds = new Set<string>();
  /** The erasures to send with the next update, by entity id. */
  private readonly erasures = new Map<string, Seen>();
  private readonly bucketCount: number;

  /** @param listCount the lists of a stream share `knownLengthMax` */
  constructor(
    private readonly known: string,
    listCount: number,
  ) {
    this.bucketCount = Math.min(bucketsMax, Math.floor(knownLengthMax / bucketDigestLength / listCount));
  }

  /** `undefined` if the browser has this result: an event would announce the change of a hidden row. */
  updateTo(
    { rows, hasMore, fields, index }: ListResult,
    isIncomplete: boolean,
  ): Omit<ListUpdate, 'query'> | undefined {
    const before = this.sent;
    const had = before?.rows ?? this.knownOf(rows);
    const changed = rows.filter((row) => !had.has(digestOfRow(row)));
    const ids = rows.map(({ id }) => id);
    for (const id of ids) this.shownIds.add(id);
    this.sent = {
      rows: new Set(rows.map(digestOfRow)),
      ids: digestOf(ids),
      rest: JSON.stringify([hasMore, isIncomplete, fields, index]),
    };
    const hasOtherIds = this.sent.ids !== before?.ids;
    if (changed.length === 0 && !hasOtherIds && this.sent.rest === before?.rest) return undefined;
    const known = bucketsOf(rows, this.bucketCount).map(digestOfBucket).join('');
    const erasedRows = [...this.erasures].map(([id, erased]) => ({ id, erased }));
    this.erasures.clear();
    return {
      rows: changed,
      ...(hasOtherIds && { ids }),
      ...(erasedRows.length > 0 && { erasedRows }),
      hasMore,
      fields,
      index,
      isIncomplete,
      known,
    };
  }

  /** False, and without effect, if the browser never had the row. It may be hidden from the user. */
  noteErasure(id: string, erased: Seen): boolean {
    if (!this.shownIds.has(id)) return false;
    this.erasures.set(id, erased);
    this.outdate();
    return true;
  }

  /** Makes the next result an update, even if it is the same. */
  outdate(): void {
    this.sent &&= { ...this.sent, rest: '' };
  }

  private knownOf(rows: readonly ListRow[]): ReadonlySet<string> {
    const { known } = this;
    const buckets = bucketsOf(rows, Math.min(bucketsMax, Math.floor(known.length / bucketDigestLength)));
    return new Set(
      buckets
        .filter((bucket, at) => known.startsWith(digestOfBucket(bucket), at * bucketDigestLength))
        .flat(),
    );
  }
}

function bucketsOf(rows: readonly ListRow[], length: number): readonly (readonly string[])[] {
  const buckets = Array.from({ length }, (): string[] => []);
  for (const row of rows) buckets[crc32(row.id) % length]?.push(digestOfRow(row));
  return buckets;
}

function digestOfBucket(bucket: readonly string[]): string {
  return digestOf(bucket).slice(0, bucketDigestLength);
}
