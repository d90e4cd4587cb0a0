/**
 * Clients have no schema at run time. So they send a new value as `set`, whatever the policy is, and
 * `serverTime` for the time of the region. The region turns both into operations of the policy before it
 * decides them (ADR 0028).
 */
import { sameValue } from '../encoding/canonical-json.js';
import { isObject, propertyOf, type Json, type JsonObject } from '../encoding/json.js';
import { isRegister, type Operation, type PolicyDefinition, type Step } from './policy-definition.js';
import { stepsBetween } from './steps-between.js';
import { UnreachableValue } from './unreachable-value.js';

/** The innermost operation of nested maps. */
interface InnerOperation {
  readonly keys: readonly string[];
  readonly definition: PolicyDefinition;
  readonly operation: Operation;
}

export interface ResolutionContext {
  /** The value of the field before the command. */
  readonly present: () => Json;
  /** The operations of the command on this field, before this one. */
  readonly earlier: readonly Operation[];
  /**
   * The command's precondition: that the entity does not exist, that it has a version, or that its texts are
   * unchanged.
   */
  readonly basis: 'absent' | 'version' | 'observed' | 'none';
  /** Whether the entity exists before the command. */
  readonly exists: boolean;
  /**
   * What a read shows now: with the default, and after `merge`. Absent if the client has observed all writes
   * of the entity.
   */
  readonly shownIfUnread?: (() => Json) | undefined;
  /** Whether the field has an open conflict at these keys. */
  readonly hasConflictAt?: (keys: readonly string[]) => boolean;
  readonly wallMillis: number;
}

/** Why an operation cannot be resolved. `path` is a JSON pointer into it. */
export interface Unresolved {
  readonly code: 'unknown_operation' | 'invalid_value' | 'precondition_failed';
  readonly path: string;
  readonly detail: string;
}

/**
 * False if the policy decides the operation as it is. That includes all operations with unknown arguments,
 * which it rejects.
 */
export function needsResolution(outerDefinition: PolicyDefinition, outer: Operation): boolean {
  const { definition, operation } = innermost(outerDefinition, outer);
  if (operation.op === 'serverTime') return isRegister(definition) && hasOnly(operation, 'estimate');
  if (operation.op !== 'set' || definition.kind === 'unknown' || definition.kind === 'units') return false;
  if (isRegister(definition) && operation.basedOn === undefined) return false;
  return operation.value !== undefined && hasOnly(operation, 'value', 'basedOn');
}

/** The operations of the policy for an operation that `needsResolution`, without the name of the field. */
export function resolveOperation(
  outerDefinition: PolicyDefinition,
  outer: Operation,
  context: ResolutionContext,
): readonly Operation[] | Unresolved {
  const inner = innermost(outerDefinition, outer);
  const path = '/then'.repeat(inner.keys.length);
  if (isUntouched(inner, context)) {
    if (inner.definition.kind !== 'text' && hasChangedSinceRead(inner, context)) {
      const detail = context.exists ? undoesUnread : 'The entity was deleted after your read.';
      return { code: 'precondition_failed', path: `${path}/value`, detail };
    }
    // A write could win against a change in another region. But its user may choose a value to end a
    // conflict.
    const isFlag = typeof inner.definition.initial === 'boolean';
    if (isFlag || !context.hasConflictAt?.(inner.keys)) return [];
  }
  try {
    const operations = operationsFor(inner, context);
    if (operations === undefined) return { code: 'unknown_operation', path: `${path}/op`, detail: needsRead };
    // A user accepts a merged text by saving it as it is.
    if (operations.length === 0 && inner.definition.kind === 'text' && context.hasConflictAt?.(inner.keys))
      return [atKeys(inner.keys, { op: 'splice', index: 0, delete: 0, insert: '' })];
    return operations.map((operation) => atKeys(inner.keys, operation));
  } catch (error) {
    if (!(error instanceof UnreachableValue)) throw error;
    const advice = error.advice === undefined ? '' : ` ${error.advice}.`;
    return { code: 'invalid_value', path: `${path}/value`, detail: `${error.message}.${advice}` };
  }
}

/** A form sends back all its values. One that equals the read was not edited. */
function isUntouched({ keys, definition, operation }: InnerOperation, context: ResolutionContext): boolean {
  const { value = null, basedOn } = operation;
  return (
    basedOn !== undefined &&
    (context.basis === 'observed' || context.basis === 'version') &&
    (isRegister(definition) || hasOneOperation(definition) || definition.kind === 'text') &&
    sameValue(value, basedOn) &&
    !context.earlier.some((earlier) => overlaps(earlier, keys))
  );
}

function hasChangedSinceRead(
  { keys, definition, operation }: InnerOperation,
  { shownIfUnread }: ResolutionContext,
): boolean {
  const { initial } = definition;
  if (!shownIfUnread) return false;
  return !sameValue(operation.basedOn ?? initial, valueAt(shownIfUnread(), keys) ?? initial);
}

const undoesUnread =
  'It has changed since your read, and this write would put the old value back. Read again, or send only the changed fields.';

/** The part of the value of a `set` that one of its resolved operations writes. */
export function wholeValueOf(definition: PolicyDefinition, set: Operation, resolved: Operation): Json {
  const { keys, operation } = innermost(definition, set);
  return valueAt(operation.value ?? null, innermost(definition, resolved).keys.slice(keys.length));
}

