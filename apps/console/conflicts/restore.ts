import type { EntityTypeDescription, FieldOperation, Json, JsonObject } from '@atoll/api/types.js';
import { isObject } from '../entities/describe-change.js';

/**
 * The operations that bring back what a delete removed, and leave what was written since. Texts, values of own policies and
 * bounded counters are left out: no operation can add their old value to the present one.
 */
export function operationsToRestore(
  { fields }: EntityTypeDescription,
  removed: JsonObject,
  present: JsonObject | null,
): readonly FieldOperation[] {
  return Object.entries(removed).flatMap(([field, value]) =>
    operationsFor(fields[field]?.policy ?? null, value, present?.[field] ?? null).map(
      (operation) => ({ field, ...operation }) as FieldOperation,
    ),
  );
}

function operationsFor(policy: Json, removed: Json, present: Json): readonly JsonObject[] {
  if (!isObject(policy) || removed === null) return [];
  switch (policy['name']) {
    case 'last-writer-wins':
    case 'multi-value':
      return present === null ? [{ op: 'set', value: removed }] : [];
    case 'counter':
    case 'grow-only-counter':
      return removed === 0 ? [] : [{ op: 'increment', by: removed }];
    case 'max-register':
      return [{ op: 'raise', value: removed }];
    case 'min-register':
      return [{ op: 'lower', value: removed }];
    case 'ordered-status':
      return [{ op: 'advance', to: removed }];
    case 'flag':
      return removed === true ? [{ op: 'enable' }] : [];
    case 'add-wins-set':
    case 'remove-wins-set':
      return Array.isArray(removed) ? removed.map((element: Json) => ({ op: 'add', element })) : [];
    case 'add-wins-map':
      return Object.entries(isObject(removed) ? removed : {}).flatMap(([key, value]) =>
        operationsFor(policy['of'] ?? null, value, (isObject(present) ? present[key] : null) ?? null).map(
          (then) => ({ op: 'at', key, then }),
        ),
      );
    default:
      return [];
  }
}

/** An operation that changes nothing, but says that a user has seen the entity as it is. `undefined` if there is none. */
export function operationToConfirm(
  description: EntityTypeDescription,
  present: JsonObject | null,
): FieldOperation | undefined {
  const counters = ['counter', 'grow-only-counter'];
  for (const [field, { policy }] of Object.entries(description.fields)) {
    if (isObject(policy) && counters.includes(String(policy['name'])))
      return { field, op: 'increment', by: 0 };
    const value = present?.[field] ?? null;
    const [operation] = operationsFor(policy, value, null);
    if (operation === undefined) continue;
    const { op, key, then } = operation;
    // An increment at a key would count again.
    if (isObject(then) && then['op'] === 'increment')
      return { field, op: 'at', key: key ?? '', then: { op: 'increment', by: 0 } };
    return { field, op: String(op), ...operation };
  }
  return undefined;
}
