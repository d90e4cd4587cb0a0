import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { keysOf, matchesWhere, type KeyRange } from '@atoll/core/entity/index-definition.js';
import { compareInIndex, compareSortKeys, sortKeyOf } from '@atoll/core/entity/index-order.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import { keyGroupsOf, type IndexPosition, type IndexQuery } from '@atoll/engine/ports/stores/index-store.js';

/** The entities that match `where`, `in` and `range`, in the order of the query. */
export function scanIndex(
  entities: readonly EntityRow[],
  query: IndexQuery,
): readonly { readonly row: EntityRow; readonly position: IndexPosition }[] {
  const { index, range = {}, order } = query;
  const groups = keyGroupsOf(query);
  return entities
    .flatMap((row) => {
      const value = parseJson(row.value ?? '{}') as JsonObject;
      const [key = null] = index.orderBy ? keysOf(index.orderBy, value[index.orderBy.fieldKey]) : [];
      if (!groups.some((where) => matchesWhere(index, where, value)) || !isInRange(key, range)) return [];
      return [{ row, position: { sortKey: sortKeyOf(key, utf8), id: row.entity.id } }];
    })
    .sort((a, b) => compareInIndex(a.position, b.position, order));
}

function isInRange(key: Json, { gt, gte, lt, lte }: KeyRange): boolean {
  const holds = (bound: Json | undefined, signs: readonly number[]): boolean =>
    bound === undefined ||
    (typeof bound === typeof key &&
      signs.includes(compareSortKeys(sortKeyOf(key, utf8), sortKeyOf(bound, utf8))));
  return holds(gt, [1]) && holds(gte, [0, 1]) && holds(lt, [-1]) && holds(lte, [-1, 0]);
}

function utf8(text: string): Uint8Array {
  return Buffer.from(text);
}
