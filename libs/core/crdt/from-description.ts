import { canonicalText } from '../encoding/canonical-json.js';
import { isObject, propertyOf, type Json } from '../encoding/json.js';
import { makeByName } from './policies.js';
import type { AnyPolicy } from './policy.js';

/** The description of a policy without its value schemas. Only the region that accepts a value checks it. */
export function withoutValueSchemas(description: Json): Json {
  if (!isObject(description)) return description;
  const { schema: _schema, of, ...rest } = description;
  return of === undefined ? rest : { ...rest, of: withoutValueSchemas(of) };
}

/**
 * Makes the merge policy that a description belongs to, so that a region can apply a field which its code does not declare. The
 * policy accepts any value.
 *
 * @returns `undefined` for a custom policy, whose functions are not in the description, and for one that this release does not know
 */
export function policyFromDescription(description: Json): AnyPolicy | undefined {
  if (!isObject(description)) return undefined;
  const { name, of = null } = description;
  const make = typeof name === 'string' ? propertyOf(makeByName, name) : undefined;
  const policy = make?.(description, policyFromDescription(of));
  // Otherwise it has an option that this release does not know, or another version.
  const isSame =
    policy &&
    canonicalText(withoutValueSchemas(policy.description)) ===
      canonicalText(withoutValueSchemas(description));
  return isSame ? policy : undefined;
}
