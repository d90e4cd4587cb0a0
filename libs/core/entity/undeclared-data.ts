/**
 * What an entity stores and the release does not declare: fields, and properties in the values of registers. `atoll clear` lists and
 * removes it (PROTOCOL §12).
 */
import { nameInKey } from '../crdt/field-key.js';
import { withoutUndeclared } from '../crdt/check-value.js';
import type { Operation, ValueSchema } from '../crdt/policy.js';
import { sameValue } from '../encoding/canonical-json.js';
import type { Json, JsonObject } from '../encoding/json.js';
import { definitionOf } from '../policies/definition-of.js';
import { isRegister, type PolicyDefinition } from '../policies/policy-definition.js';
import { siblingsOf } from '../policies/registers.js';
import { clearingOf } from '../policies/steps-between.js';
import { declaredField, declaredName, undeclaredField, type DeclaredField } from './declared-fields.js';
import type { EntityState } from './entity-state.js';
import type { EntityType } from './entity-type.js';

interface Undeclared {
  readonly field: DeclaredField;
  /** The whole value of the field. */
  readonly value: Json;
  /** Those that remove the data; none if the policy cannot forget a value. */
  readonly operations: () => readonly Operation[];
}

/** @param only default: all names */
function findUndeclared(
  type: EntityType,
  { fields }: Pick<EntityState, 'fields'>,
  only?: string,
): Undeclared[] {
  return [...fields].flatMap(([fieldKey, state]): Undeclared | [] => {
    const name = nameInKey(fieldKey);
    if (name !== (only ?? name)) return [];
    const declared = declaredName(type, fieldKey) && declaredField(type, name);
    const field = declared || undeclaredField(fieldKey);
    const { policy } = field;
    const [definition, value] = [definitionOf(policy.description), policy.value(state)];
    if (declared) {
      const operations = policy.valueSchema ? rewritesOf(definition, policy.valueSchema, value) : [];
      return operations.length > 0 ? { field, value, operations: () => operations } : [];
    }
    if (sameValue(value, policy.value(policy.initial()))) return [];
    return {
      field,
      value,
      operations: () => clearingOf(definition, value).map(({ operation }) => operation),
    };
  });
}

/** Writes the registers again without their undeclared properties. Siblings stay until a user or a write has replaced them. */
function rewritesOf(definition: PolicyDefinition, schema: ValueSchema, value: Json): readonly Operation[] {
  const { entry } = definition;
  if (entry)
    return Object.entries(value as JsonObject).flatMap(([key, inner]) =>
      rewritesOf(entry, schema, inner).map((then) => ({ op: 'at', key, then })),
    );
  if (!isRegister(definition) || (definition.kind === 'siblings' && siblingsOf(value).length > 1)) return [];
  const kept = withoutUndeclared(schema, value);
  return sameValue(kept, value) ? [] : [{ op: 'set', value: kept }];
}

/** By name: the whole values of the fields with undeclared data. */
export function undeclaredValues(type: EntityType, state: Pick<EntityState, 'fields'>): JsonObject {
  return Object.fromEntries(findUndeclared(type, state).map(({ field, value }) => [field.name, value]));
}

/** What the operation `clear` stands for; `undefined` if a policy cannot forget its value. */
export function clearingOperations(
  type: EntityType,
  state: EntityState,
  name: string,
): readonly { readonly field: DeclaredField; readonly operation: Operation }[] | undefined {
  const found = findUndeclared(type, state, name).map(({ field, operations }) =>
    operations().map((operation) => ({ field, operation })),
  );
  return found.some((operations) => operations.length === 0) ? undefined : found.flat();
}
