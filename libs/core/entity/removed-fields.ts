import type { Operation, ReadContext } from '../crdt/policy.js';
import { sameValue } from '../encoding/canonical-json.js';
import { isObject, type Json, type JsonObject } from '../encoding/json.js';
import { definitionOf } from '../policies/definition-of.js';
import { clearingOf } from '../policies/steps-between.js';
import { unwrittenValue } from './entity-state.js';
import type { EntityType, Field } from './entity-type.js';
import { inShape, type Shape } from './value-shape.js';

/*
 * A field that no release declares any more is still stored, applied and replicated, so a rollback loses nothing (ADR 0017). Only
 * what clients see and send depends on the removal, and all of that is decided here.
 */

/** Whether no release declares the type any more. */
export function isRemovedType({ fields }: EntityType): boolean {
  for (const { isRemoved } of fields.values()) if (!isRemoved) return false;
  return fields.size > 0;
}

/** By type: its fields of which clients may see less than is stored. */
const reducedFields = new WeakMap<EntityType, readonly (readonly [string, Field])[]>();

function reducedFieldsOf(type: EntityType): readonly (readonly [string, Field])[] {
  let reduced = reducedFields.get(type);
  if (!reduced) {
    reduced = [...type.fields].filter(([, { isRemoved, shape }]) => isRemoved ?? shape);
    reducedFields.set(type, reduced);
  }
  return reduced;
}

/** The value of an entity without its removed fields and properties. */
export function shownValue(type: EntityType, value: JsonObject): JsonObject {
  let shown: Record<string, Json> | undefined;
  for (const [name, { shape }] of reducedFieldsOf(type)) {
    const stored = value[name];
    const shaped = stored !== undefined && shape ? inShape(stored, shape) : undefined;
    if (shaped === stored) continue;
    shown ??= { ...value };
    if (shaped === undefined) delete shown[name];
    else shown[name] = shaped;
  }
  return shown ?? value;
}

/** The whole values of the fields in which `shownValue` leaves out something that was written. */
export function removedValues(type: EntityType, value: JsonObject): JsonObject {
  const found = reducedFieldsOf(type).flatMap(([name, field]) => {
    const stored = value[name] ?? null;
    const empty = field.shape ? inShape(stored, field.shape) : unwrittenValue(field);
    return stored === null || sameValue(stored, empty) ? [] : [[name, stored] as const];
  });
  return Object.fromEntries(found);
}

/** The change of a field in an event, without removed properties; `undefined` if the field is removed. */
export function shownChange(type: EntityType | undefined, field: string, change: Json): Json | undefined {
  const { isRemoved, shape } = type?.fields.get(field) ?? {};
  return isRemoved ? undefined : changeInShape(change, shape);
}

/** Only registers have a shape, and maps of them. */
function changeInShape(change: Json, shape: Shape | undefined): Json {
  if (!shape || !isObject(change)) return change;
  const { then, value } = change;
  if (then !== undefined) return { ...change, then: changeInShape(then, shape.others) };
  return value === undefined ? change : { ...change, value: inShape(value, shape) };
}

/**
 * What `set` means for a field that the code of this region does not declare. The present value changes nothing, so that a client
 * can send back what it has read. `null` clears a removed field.
 *
 * @returns the operations in its place; `undefined` if a client cannot send it; `permanent` if the policy cannot forget a value
 */
export function replaceUndeclared(
  field: Field,
  state: unknown,
  { op, value: wanted }: Operation,
  reader: ReadContext,
): readonly Operation[] | 'permanent' | undefined {
  if (op !== 'set' || wanted === undefined) return undefined;
  const { policy, fallback = null } = field;
  const value = policy.value(state);
  if (wanted !== null)
    return sameValue(wanted, policy.localValue?.(state, reader) ?? value ?? fallback) ? [] : undefined;
  if (sameValue(value, policy.value(policy.initial()))) return [];
  if (!field.isRemoved) return undefined;
  const steps = clearingOf(definitionOf(policy.description), value);
  return steps.length === 0 ? 'permanent' : steps.map(({ operation }) => operation);
}
