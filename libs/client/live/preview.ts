/**
 * The effect of a change on a value, without the state of a merge policy. A new change has seen the whole
 * value, so nothing is concurrent with it. `preview.property.gate.spec.ts` compares this file with the
 * engine.
 */
import type { FieldOperation, Json, JsonObject } from '@atoll/api/types.js';
import { propertyOf } from '@atoll/core/encoding/json.js';
import { operationIn, type PolicyPreview } from '@atoll/core/policies/policy-definition.js';
import { previewOf } from '@atoll/core/policies/preview-of.js';
import type { FieldDescriptions, SyncChange } from './wire.js';

/** The innermost operation of nested maps. */
export interface Target {
  /** The field, and then the keys. */
  readonly path: readonly string[];
  readonly operation: JsonObject;
  readonly definition: PolicyPreview;
}

export function targetOf(fields: FieldDescriptions | undefined, outer: FieldOperation): Target {
  const path = [outer.field];
  let definition = definitionAt(fields, outer.field);
  let operation: JsonObject = outer;
  while (definition.entry && operation.op === 'at' && typeof operation.key === 'string' && operation.then) {
    path.push(operation.key);
    [definition, operation] = [definition.entry, operation.then as JsonObject];
  }
  return { path, operation, definition };
}

export function isSplice({ definition, operation }: Target): boolean {
  return definition.kind === 'text' && operation.op === 'splice';
}

/** True if the operations need `observed`. */
export function isBasedOnRead(fields: FieldDescriptions, operations: readonly FieldOperation[]): boolean {
  return operations
    .map((operation) => targetOf(fields, operation))
    .some((target) => isSplice(target) || target.definition.kind === 'siblings');
}

export function valueAt(value: Json | undefined, path: readonly string[]): Json {
  return path.reduce<Json>(
    (outer, key) => propertyOf(outer as JsonObject | null, key) ?? null,
    value ?? null,
  );
}

/**
 * The value after a change; `null` if the entity does not exist. An operation without a preview changes
 * nothing.
 */
export function preview(
  fields: FieldDescriptions,
  value: JsonObject | null,
  { kind, operations }: Pick<SyncChange, 'kind' | 'operations'>,
): JsonObject | null {
  if (kind === 'delete') return null;
  let result = value ?? initialEntity(fields);
  let exists = value !== null || operations.length === 0;
  for (const operation of operations) {
    const { field } = operation;
    const definition = definitionAt(fields, field);
    const defined = operationIn(definition, operation);
    const next = defined?.preview(result[field] ?? definition.initial, operation);
    if (next === undefined) continue;
    result = { ...result, [field]: next ?? fields[field]?.fallback ?? null };
    exists ||= !defined?.onlyRemoves?.(operation);
  }
  // A region does not create an entity without its required fields.
  const isComplete =
    value !== null || !Object.keys(fields).some((field) => fields[field]?.required && result[field] === null);
  return exists && isComplete ? result : null;
}

function definitionAt(fields: FieldDescriptions | undefined, field: string): PolicyPreview {
  return previewOf(propertyOf(fields, field)?.policy);
}

export function initialEntity(fields: FieldDescriptions): JsonObject {
  return Object.fromEntries(
    Object.entries(fields).map(([field, { policy, fallback }]) => [
      field,
      previewOf(policy).initial ?? fallback,
    ]),
  );
}
