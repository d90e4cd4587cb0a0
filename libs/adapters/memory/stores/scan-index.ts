import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import {
  keysOf,
  matchesWhere,
  sortedTextBytesMax,
  type KeyRange,
} from '@atoll/core/entity/index-definition.js';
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
      return [{ row, position: { sortKey: sortKeyOf(key), id: row.entity.id } }];
    })
    .sort((a, b) => comparePositions(a.position, b.position, order));
}

export function comparePositions(a: IndexPosition, b: IndexPosition, order: IndexQuery['order']): number {
  const ascending = Buffer.compare(a.sortKey, b.sortKey) || compareUtf8(a.id, b.id);
  return order === 'asc' ? ascending : -ascending;
}

function isInRange(key: Json, { gt, gte, lt, lte }: KeyRange): boolean {
  const holds = (bound: Json | undefined, signs: readonly number[]): boolean =>
    bound === undefined ||
    (typeof bound === typeof key && signs.includes(Buffer.compare(sortKeyOf(key), sortKeyOf(bound))));
  return holds(gt, [1]) && holds(gte, [0, 1]) && holds(lt, [-1]) && holds(lte, [-1, 0]);
}

/** The rank of the JSON type, and then bytes that sort like the values. */
function sortKeyOf(key: Json): Uint8Array {
  if (key === null) return Uint8Array.of(0);
  if (typeof key === 'boolean') return Uint8Array.of(1, Number(key));
  if (typeof key === 'string') return Uint8Array.of(3, ...Buffer.from(key).subarray(0, sortedTextBytesMax));
  if (typeof key !== 'number') return Uint8Array.of(4);
  const magnitude = Buffer.alloc(8);
  magnitude.writeDoubleBE(Math.abs(key));
  return key < 0 ? Uint8Array.of(2, 0, ...magnitude.map((byte) => ~byte)) : Uint8Array.of(2, 1, ...magnitude);
}
