import type {
  Conflict,
  ConflictSide,
  EntityTypeDescription,
  FieldOperation,
  ListedEntity,
} from '@atoll/api/types.js';
import type { Operation } from '@atoll/core/crdt/policy.js';
import { sameValue } from '@atoll/core/crdt/registers/register-change.js';
import { isObject, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import { propertyOf } from '../live/values.js';
import { initialOf, siblingsOf, UnreachableValue, valueSteps, type LeftField } from './value-steps.js';

/** The entity as the user saw it. */
type Present = Pick<ListedEntity, 'value' | 'version'>;

interface Plan {
  readonly operations: readonly FieldOperation[];
  /** The write does not bring back these fields, or only a part of them. */
  readonly left: readonly LeftField[];
}

interface Write extends Plan {
  readonly kind: 'update' | 'delete';
  /** If present, use it instead of a new id. The same restore by the same caller is then a retry. */
  readonly mutationId?: string;
  /**
   * If present, send the write only to this region. It has increments or text, which would add up with those of a concurrent
   * restore. `If-Match` prevents that only within one region.
   */
  readonly region?: string;
}

/** `outdated`: read the conflict and the entity again. */
export type Restoration = Write | { readonly kind: 'outdated' | 'impossible'; readonly reason: string };

/**
 * The ordinary write that brings back one side of a conflict. Send it with `present.version` as `observed` and as `If-Match`. It
 * then replaces no value that the user has not seen, and a region does not execute it twice.
 *
 * @param conflict from a query that names its entity. Other queries do not return what a delete removed
 */
export function restoreSide(
  type: EntityTypeDescription,
  conflict: Conflict,
  side: ConflictSide,
  present: Present,
): Restoration {
  const isOpen = conflict.metBy === null;
  if (isOpen && conflict.version !== present.version)
    return { kind: 'outdated', reason: 'the entity has changed; read it and its conflicts again' };
  if (side.kind === 'delete') {
    // The delete has won, so an entity that exists was created after it.
    const hasWon = conflict.sides.every(({ kind, kept }) => kept === (kind === 'delete'));
    if (hasWon && present.value !== null) return keepPresent(type, present);
    return { kind: 'delete', operations: [], left: [] };
  }
  if (isOpen && conflict.field === '*') return restoreEntity(type, conflict, side, present);
  // The write that met a past conflict may have brought the increment back.
  return updateOf(conflict, writeAgain(type, side, present.value === null));
}

/** For an edit in an open conflict with a delete. */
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
      : updateOf(conflict, writeAgain(type, edit, true), mutationId);
    const reason = 'the rest of the entity is unknown or was written again; a point-in-time read may have it';
    return 'reason' in write ? write : { ...write, left: [...write.left, { field: '*', reason }] };
  }
  const isComplete = whole.operations.length === 0 && whole.left.length === 0;
  if (isComplete) return keepPresent(type, { ...present, value: present.value ?? edit.value ?? null });
  return updateOf(conflict, whole, mutationId);
}

function updateOf(conflict: Conflict, plan: Plan, mutationId?: string): Restoration {
  if (plan.operations.length === 0) {
    const reasons = plan.left.map(({ field, reason }) => `field "${field}": ${reason}`);
    return { kind: 'impossible', reason: reasons.join('; ') || 'the side has no change that can be written' };
  }
  const region = plan.operations.some(addsUp) ? regionOfDelete(conflict) : undefined;
  return { kind: 'update', ...plan, ...(mutationId && { mutationId }), ...(region && { region }) };
}

function addsUp({ op, then }: Operation): boolean {
  return op === 'at' ? addsUp(then as Operation) : op === 'increment' || op === 'splice';
}

/** The same for all users, whichever edits their regions have received, and whichever side they choose. */
function regionOfDelete({ sides }: Conflict): string | undefined {
  return sides.flatMap(({ kind, region }) => (kind === 'delete' ? [region] : [])).sort()[0];
}

/** A write that changes no value. It ends a conflict with a delete. Send it like the result of `restoreSide`. */
export function keepPresent(type: EntityTypeDescription, { value }: Present): Restoration {
  if (value === null) return { kind: 'delete', operations: [], left: [] };
  // A register without a value comes last: its write could replace a concurrent first value, or store the default.
  const rank = ([field, one]: [string, Json]): number => Number(writtenValue(type, field, one) === null);
  const entries = Object.entries(value).sort((a, b) => rank(a) - rank(b));
  const { operations } = planFields(type, entries, withoutEffect);
  if (operations.length > 0) return { kind: 'update', operations: operations.slice(0, 1), left: [] };
  return { kind: 'impossible', reason: 'no operation leaves the entity as it is; make any change instead' };
}

/** @returns `undefined` if only the edit can come back */
function planEntity(
  type: EntityTypeDescription,
  { sides, removed }: Conflict,
  edit: ConflictSide,
  present: Present,
): Plan | undefined {
  const isOnlyEdit = sides.filter(({ kind }) => kind === 'update').length === 1;
  const replacesNoOtherEdit = edit.kept ? isOnlyEdit : present.value === null;
  if (replacesNoOtherEdit && edit.value) return planValue(type, present, edit.value, replaceValue);
  return edit.kept && removed ? planValue(type, present, removed, addValue) : undefined;
}

