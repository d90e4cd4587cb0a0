import type { EntityQuery, Json, JsonObject } from '@atoll/api/types.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { isInRange, keysOf } from '@atoll/core/entity/index-definition.js';
import type { KeyShape } from '@atoll/core/policies/policy-definition.js';

const shapes: Readonly<Record<'by' | 'orderBy', readonly KeyShape[]>> = {
  by: ['value', 'siblings', 'elements'],
  orderBy: ['value', 'bounded'],
};

/**
 * False only if a query cannot return an entity with this value.
 *
 * @param orderBy the field of `range`; absent if it is not known
 */
export function mayMatch(
  value: JsonObject,
  { where, in: lists, range }: Pick<EntityQuery, 'where' | 'in' | 'range'>,
  orderBy?: string,
): boolean {
  const hasKey = (name: string, isWanted: (key: Json) => boolean): boolean =>
    keysInAnyShape(value[name], 'by').some(isWanted);
  for (const [name, wanted] of Object.entries(where ?? {}))
    if (!hasKey(name, (key) => sameValue(key, wanted))) return false;
  for (const [name, list] of Object.entries(lists ?? {}))
    if (!hasKey(name, (key) => list.some((wanted) => sameValue(key, wanted)))) return false;
  if (!range || orderBy === undefined) return true;
  return keysInAnyShape(value[orderBy], 'orderBy').some((key) => isInRange(key, range));
}

/** The client does not know the policies of the fields, so it looks for the keys of a value in every shape. */
export function keysInAnyShape(value: Json | undefined, use: keyof typeof shapes): readonly Json[] {
  return shapes[use].flatMap((shape) => keysOf({ shape, missing: null }, value));
}
