import type { ChangedInPeriod } from '@atoll/api/types.js';
import { outputOf } from '@atoll/core/crdt/check-value.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { isObject, propertyOf, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { PolicyDefinition } from '@atoll/core/policies/policy-definition.js';
import { siblingsOf } from '@atoll/core/policies/registers.js';
import type { LeftField } from '@atoll/core/policies/steps-between.js';
import { excerpt } from '@atoll/core/policies/unreachable-value.js';

interface EntityValues {
  readonly earlier: JsonObject | null;
  readonly present: JsonObject | null;
  /** See `ChangedEntity`. */
  readonly deletedUnits: JsonObject;
  readonly changedUndeclared: readonly string[];
}

interface RestorableField {
  /** Absent: the field stays as it is. */
  readonly value?: Json | undefined;
  /** Why it does not get its earlier value. */
  readonly reason?: string;
}

/**
 * The value that an undo writes. The region computes it, because only the region has the value schemas
 * (ADR 0032).
 */
export function restorableValue(
  type: EntityType,
  { earlier, present, deletedUnits, changedUndeclared }: EntityValues,
): Pick<ChangedInPeriod, 'restorable' | 'left'> {
  const restorable: Record<string, Json> = {};
  const left: LeftField[] = [];
  for (const [field, before] of Object.entries(earlier ?? {})) {
    const { value, reason } = restorableField(
      type.fields.get(field) as Field,
      before,
      present?.[field],
      deletedUnits[field],
    );
    if (value !== undefined) restorable[field] = value;
    if (reason !== undefined) left.push({ field, reason });
  }
  // Without an earlier value, the undo deletes the entity with all fields.
  for (const field of earlier ? changedUndeclared : [])
    left.push({ field, reason: 'the release in this region does not declare it' });
  return { restorable: earlier && restorable, left };
}

function restorableField(
  { policy, isRequired }: Field,
  earlier: Json,
  present: Json | undefined,
  deletedUnits: Json | undefined,
): RestorableField {
  const definition = definitionOf(policy.description);
  const now = present ?? definition.initial;
  if (definition.kind === 'units')
    return restorableUnits(earlier as JsonObject, now as JsonObject, deletedUnits);
  let rejected: Json | undefined;
  const value = acceptedPart(definition, earlier, present, (one) => {
    const output = outputOf(policy.valueSchema, one, 'all');
    if (output === undefined) rejected ??= one;
    return output;
  });
  // The entity must not come back without a required value. The region rejects this write, so the undo skips
  // the entity.
  if (isRequired && value === undefined) return { value: earlier };
  return {
    value,
    ...(rejected !== undefined && { reason: `its value schema no longer accepts ${excerpt(rejected)}` }),
  };
}

/**
 * Units stand for things that were sold or delivered, and an undo cannot take that back. It restores only
 * those that a delete has removed. Reservations have ended with the delete.
 */
function restorableUnits(
  earlier: JsonObject,
  present: JsonObject,
  deleted: Json | undefined,
): RestorableField {
  if (!isObject(deleted)) return present.value === earlier.value ? {} : { reason: 'it is a bounded counter' };
  const { value = null, reserved = 0 } = deleted;
  if (reserved !== 0)
    return { value, reason: `${excerpt(reserved)} units were reserved, and are not restored` };
  if (value === earlier.value) return { value };
  return { value, reason: `it gets the ${excerpt(value)} units that the delete removed` };
}

/**
 * The wanted value without the elements and entries that cannot be written. Such a part keeps its present
 * value.
 *
 * @param accept returns what a write would store, or `undefined`
 */
function acceptedPart(
  { kind, entry }: PolicyDefinition,
  wanted: Json,
  present: Json | undefined,
  accept: (value: Json) => Json | undefined,
): Json | undefined {
  if (present !== undefined && sameValue(wanted, present)) return wanted;
  if (entry) {
    const entries = Object.entries(wanted as JsonObject).flatMap(([key, inner]) => {
      const value = acceptedPart(entry, inner, propertyOf(present as JsonObject | undefined, key), accept);
      return value === undefined ? [] : [[key, value] as const];
    });
    return Object.fromEntries(entries);
  }
  if (kind === 'set') {
    const kept = new Set(present as readonly Json[] | undefined);
    return (wanted as readonly Json[])
      .map((one) => (kept.has(one) ? one : accept(one)))
      .filter((one) => one !== undefined);
  }
  const siblings = (kind === 'siblings' ? siblingsOf(wanted) : [wanted])
    .map(accept)
    .filter((one) => one !== undefined);
  if (siblings.length === 0) return present;
  return siblings.length === 1 ? siblings[0] : { siblings };
}
