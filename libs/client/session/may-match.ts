import type { Json, JsonObject } from '@atoll/api/types.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { keysOf, type Bound } from '@atoll/core/entity/index-definition.js';
import type { KeyShape } from '@atoll/core/policies/policy-definition.js';
import type { AnySelection } from './queries.js';

const shapes: readonly KeyShape[] = ['value', 'siblings', 'elements', 'bounded'];

/**
 * False only if a query cannot return an entity with this value. The client does not know the policies of the fields, so it
 * looks for keys in every shape.
 *
 * @param orderBy the field of `range`; absent if it is not known
 */
export function mayMatch(
  value: JsonObject,
  { where, in: lists, range }: AnySelection,
  orderBy?: string,
): boolean {
  const hasKey = (name: string, isWanted: (key: Json) => boolean): boolean =>
    shapes.some((shape) => keysOf({ shape, missing: null }, value[name]).some(isWanted));
  for (const [name, wanted] of Object.entries(where ?? {}))
    if (!hasKey(name, (key) => sameValue(key, wanted))) return false;
  for (const [name, list] of Object.entries(lists ?? {}))
    if (!hasKey(name, (key) => list.some((wanted) => sameValue(key, wanted)))) return false;
  if (!range || orderBy === undefined) return true;
  return hasKey(orderBy, (key) => {
    const holds = (bound: Bound | undefined, ...signs: readonly number[]): boolean =>
      bound === undefined || (typeof key === typeof bound && signs.includes(compare(key as Bound, bound)));
    return holds(range.gt, 1) && holds(range.gte, 0, 1) && holds(range.lt, -1) && holds(range.lte, -1, 0);
  });
}

/** -1, 0 or 1, for two values of one type. */
function compare(a: Bound, b: Bound): number {
  return Math.sign(typeof a === 'string' ? compareUtf8(a, String(b)) : Number(a) - Number(b));
}
