import type * as api from '@atoll/api/types.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { chunksOf } from '@atoll/core/encoding/collections.js';
import type { IndexFields, IndexWhere, SummedFields } from '@atoll/schema';
import { checkedOptions } from '../../base/check-arguments.js';
import { rejectUndefined } from '../../base/reject-undefined.js';
import { readOptionNames, type Consistency, type ReadOptions } from '../../session/reads.js';
import type { SessionContext } from '../../session/session-context.js';
import { concurrentPartsMax, partsOf } from './merged-pages.js';
import { sendQuery } from './queries.js';

/** The entities that have one key of an index with `totals`. */
export interface Total<Field extends string = string> {
  readonly count: number;
  /**
   * The sum of each field in `totals`. Decimals are added exactly, and the sum is rounded once, so a sum
   * beyond 2^53 loses digits. An entity without a value adds the default of the field, or 0.
   */
  readonly sums: Readonly<Record<Field, number>>;
  /** Only if the region may be missing writes that the session has seen, as after a failover. */
  readonly syncing?: true;
}

export type TotalsOptions = ReadOptions<Exclude<Consistency, 'strong'>>;

/** The arguments of `totals` for one key. An index without `by` needs none. */
export type OneKey<E, I> = [IndexFields<E, I>] extends [never]
  ? [query?: TotalsOptions]
  : [query: { readonly where: IndexWhere<E, I>; readonly in?: undefined } & TotalsOptions];

/** The result of `totals` for the `Lists` of `in`. */
export type TotalOfEach<E, I, Lists> = readonly (Total<SummedFields<E, I>> & {
  readonly value: IndexWhere<E, I>[keyof Lists & keyof IndexWhere<E, I>];
})[];

/** The region explains why it rejects `range` and `filter`. */
const keyNames = ['where', 'in', 'range', 'filter'] as const;

export type AnyTotalsQuery = TotalsOptions & Pick<api.EntityQuery, (typeof keyNames)[number]>;

export async function readTotals(
  context: SessionContext,
  { type, index }: { readonly type: string; readonly index: string },
  given: AnyTotalsQuery,
): Promise<Total | readonly Total[]> {
  const { consistency, maxWaitMillis, ...keys } = checkedOptions(given, [...keyNames, ...readOptionNames]);
  rejectUndefined(keys);
  const readPart = async (query: api.EntityQuery): Promise<readonly Total[]> => {
    const { result, syncing } = await context.read(type, { consistency, maxWaitMillis }, (region, call) =>
      sendQuery(region, type, query, call),
    );
    return (result.totals ?? []).map((total) => (syncing ? { ...total, syncing } : total));
  };
  const totals: Total[] = [];
  for (const parts of chunksOf(partsOf({ ...keys, index, totals: true, limit: 0 }), concurrentPartsMax))
    totals.push(...(await Promise.all(parts.map(readPart))).flat());
  if (keys.in) return totals;
  assert(totals[0] !== undefined, 'a query without `in` has one total');
  return totals[0];
}
