import type { EntityQuery, Json, JsonObject } from '@atoll/api/types.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { comparedBound, isInRange, keysOf } from '@atoll/core/entity/index-definition.js';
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
  const hasAny = (name: string, list: readonly unknown[]): boolean => {
    const wanted = list.map(asTime);
    return keysInAnyShape(value[name], 'by')
      .map(asTime)
      .some((key) => wanted.some((one) => sameValue(key, one)));
  };
  for (const [name, wanted] of Object.entries(where ?? {})) if (!hasAny(name, [wanted])) return false;
  for (const [name, list] of Object.entries(lists ?? {})) if (!hasAny(name, list)) return false;
  if (!range || orderBy === undefined) return true;
  // Only the region knows whether the field has times.
  const bounds = Object.fromEntries(Object.entries(range).map(([side, bound]) => [side, asSent(bound)]));
  return keysInAnyShape(value[orderBy], 'orderBy').some(
    (key) => isInRange(key, bounds) || isInRange(key, bounds, 'some'),
  );
}

/** A `Date` is sent as a string. */
export function asSent(key: unknown): Json {
  const { toJSON } = Object(key) as { readonly toJSON?: unknown };
  return (typeof toJSON === 'function' ? toJSON.call(key) : key) as Json;
}

/** The key that the region compares if the field has times. */
export function asTime(key: unknown): Json {
  const sent = asSent(key);
  return typeof sent === 'string' ? comparedBound('some', sent) : sent;
}

/**
 * The client does not know the policies of the fields, so it looks for the keys of a value in every shape.
 */
export function keysInAnyShape(value: Json | undefined, use: keyof typeof shapes): readonly Json[] {
  return shapes[use].flatMap((shape) => keysOf({ shape, missing: null }, value));
}
