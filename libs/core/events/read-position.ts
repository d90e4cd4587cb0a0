/** The offsets in a Kafka partition, from `earliest` up to but not including `end`. */
export interface Offsets {
  readonly earliest: number;
  readonly end: number;
}

export interface StartRule<Item> {
  /** Whether the reader is missing a part of the record. */
  readonly isMissing: (record: Item) => boolean;
  /**
   * Requests can overtake each other, so a missing record can lie before one that the reader has. If the
   * reader has this number of consecutive records, it also has all earlier ones. At least 1.
   */
  readonly overlapRecords: number;
}

/**
 * Where a partition is read. Reading begins at the first record that the reader is missing, which an
 * exponential search finds from the end (PROTOCOL §13). It fetches at most four times the missing records and
 * the overlap, however long the partition is.
 *
 *     earliest          3rd attempt         2nd       1st       end
 *     │ · · · · · · · · · │ · · · · · · · m m │ m m m m │ m m m m │
 *                          ╰─ overlap ─╯  ╰─ delivered from here
 */
export class ReadPosition<Item extends { readonly offset: string }> {
  /** The offset to fetch. */
  next: number;
  /**
   * The offset at which the current attempt began; `undefined` once the search has ended. Records before
   * `range.end` are skipped until one is missing.
   */
  private attempt: number | undefined;

  /** @param rule absent: reading begins at the earliest record */
  constructor(
    private readonly range: Offsets,
    private readonly rule?: StartRule<Item>,
  ) {
    this.next = Math.max(range.earliest, range.end - (rule?.overlapRecords ?? Infinity));
    this.attempt = this.next;
  }

  /**
   * False if retention has deleted the next record, or the partition was created again or has lost its end.
   */
  isWithin({ earliest, end }: Offsets): boolean {
    return this.next >= earliest && this.next <= end;
  }

  /**
   * @param records fetched from `next` on
   * @param after the offset that follows them
   * @returns those to deliver
   */
  advance(records: readonly Item[], after: number): readonly Item[] {
    const { attempt, rule } = this;
    const { earliest, end } = this.range;
    this.next = after;
    if (attempt === undefined || !rule) return records;
    const first = records.findIndex((record) => Number(record.offset) >= end || rule.isMissing(record));
    if (first < 0) return [];
    if (attempt === earliest || Number(records[first]?.offset) - attempt >= rule.overlapRecords) {
      this.attempt = undefined;
      return records.slice(first);
    }
    this.next = this.attempt = Math.max(earliest, attempt - (end - attempt));
    return [];
  }
}