function writeAgain(type: EntityTypeDescription, side: ConflictSide, mayCount: boolean): Plan {
  const changes = side.changes.map(({ field, change }) => [field, change] as const);
  return planFields(type, changes, (policy, change) => [operationOf(policy, change, mayCount)]);
}

function planFields(
  { fields }: EntityTypeDescription,
  entries: readonly (readonly [string, Json])[],
  operationsOf: (policy: JsonObject, entry: Json, field: string) => readonly Operation[],
): Plan {
  const left: LeftField[] = [];
  const operations = entries.flatMap(([field, entry]) => {
    const declared = propertyOf(fields, field);
    if (declared === undefined) return [];
    try {
      const own = operationsOf(declared.policy as JsonObject, entry, field);
      if (own.length > 0 && declared.declaredIn)
        throw new UnreachableValue('the release in this region does not declare it');
      return own.map((operation) => ({ field, ...operation }));
    } catch (error) {
      if (!(error instanceof UnreachableValue)) throw error;
      left.push({ field, reason: error.message });
      return [];
    }
  });
  return { operations, left };
}

/** @throws UnreachableValue */
type Combine = (policy: JsonObject, present: Json, earlier: Json) => readonly Operation[];

/** Combines each field of an earlier value, and each entry of its maps, with the present one. */
function planValue(
  type: EntityTypeDescription,
  present: Present,
  earlier: JsonObject,
  combine: Combine,
): Plan {
  const inMaps: Combine = (policy, from, to) => {
    if (policy.name !== 'add-wins-map') return combine(policy, from, to);
    return atEachKey(to, (entry, key) =>
      inMaps(policy.of as JsonObject, propertyOf(from as JsonObject | null, key) ?? null, entry),
    );
  };
  return planFields(type, Object.entries(earlier), (policy, value, field) =>
    inMaps(
      policy,
      writtenValue(type, field, present.value?.[field] ?? null),
      writtenValue(type, field, value),
    ),
  );
}

/** Reads show the default of a register that has no value. */
function writtenValue({ fields }: EntityTypeDescription, field: string, shown: Json): Json {
  return sameValue(shown, fields[field]?.fallback ?? null) ? null : shown;
}

function atEachKey(map: Json, operationsOf: (entry: Json, key: string) => readonly Operation[]): Operation[] {
  return Object.entries(isObject(map) ? map : {}).flatMap(([key, entry]) =>
    operationsOf(entry, key).map((then) => ({ op: 'at', key, then })),
  );
}

function replaceValue(policy: JsonObject, present: Json, earlier: Json): readonly Operation[] {
  const steps = valueSteps(policy, present, earlier);
  if (steps.length > 0 && policy.name === 'bounded-counter')
    throw new UnreachableValue('it is a bounded counter');
  if (steps.some(({ round }) => round > 0))
    throw new UnreachableValue('it had several values; set one of them');
  return steps.map(({ operation }) => operation);
}

/** Registers and texts keep a present value. The operations of the other policies add to it. */
function addValue(policy: JsonObject, present: Json, earlier: Json): readonly Operation[] {
  const operations = replaceValue(policy, null, earlier);
  if (operations.length === 0 || present === null || sameValue(present, initialOf(policy))) return operations;
  if (policy.name === 'text') throw new UnreachableValue('it has newer text');
  return operations.filter(({ op }) => op !== 'set');
}

function withoutEffect(policy: JsonObject, value: Json): readonly Operation[] {
  switch (policy.name) {
    case 'add-wins-map':
      return atEachKey(value, (entry) => withoutEffect(policy.of as JsonObject, entry));
    case 'counter':
    case 'grow-only-counter':
      return [{ op: 'increment', by: 0 }];
    case 'text':
      return [{ op: 'splice', index: 0, delete: 0, insert: '' }];
    case 'last-writer-wins':
    case 'multi-value':
      return siblingsOf(value).length === 1 ? [{ op: 'set', value }] : [];
    default:
      return replaceValue(policy, null, value);
  }
}

/** The operation that a stored change came from. @throws UnreachableValue */
function operationOf(policy: JsonObject, change: Json, mayCount: boolean): Operation {
  const { at, then = null, add, remove = null, value, by = null, to = null } = isObject(change) ? change : {};
  switch (policy.name) {
    case 'add-wins-map':
      if (at === undefined) return { op: 'remove', key: remove };
      return { op: 'at', key: at, then: operationOf(policy.of as JsonObject, then, mayCount) };
    case 'add-wins-set':
    case 'remove-wins-set':
      return add === undefined ? { op: 'remove', element: remove } : { op: 'add', element: add };
    case 'flag':
      return { op: change as string };
    case 'last-writer-wins':
    case 'multi-value':
      if (value === undefined) throw new UnreachableValue('it had another policy then');
      return { op: 'set', value };
    case 'max-register':
    case 'min-register':
      return { op: policy.name === 'max-register' ? 'raise' : 'lower', value: value ?? null };
    case 'ordered-status':
      return { op: 'advance', to };
    case 'counter':
    case 'grow-only-counter':
      if (!mayCount) throw new UnreachableValue('the increment could count twice');
      return { op: 'increment', by };
    default:
      throw new UnreachableValue(`a change of the policy ${policy.name} cannot be written again`);
  }
}