const needsRead =
  "Replacing its whole value needs the read that it is based on. In the client, pass the read as 'basedOn'. Elsewhere, send its version as If-Match (--if-match). Or change a part, as with 'add', 'increment' or 'splice'.";

/**
 * The operation as a rule for browsers must see it: `enable` instead of `set` of a flag, and so on.
 *
 * @returns `undefined` if it is invalid, or if it stands for operations that depend on the present value
 */
export function equivalentOperation(definition: PolicyDefinition, outer: Operation): Operation | undefined {
  const inner = innermost(definition, outer);
  if (!needsResolution(definition, outer) || isRegister(inner.definition)) return outer;
  if (!hasOneOperation(inner.definition)) return undefined;
  const resolved = resolveOperation(definition, outer, {
    present: () => null,
    earlier: [],
    basis: 'none',
    exists: false,
    wallMillis: 0,
  });
  return 'code' in resolved ? undefined : resolved[0];
}

/**
 * The operation without the value that its client had read. A retried request reads again, and may get a
 * newer value.
 */
export function withoutBasis(operation: JsonObject): JsonObject {
  const { op, then } = operation;
  if (op === 'at' && isObject(then)) return { ...operation, then: withoutBasis(then) };
  if (op !== 'set' || operation.basedOn === undefined) return operation;
  const { basedOn: _basedOn, ...rest } = operation;
  return rest;
}

/**
 * @returns `undefined` if it is unknown which value the client replaces
 * @throws UnreachableValue
 */
function operationsFor(
  { keys, definition, operation }: InnerOperation,
  context: ResolutionContext,
): readonly Operation[] | undefined {
  const { op, value = null, basedOn } = operation;
  const { basis } = context;
  // eslint-disable-next-line no-restricted-globals -- It formats a given time, and reads no clock.
  if (op === 'serverTime') return [{ op: 'set', value: new Date(context.wallMillis).toISOString() }];
  if (isRegister(definition)) return [{ op, value }];
  // Also for an equal value, because a concurrent change can lose against it. But `disable` would not create
  // an entity.
  if (hasOneOperation(definition) && basis !== 'absent')
    return inOneChange(
      definition.difference(valueAt(context.present(), keys) ?? definition.initial, value, stepsBetween),
    );

  const isPresentKnown =
    basis === 'absent' || basis === 'version' || (basis === 'observed' && definition.kind === 'text');
  const from = isPresentKnown ? valueAt(context.present(), keys) : basedOn;
  // Without the version, the read could contain an attempt that this region is missing, or another text.
  if (from === undefined || (basis === 'none' && definition.addsUp)) return undefined;
  if (context.earlier.some((earlier) => overlaps(earlier, keys)))
    throw new UnreachableValue('a whole value must be the first operation at its place');
  // A difference checks only the wanted value.
  if (!isPresentKnown) stepsBetween(definition, null, from);
  const isAbsent = from === null || (isPresentKnown && !context.exists);
  // The event creates the entity also without a step, but not the key of a map.
  const mustWrite = isAbsent && (keys.length > 0 || definition.writesInitial === true);
  return inOneChange(stepsBetween(definition, mustWrite ? undefined : from, value));
}

/** True for a flag, a status, a maximum and a minimum: the same operation leads to a value from any other. */
function hasOneOperation({ kind, addsUp }: PolicyDefinition): boolean {
  return kind === 'scalar' && !addsUp;
}

function inOneChange(steps: readonly Step[]): readonly Operation[] {
  if (steps.some(({ round }) => round > 0)) throw new UnreachableValue('one change cannot write siblings');
  return steps.map(({ operation }) => operation);
}

/** The operation of nested maps that applies an operation at these keys. */
export function atKeys(keys: readonly string[], operation: Operation): Operation {
  return keys.reduceRight((then, key) => ({ op: 'at', key, then }), operation);
}

/**
 * Unwraps the `at` operations of nested maps. Returns the operation inside them, with the keys that lead to
 * it.
 */
export function innermost(
  definition: PolicyDefinition,
  operation: Operation,
  keys: readonly string[] = [],
): InnerOperation {
  const { op, key, then } = operation;
  return definition.entry &&
    op === 'at' &&
    typeof key === 'string' &&
    isObject(then) &&
    hasOnly(operation, 'key', 'then')
    ? innermost(definition.entry, then as Operation, [...keys, key])
    : { keys, definition, operation };
}

function hasOnly(operation: Operation, ...names: readonly string[]): boolean {
  return Object.keys(operation).every((name) => name === 'field' || name === 'op' || names.includes(name));
}

/** Whether the operation is at these keys of nested maps, above them or below them. */
function overlaps({ key, then }: JsonObject, keys: readonly string[]): boolean {
  if (key === undefined || keys.length === 0) return true;
  return key === keys[0] && (!isObject(then) || overlaps(then, keys.slice(1)));
}

/** The value at these keys of nested maps; `null` if a key is missing. */
export function valueAt(value: Json, keys: readonly string[]): Json {
  return keys.reduce((outer, key) => propertyOf(outer as JsonObject | null, key) ?? null, value);
}
