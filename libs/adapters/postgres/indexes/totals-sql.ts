/**
 * Generates the SQL that keeps and reads the totals of an index (ADR 0031).
 *
 * A total is the sum over the entries of one key, and changes only if an entry was really added or deleted.
 * So merges, retries, erasures and expiry need no code. `numeric` adds exactly, so the order of the writes
 * does not matter.
 *
 * Each shard has its own row for a key. A commit has locked its shards, so it never waits for a total. With
 * one row per key, commits that change several keys would deadlock.
 */

/** Bytes of a key before its sort key: see `group_key` in `database-schema.ts`. */
export const groupKeyBytes = 20;

/** The variable that `addToTotal` needs in its function. */
export const totalVariable = 'remaining bigint;';

/** All properties are SQL. */
export interface TotalChange {
  /** The key of an entry. */
  readonly entry: string;
  readonly shard: string;
  readonly count: '-1' | '0' | '1';
  /** One for each summed field. */
  readonly amounts: readonly string[];
}

/** Neither the row of a key without entities nor the scale of a sum may show an erased amount. */
export function addToTotal({ entry, shard, count, amounts }: TotalChange): string {
  const key = `substr(${entry}, 1, ${groupKeyBytes})`;
  const sums = amounts.map((_, at) => `trim_scale(total.sums[${at + 1}] + excluded.sums[${at + 1}])`);
  const deleteIfEmpty = `
    if remaining = 0 then delete from atoll.index_total where key = ${key} and shard = ${shard}; end if;`;
  return `
    insert into atoll.index_total as total values (${count}, ${shard}, ${key}, array[${amounts.join()}]::numeric[])
    on conflict (key, shard) do update set count = total.count + excluded.count, sums = array[${sums.join()}]::numeric[]
    returning count into remaining; ${count === '-1' ? deleteIfEmpty : ''}`;
}

/** A count, and the sums as decimals. A key without entities has no sums. */
export type StoredTotal = readonly [count: number, sums: readonly string[]];

/** Selects a JSON array with a `StoredTotal` for each row of `bounds`. It reads at most one row per shard. */
export const totalOfEachGroup = `
  select json_agg(json_build_array(
    (select coalesce(sum(count), 0) from atoll.index_total where key = prefix),
    array(
      select sum(amount)::text from atoll.index_total, unnest(sums) with ordinality as summed (amount, at)
      where key = prefix group by at order by at)) order by place)
  from bounds`;
