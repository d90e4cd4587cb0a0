import type { JsonObject } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { keysOf, matchesWhere } from '@atoll/core/entity/index-definition.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { IndexQuery, IndexTotal } from '@atoll/engine/ports/stores/index-store.js';

/** The total of one key, by a scan. */
export function totalOf(
  entities: readonly EntityRow[],
  { index, where }: Pick<IndexQuery, 'index' | 'where'>,
): IndexTotal {
  const values = entities
    .map(({ value }) => parseJson(value ?? '{}') as JsonObject)
    .filter((value) => matchesWhere(index, where, value));
  const amounts = (values.length === 0 ? [] : (index.totals ?? [])).map((field) =>
    values.flatMap((value) => keysOf(field, value[field.fieldKey])).filter((key) => typeof key === 'number'),
  );
  return { count: values.length, sums: amounts.map(exactSum) };
}

/** Adds the decimals that JSON shows, and rounds once, as `numeric` in Postgres does: 0.1 + 0.2 is 0.3. */
function exactSum(numbers: readonly number[]): number {
  const decimals = numbers.map((number) => {
    const [, whole = '', fraction = '', power] = /^(-?\d)\.?(\d*)e(.+)$/.exec(number.toExponential()) ?? [];
    return { digits: BigInt(whole + fraction), exponent: Number(power) - fraction.length };
  });
  const least = decimals.reduce((min, { exponent }) => Math.min(min, exponent), 0);
  let sum = 0n;
  for (const { digits, exponent } of decimals) sum += digits * 10n ** BigInt(exponent - least);
  return Number(`${sum}e${least}`);
}
