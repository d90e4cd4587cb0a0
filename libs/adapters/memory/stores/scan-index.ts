import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import {
  compareFinerDigits,
  keysOf,
  matchesWhere,
  type KeyRange,
} from '@atoll/core/entity/index-definition.js';
import { compareInIndex, compareSortKeys, sortKeyOf } from '@atoll/core/entity/index-order.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import { keyGroupsOf, type IndexPosition, type IndexQuery } from '@atoll/engine/ports/stores/index-store.js';

/** The entities that match `where`, `in` and `range`, in the order of the query. */
export function scanIndex(
  entities: readonly EntityRow[],
  query: IndexQuery,
): readonly { readonly row: EntityRow; readonly position: IndexPosition }[] {
  const { index, order } = query;
  const groups = keyGroupsOf(query);
  return entities
    .flatMap((row) => {
      const value = parseJson(row.value ?? '{}') as JsonObject;
      const [key = null] = index.orderBy ? keysOf(index.orderBy, value[index.orderBy.fieldKey]) : [];
      const stored = index.orderBy && (value[index.orderBy.fieldKey] ?? index.orderBy.missing);
      if (!groups.some((where) => matchesWhere(index, where, value))) return [];
      if (!isInRange(key, stored, query)) return [];
      return [{ row, position: { sortKey: sortKeyOf(key, utf8), id: row.entity.id } }];
    })
    .sort((a, b) => compareInIndex(a.position, b.position, order));
}

function isInRange(key: Json, stored: Json, { range = {}, finerDigits = {} }: IndexQuery): boolean {
  const holds = (side: keyof KeyRange, signs: readonly number[]): boolean => {
    const bound = range[side];
    if (bound === undefined) return true;
    const sign = compareSortKeys(sortKeyOf(key, utf8), sortKeyOf(bound, utf8));
    return (
      typeof bound === typeof key && signs.includes(sign || compareFinerDigits(stored, finerDigits[side]))
    );
  };
  return holds('gt', [1]) && holds('gte', [0, 1]) && holds('lt', [-1]) && holds('lte', [-1, 0]);
}

function utf8(text: string): Uint8Array {
  return Buffer.from(text);
}
