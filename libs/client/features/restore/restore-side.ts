import type {
  Conflict,
  ConflictPlace,
  ConflictSide,
  EntityTypeDescription,
  FieldOperation,
  ListedEntity,
} from '@atoll/api/types.js';
import { sameValue } from '@atoll/core/encoding/canonical-json.js';
import { propertyOf, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import {
  operationIn,
  type Operation,
  type PolicyDefinition,
} from '@atoll/core/policies/policy-definition.js';
import { atKeys, innermost, valueAt } from '@atoll/core/policies/resolve-operation.js';
import { stepsBetween, type LeftField } from '@atoll/core/policies/steps-between.js';
import { UnreachableValue } from '@atoll/core/policies/unreachable-value.js';
import { findUniqueObstacle, isUnique } from './unique-fields.js';

/** The entity as the user saw it. */
type Present = Pick<ListedEntity, 'value' | 'version'>;

interface Plan {
  readonly operations: readonly FieldOperation[];
  /** The write does not bring back these fields, or only a part of them. */
  readonly left: readonly LeftField[];
}

interface Write extends Plan {
  readonly kind: 'update' | 'delete';
  /** The mutation id to use instead of a new one. The same restore by the same caller is then a retry. */
  readonly mutationId?: string;
  /**
   * The only region that may receive the write. It is set for a counter or a text, which a concurrent restore
   * could replace or double. `If-Match` prevents that only within one region.
   */
  readonly region?: string;
}

/** `outdated`: read the conflict and the entity again. */
export type Restoration = Write | { readonly kind: 'outdated' | 'impossible'; readonly reason: string };

/**
 * The ordinary write that brings back one side of a conflict. Send it with `restoring`, and `present.version`
 * as `observed`, and `conditionOfRestore`. It then replaces no value that the user has not seen, and a region
 * does not execute it twice.
 *
 * @param conflict from a query that names its entity. Other queries do not return what a delete removed
 */
export function restoreSide(
  type: EntityTypeDescription,
  conflict: Conflict,
  side: ConflictSide,
  present: Present,
): Restoration {
  const restoration = restoreDeclared(type, conflict, side, present);
  if (restoration.kind === 'update' && present.value === null) {
    const reason = findUniqueObstacle(type);
    if (reason !== undefined) return { kind: 'impossible', reason };
  }
  const left = (side.undeclared ?? []).map((field) => ({ field, reason: notDeclared }));
  if (left.length === 0 || restoration.kind === 'outdated') return restoration;
  return 'reason' in restoration
    ? { ...restoration, reason: `${restoration.reason}; ${describeReasons(left)}` }
    : { ...restoration, left: [...restoration.left, ...left] };
}

const notDeclared = 'the release in this region does not declare it';

/**
 * The write for another region than the one that it was planned in. That region may run an older release, and
 * would reject the whole write for one field that it does not declare.
 *
 * @param type the entity type, as that region describes it
 */
export function fitToRelease(
  write: Write,
  region: string,
  type: EntityTypeDescription | undefined,
): Restoration {
  const written = new Set(write.operations.map(({ field }) => field));
  const unique = [...written].find((field) => propertyOf(type?.fields ?? {}, field)?.claims !== undefined);
  if (unique !== undefined)
    return { kind: 'impossible', reason: describeReasons([{ field: unique, reason: isUnique }]) };
  const missing = [...written].filter((field) => !Object.hasOwn(type?.fields ?? {}, field));
  if (missing.length === 0) return write;
  const reason = `the restore goes to ${region}, whose release does not declare it`;
  const left = [...write.left, ...missing.map((field) => ({ field, reason }))];
  const operations = write.operations.filter(({ field }) => !missing.includes(field));
  if (operations.length > 0) return { ...write, operations, left };
  return { kind: 'impossible', reason: `${describeReasons(left)}; retry after the deploy` };
}

function describeReasons(left: readonly LeftField[]): string {
  return left.map(({ field, reason }) => `field "${field}": ${reason}`).join('; ');
}

function restoreDeclared(
  type: EntityTypeDescription,
  conflict: Conflict,
  side: ConflictSide,
  present: Present,
): Restoration {
  const isOpen = conflict.metBy === null;
  if (isOpen && conflict.version !== present.version)
    return { kind: 'outdated', reason: 'the entity has changed; read it and its conflicts again' };
  if (side.kind === 'delete') {
    // If the delete has won, an entity that exists was created after it.
    if (side.kept && present.value !== null) return keepPresent(type, present);
    return { kind: 'delete', operations: [], left: [] };
  }
  if (isOpen && conflict.field === '*') return restoreEntity(type, conflict, side, present);
  const text = savedTextOf(conflict, side);
  if (text !== undefined) return restoreText(conflict, text);
  const reset = conflict.field === '*' ? undefined : restoreCounter(type, conflict, side, present);
  if (reset) return { kind: 'update', operations: [reset], left: [] };
  // The write that met a past conflict may have brought the increment back.
  return updateOf(type, conflict, writeAgain(type, side, present.value === null));
}

/** Maximum length of a path as JSON. A header must carry it, with up to six bytes per character. */
const pathLengthMax = 1_000;

/**
 * The condition of a restore, as options of the write. The region that executes the write checks it, so no
 * decision of another user can come between the check and the write. An open conflict in a field depends only
 * on its place; all others on the whole entity.
 *
 * @param version what the user saw. The write must have it as `observed`
 */
export function conditionOfRestore(
  { field, path, metBy, sides }: Conflict,
  version: string,
): { readonly conditions: JsonObject } | { readonly ifMatch: string } {
  const isInField = field !== '*' && sides.every(({ kind }) => kind === 'update');
  return metBy === null && isInField && JSON.stringify(path).length <= pathLengthMax
    ? { conditions: { open: { field, path: [...path] } } }
    : { ifMatch: version };
}

/**
 * The fields on which the restore of a past conflict depends, for the condition `unchanged` in place of
 * `If-Match`. `undefined` for an open conflict, if it depends on the whole entity, or if `value` does not
 * have these fields.
 */
export function fieldsOfPastRestore(
  { metBy }: Conflict,
  { kind, operations }: Write,
  value: JsonObject | null,
): readonly string[] | undefined {
  if (metBy === null || kind === 'delete' || value === null) return undefined;
  const fields = [...new Set(operations.map((operation) => operation.field))];
  return fields.every((name) => Object.hasOwn(value, name)) ? fields : undefined;
}

/** The text that a side has saved; `undefined` in other conflicts, and if the region could not compute it. */
export function savedTextOf({ field, path }: ConflictPlace, { value }: ConflictSide): string | undefined {
  const text = field === '*' ? undefined : valueAt(value ?? null, [field, ...path]);
  return typeof text === 'string' ? text : undefined;
}

/** It ends the conflict also if that text already shows. */
export function restoreText({ field, path }: Conflict, value: string): Restoration {
  return { kind: 'update', operations: [{ field, ...atKeys(path, { op: 'set', value }) }], left: [] };
}

/**
 * Sets a counter to the number that a side gave it. If that side is the present base, the counter keeps its
 * value, with the later increments. Increments do not change a conflict, so the reset has its own condition.
 *
 * @returns `undefined` if the side has set no counter
 */
function restoreCounter(
  { fields }: EntityTypeDescription,
  { field, path, metBy }: Conflict,
  { changes, kept }: ConflictSide,
  present: Present,
): FieldOperation | undefined {
  const definition = definitionOf(propertyOf(fields, field)?.policy);
  const operations = changes.flatMap(({ change }) => definition.operationOf(change) ?? []);
  if (!operations.some((operation) => isReset(definition, operation))) return undefined;
  const written = operations.reduce<Json>(
    (value, operation) => operationIn(definition, operation)?.preview(value, operation) ?? value,
    definition.initial,
  );
  const from = valueAt(present.value, [field, ...path]) ?? 0;
  const to = kept && metBy === null ? from : (valueAt(written, path) ?? 0);
  return { field, ...atKeys(path, { op: 'reset', from, to }) };
}

function isReset(definition: PolicyDefinition, operation: Operation): boolean {
  return innermost(definition, operation).operation.op === 'reset';
}

/** Whether writing the operation twice has twice its effect. */
function canCountTwice(definition: PolicyDefinition, operation: Operation): boolean {
  if (!definition.addsUp || isReset(definition, operation)) return false;
  return operationIn(definition, operation)?.onlyRemoves?.(operation) !== true;
}

/** Plans the restore of an edit that is in an open conflict with a delete. */
function restoreEntity(
  type: EntityTypeDescription,
  conflict: Conflict,
  edit: ConflictSide,
  present: Present,
): Restoration {
  if (conflict.removed === undefined)
    return {
      kind: 'impossible',
      reason: 'the conflict does not have the deleted values; list the conflicts with the id of the entity',
    };
  // All kept edits give the same operations.
  const { dot } = edit.kept ? (conflict.sides[0] ?? edit) : edit;
  const mutationId = `restore:${dot}`;
  const whole = planEntity(type, conflict, edit, present);
  if (whole === undefined) {
    const write = edit.kept
      ? keepPresent(type, present)
      : updateOf(type, conflict, writeAgain(type, edit, true), mutationId);
    const reason = 'the rest of the entity is unknown or was written again; a point-in-time read may have it';
    return 'reason' in write ? write : { ...write, left: [...write.left, { field: '*', reason }] };
  }
  const isComplete = whole.operations.length === 0 && whole.left.length === 0;
  if (isComplete) return keepPresent(type, { ...present, value: present.value ?? edit.value ?? null });
  return updateOf(type, conflict, whole, mutationId);
}

function updateOf(
  { fields }: EntityTypeDescription,
  conflict: Conflict,
  plan: Plan,
  mutationId?: string,
): Restoration {
  if (plan.operations.length === 0) {
    const reason = describeReasons(plan.left) || 'the side has no change that can be written';
    return { kind: 'impossible', reason };
  }
  const addsUp = plan.operations.some(({ field }) => definitionOf(fields[field]?.policy).addsUp);
  const region = addsUp ? regionOfDelete(conflict) : undefined;
  return { kind: 'update', ...plan, ...(mutationId && { mutationId }), ...(region && { region }) };
}

/** The same for all users, whichever edits their regions have received, and whichever side they choose. */
function regionOfDelete({ sides }: Conflict): string | undefined {
  return sides.flatMap(({ kind, region }) => (kind === 'delete' ? [region] : [])).sort()[0];
}

/**
 * A write that changes no value. It ends a conflict with a delete. Send it like the result of `restoreSide`.
 */
export function keepPresent(type: EntityTypeDescription, { value }: Present): Restoration {
  if (value === null) return { kind: 'delete', operations: [], left: [] };
  // A register without a value comes last: its write could replace a concurrent first value, or store the
  // default.
  const rank = ([field, one]: [string, Json]): number => Number(writtenValue(type, field, one) === null);
  const entries = Object.entries(value).sort((a, b) => rank(a) - rank(b));
  const { operations } = planFields(type, entries, (definition, one) => {
    const touch = definition.touch(one ?? definition.initial);
    return touch ? [touch] : [];
  });
  if (operations.length > 0) return { kind: 'update', operations: operations.slice(0, 1), left: [] };
  return { kind: 'impossible', reason: 'every operation would change the entity; make any change instead' };
}

/** @returns `undefined` if only the edit can come back */
function planEntity(
  type: EntityTypeDescription,
  { withoutDelete }: Conflict,
  edit: ConflictSide,
  present: Present,
): Plan | undefined {
  if (edit.kept) return withoutDelete ? planValue(type, present, withoutDelete) : undefined;
  // The value of a lost edit would replace an entity that was created after the delete.
  return edit.value && present.value === null ? planValue(type, present, edit.value) : undefined;
}

function writeAgain(type: EntityTypeDescription, side: ConflictSide, mayCount: boolean): Plan {
  const changes = side.changes
    .filter((one, at) => !isRemovalBeforeWrite(type, one, side.changes[at + 1]))
    .map(({ field, change }) => [field, change] as const);
  return planFields(type, changes, (definition, change) => {
    const operation = definition.operationOf(change);
    if (operation === undefined) throw new UnreachableValue('its policy cannot write this change again');
    if (!mayCount && canCountTwice(definition, operation))
      throw new UnreachableValue('the increment could count twice');
    return [operation];
  });
}

type SideChange = ConflictSide['changes'][number];

/**
 * A region removes a quantity below 1 before it writes the line. If a restore repeated that removal, it would
 * take the present quantity.
 */
function isRemovalBeforeWrite(
  { fields }: EntityTypeDescription,
  { field, change }: SideChange,
  next: SideChange | undefined,
): boolean {
  const definition = definitionOf(propertyOf(fields, field)?.policy);
  const [first, second] = [change, next?.field === field ? next.change : null].map((one) => {
    const operation = definition.operationOf(one);
    return operation && innermost(definition, operation);
  });
  if (first?.operation.op !== 'remove' || !second?.definition.isQuantity) return false;
  return sameValue([...first.keys, first.operation.key ?? null], second.keys);
}

function planFields(
  { fields }: EntityTypeDescription,
  entries: readonly (readonly [string, Json])[],
  operationsOf: (definition: PolicyDefinition, entry: Json, field: string) => readonly Operation[],
): Plan {
  const left: LeftField[] = [];
  const operations = entries.flatMap(([field, entry]) => {
    const declared = propertyOf(fields, field);
    try {
      // The conflict can come from a region with another release.
      if (declared === undefined) throw new UnreachableValue(notDeclared);
      const own = operationsOf(definitionOf(declared.policy), entry, field);
      if (own.length > 0 && declared.claims !== undefined) throw new UnreachableValue(isUnique);
      return own.map((operation) => ({ field, ...operation }));
    } catch (error) {
      if (!(error instanceof UnreachableValue)) throw error;
      left.push({ field, reason: error.message });
      return [];
    }
  });
  return { operations, left };
}

/** The operations that give each field its earlier value. */
function planValue(type: EntityTypeDescription, present: Present, earlier: JsonObject): Plan {
  const entries = Object.entries(earlier).filter(
    ([field, value]) =>
      Object.hasOwn(type.fields, field) || !sameValue(value, valueAt(present.value, [field])),
  );
  return planFields(type, entries, (definition, value, field) => {
    const from = writtenValue(type, field, present.value?.[field] ?? null);
    // A required field cannot be left out or cleared, so its default is written.
    const to = type.fields[field]?.required ? (value ?? from) : writtenValue(type, field, value);
    const steps = stepsBetween(definition, from, to);
    if (steps.length > 0 && definition.kind === 'units')
      throw new UnreachableValue('it is a bounded counter');
    if (steps.some(({ round }) => round > 0))
      throw new UnreachableValue('it had several values; set one of them');
    return steps.map(({ operation }) => operation);
  });
}

/** Reads show the default of a register that has no value. */
function writtenValue({ fields }: EntityTypeDescription, field: string, shown: Json): Json {
  return sameValue(shown, fields[field]?.fallback ?? null) ? null : shown;
}
