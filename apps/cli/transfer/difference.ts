import { bodyBytesMax, operationsMax } from '@atoll/api/limits.js';
import type { EntityTypeDescription, FieldOperation } from '@atoll/api/types.js';
import { statusesOf } from '@atoll/core/crdt/from-description.js';
import type { Operation } from '@atoll/core/crdt/policy.js';
import { sameValue } from '@atoll/core/crdt/registers/register-change.js';
import { updateBytesMax } from '@atoll/core/crdt/text/text-update.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { isObject, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import { jsonExamples } from '@atoll/schema/internal';

/** A field that cannot get its wanted value. */
export interface LeftField {
  readonly field: string;
  readonly reason: string;
}

export interface Difference {
  /**
   * The operations of each change; no change if the entity has the wanted value. Send them in this order, each with the version of
   * the present value as `observed`, or with that of the change before if it has a splice. There are several for siblings, for counters with an escrow lease, and for large values.
   */
  readonly changes: readonly (readonly FieldOperation[])[];
  /** No operation concerns these fields. */
  readonly left: readonly LeftField[];
}

export interface WantedValue {
  /** Fields as a read shows them. A field that is absent stays as it is, and `null` is the initial value of any policy. */
  readonly value: JsonObject;
  /** Whether bounded counters are written. Otherwise those that differ are left. */
  readonly movesUnits: boolean;
}

/**
 * The operations that turn the present value of an entity into a wanted one.
 *
 * @param present as a read shows it; `null` if the entity does not exist. The changes then create it
 */
export function difference(
  type: EntityTypeDescription,
  present: JsonObject | null,
  wanted: WantedValue,
): Difference {
  const written: FieldSteps[] = [];
  const left: LeftField[] = [];
  for (const field of Object.keys(wanted.value)) {
    try {
      written.push([field, stepsOfField(type, field, present, wanted)]);
    } catch (error) {
      if (!(error instanceof UnreachableValue)) throw error;
      left.push({ field, reason: error.message });
    }
  }
  if (present === null && written.every(([, steps]) => steps.length === 0)) {
    const [field, steps] = creationOfEntity(type);
    if (steps.length === 0 && left.length === 0) left.push({ field, reason: cannotCreate });
    written.push([field, steps]);
  }
  // Small fields come first. If a value schema rejects one of them, nothing is stored.
  const steps = written
    .sort(([, a], [, b]) => a.length - b.length)
    .flatMap(([field, own]) =>
      own.map(({ operation, round }) => ({ operation: { field, ...operation }, round })),
    );
  const changes = [...Map.groupBy(steps, ({ round }) => round)]
    .sort(([a], [b]) => a - b)
    .flatMap(([, ofRound]) => split(ofRound.map(({ operation }) => operation)));
  return { changes, left };
}

/** A splice continues the text of the change before it. It never shares a change with a further sibling. */
export function hasSplice(operations: readonly { readonly op: string; readonly then?: unknown }[]): boolean {
  return operations.some(({ op, then }) => (op === 'at' ? hasSplice([then as Operation]) : op === 'splice'));
}

/** Operations of different rounds go into different changes, the lowest round first. */
interface Step {
  readonly operation: Operation;
  readonly round: number;
}

type FieldSteps = readonly [field: string, steps: readonly Step[]];

/** A counter with an escrow lease changes without other fields. */
const leaseRound = Infinity;

const step = (operation: Operation, round = 0): Step => ({ operation, round });

class UnreachableValue extends Error {}

const cannotCreate = 'it needs a value, because no operation creates it empty';

function stepsOfField(
  type: EntityTypeDescription,
  name: string,
  present: JsonObject | null,
  { value, movesUnits }: WantedValue,
): readonly Step[] {
  const field = Object.hasOwn(type.fields, name) ? type.fields[name] : undefined;
  if (field === undefined) throw new UnreachableValue(`${type.name} has no such field`);
  const policy = field.policy as JsonObject;
  const [from, to] = [present?.[name] ?? null, value[name] ?? null];
  // Reads show the default of a register that has no value.
  if (present !== null && to === null && sameValue(from, field.fallback)) return [];
  const steps = stepsBetween(policy, from, to);
  if (steps.length === 0) return steps;
  if (field.declaredIn) throw new UnreachableValue('the release in this region does not declare it');
  if (policy.name === 'bounded-counter' && !movesUnits) throw new UnreachableValue('it is a bounded counter');
  if (type.consistency === 'strong' && steps.some(({ round }) => round > 0))
    throw new UnreachableValue('a strong type cannot get siblings');
  return steps;
}

/** @throws UnreachableValue */
function stepsBetween(policy: JsonObject, present: Json, wanted: Json): readonly Step[] {
  const [from, to] = [present ?? initialOf(policy), wanted ?? initialOf(policy)];
  if (sameValue(from, to)) return [];
  switch (policy.name) {
    case 'last-writer-wins':
      return [step({ op: 'set', value: to })];
    case 'multi-value':
      return siblingSteps(from, to);
    case 'counter':
    case 'grow-only-counter':
      return counterSteps(policy, from as number, wholeNumber(to));
    case 'bounded-counter':
      return unitSteps(policy, from, to);
    case 'max-register':
    case 'min-register':
      return extremumSteps(policy, from as number | null, to);
    case 'ordered-status':
      return statusSteps(statusesOf(policy) ?? [], from as string, to);
    case 'flag':
      if (typeof to !== 'boolean') throw expected('true or false', to);
      return [step({ op: to ? 'enable' : 'disable' })];
    case 'add-wins-set':
    case 'remove-wins-set':
      return setSteps(from as readonly Json[], to);
    case 'add-wins-map':
      return mapSteps(policy.of as JsonObject, from as JsonObject, to);
    case 'text':
      if (typeof to !== 'string') throw expected('a string', to);
      return textSteps(from as string, to);
    default:
      throw new UnreachableValue(`only the operations of the custom policy ${policy.name} can write it`);
  }
}

/** The value before the first change; `null` for a custom policy, whose description does not have it. */
function initialOf(policy: JsonObject): Json {
  switch (policy.name) {
    case 'counter':
    case 'grow-only-counter':
      return 0;
    case 'bounded-counter':
      return Math.min(Math.max(0, policy.min as number), (policy.max as number | null) ?? Infinity);
    case 'ordered-status':
      return statusesOf(policy)?.[0] ?? null;
    case 'flag':
      return false;
    case 'add-wins-set':
    case 'remove-wins-set':
      return [];
    case 'add-wins-map':
      return {};
    case 'text':
      return '';
    default:
      return null;
  }
}

/** Each sibling is a change of its own. It does not replace the earlier ones, because `observed` does not have them. */
function siblingSteps(from: Json, to: Json): readonly Step[] {
  const [present, wanted] = [byText(siblingsOf(from)), byText(siblingsOf(to))];
  if (present.size === wanted.size && [...wanted.keys()].every((text) => present.has(text))) return [];
  return [...wanted.values()].map((value, round) => step({ op: 'set', value }, round));
}

function siblingsOf(value: Json): readonly Json[] {
  const siblings = isObject(value) && Object.keys(value).length === 1 ? value.siblings : undefined;
  return Array.isArray(siblings) && siblings.length > 1 ? (siblings as readonly Json[]) : [value];
}

function byText(values: readonly Json[]): ReadonlyMap<string, Json> {
  return new Map(values.map((value) => [canonicalText(value), value]));
}

function counterSteps(policy: JsonObject, from: number, to: number): readonly Step[] {
  if (policy.name === 'grow-only-counter' && to < from) throw onlyMoves('grows', from);
  const increments = Number.isSafeInteger(to - from) ? [to - from] : [-from, to];
  return increments.map((by) => step({ op: 'increment', by }));
}

function unitSteps(policy: JsonObject, from: Json, to: Json): readonly Step[] {
  const units = wholeNumber(unitsOf(to));
  const by = units - (unitsOf(from) as number);
  const reservedOf = (value: Json): Json => (isObject(value) ? (value.reserved ?? 0) : 0);
  if (reservedOf(to) !== 0 && (by !== 0 || reservedOf(to) !== reservedOf(from)))
    throw new UnreachableValue('reserved units cannot be written');
  const [min, max] = [policy.min as number, (policy.max as number | null) ?? Number.MAX_SAFE_INTEGER];
  if (units < min || units > max) throw expected(`a number from ${min} to ${max}`, units);
  if (by === 0) return [];
  const round = policy.leaseMillis === undefined ? 0 : leaseRound;
  return [step({ op: by > 0 ? 'increment' : 'spend', by: Math.abs(by) }, round)];
}

/** A bounded counter is a number, or `{ value, … }` as reads show it. */
function unitsOf(counter: Json): Json {
  return isObject(counter) ? (counter.value ?? counter) : counter;
}

function extremumSteps(policy: JsonObject, from: number | null, to: Json): readonly Step[] {
  if (to !== null && typeof to !== 'number') throw expected('a number', to);
  const rises = policy.name === 'max-register';
  if (from !== null && (to === null || to > from !== rises)) throw onlyMoves(rises ? 'rises' : 'falls', from);
  return [step({ op: rises ? 'raise' : 'lower', value: to })];
}

function statusSteps(statuses: readonly string[], from: string, to: Json): readonly Step[] {
  if (typeof to !== 'string' || !statuses.includes(to)) throw expected(`one of ${statuses.join(', ')}`, to);
  if (statuses.indexOf(to) < statuses.indexOf(from)) throw onlyMoves('advances', from);
  return [step({ op: 'advance', to })];
}

/** Removals come first: a value schema may turn an added element into a removed one. */
function setSteps(from: readonly Json[], to: Json): readonly Step[] {
  if (!Array.isArray(to)) throw expected('a JSON array', to);
  const [present, wanted] = [new Set(from), new Set(to as readonly Json[])];
  return [
    ...[...present].filter((one) => !wanted.has(one)).map((element) => step({ op: 'remove', element })),
    ...[...wanted].filter((one) => !present.has(one)).map((element) => step({ op: 'add', element })),
  ];
}

function mapSteps(inner: JsonObject, from: JsonObject, to: Json): readonly Step[] {
  if (!isObject(to)) throw expected('a JSON object', to);
  const removed = Object.keys(from).filter((key) => !Object.hasOwn(to, key));
  const written = Object.entries(to).flatMap(([key, value]) => {
    try {
      if (Object.hasOwn(from, key)) return at(key, stepsBetween(inner, from[key] ?? null, value));
      const steps = stepsBetween(inner, null, value);
      const creating = steps.length > 0 ? steps : creationOf(inner);
      if (creating.length === 0) throw new UnreachableValue(cannotCreate);
      return at(key, creating);
    } catch (error) {
      if (error instanceof UnreachableValue) error.message = `key ${preview(key)}: ${error.message}`;
      throw error;
    }
  });
  return [...removed.map((key) => step({ op: 'remove', key })), ...written];
}

function at(key: string, steps: readonly Step[]): readonly Step[] {
  return steps.map(({ operation, round }) => step({ op: 'at', key, then: operation }, round));
}

/** UTF-16 code units of one insertion. Each takes up to three bytes, and the update has a header. */
const insertLengthMax = updateBytesMax / 4;

/** Replaces what lies between the common start and the common end. No splice may cut a surrogate pair. */
function textSteps(from: string, to: string): readonly Step[] {
  const shorter = Math.min(from.length, to.length);
  let start = 0;
  while (start < shorter && from[start] === to[start]) start += 1;
  if (isWithinPair(from, start) || isWithinPair(to, start)) start -= 1;
  let kept = 0;
  while (start + kept < shorter && from.at(-1 - kept) === to.at(-1 - kept)) kept += 1;
  if (isWithinPair(to, to.length - kept)) kept -= 1;
  const steps: Step[] = [];
  let index = start;
  do {
    let end = Math.min(index + insertLengthMax, to.length - kept);
    if (isWithinPair(to, end)) end -= 1;
    const removed = index === start ? from.length - kept - start : 0;
    steps.push(step({ op: 'splice', index, delete: removed, insert: to.slice(index, end) }));
    index = end;
  } while (index < to.length - kept);
  return steps;
}

function isWithinPair(text: string, index: number): boolean {
  return (text.codePointAt(index - 1) ?? 0) > 0xffff;
}

/** The field that creates an entity with the fewest operations; any field and no steps if none can. */
function creationOfEntity({ fields }: EntityTypeDescription): FieldSteps {
  const candidates = Object.entries(fields).map(
    ([name, { policy, declaredIn }]) => [name, declaredIn ? [] : creationOf(policy as JsonObject)] as const,
  );
  const cost = ([, steps]: FieldSteps): number => steps.length || operationsMax;
  return candidates.reduce((best, candidate) => (cost(candidate) < cost(best) ? candidate : best));
}

/**
 * Steps that create an entity or the entry of a map, and leave the initial value; none if the policy has no such steps. An
 * operation that only removes creates nothing.
 */
function creationOf(policy: JsonObject): readonly Step[] {
  const initial = initialOf(policy);
  const andBack = (other: Json): readonly Step[] => [
    ...stepsBetween(policy, initial, other),
    ...stepsBetween(policy, other, initial),
  ];
  switch (policy.name) {
    case 'last-writer-wins':
    case 'multi-value':
      return [step({ op: 'set', value: null })];
    case 'counter':
    case 'grow-only-counter':
      return [step({ op: 'increment', by: 0 })];
    case 'ordered-status':
      return [step({ op: 'advance', to: initial })];
    case 'text':
      return [step({ op: 'splice', index: 0, delete: 0, insert: '' })];
    case 'bounded-counter':
      return andBack((initial as number) + (initial === policy.max ? -1 : 1));
    case 'flag':
      return andBack(true);
    case 'add-wins-set':
    case 'remove-wins-set':
      return andBack([jsonExamples(policy.schema ?? null)[0] as Json]);
    case 'add-wins-map': {
      const inner = policy.of as JsonObject;
      const isExtremum = inner.name === 'max-register' || inner.name === 'min-register';
      const steps = isExtremum ? stepsBetween(inner, null, 0) : creationOf(inner);
      return steps.length === 0 ? [] : [...at('', steps), step({ op: 'remove', key: '' })];
    }
    default:
      return [];
  }
}

/** Splits operations into changes that a region accepts. */
function split(operations: readonly FieldOperation[]): readonly (readonly FieldOperation[])[] {
  const changes: FieldOperation[][] = [];
  let bytes = Infinity;
  for (const operation of operations) {
    const size = Buffer.byteLength(JSON.stringify(operation));
    if (bytes + size > bodyBytesMax || changes.at(-1)?.length === operationsMax) {
      changes.push([]);
      bytes = 0;
    }
    changes.at(-1)?.push(operation);
    bytes += size;
  }
  return changes;
}

function wholeNumber(value: Json): number {
  if (!Number.isSafeInteger(value)) throw expected('a whole number within ±(2^53−1)', value);
  return value as number;
}

function expected(what: string, value: Json): UnreachableValue {
  return new UnreachableValue(`expected ${what}, got ${preview(value)}`);
}

function onlyMoves(direction: string, present: Json): UnreachableValue {
  return new UnreachableValue(`it only ${direction}, and is ${preview(present)} now`);
}

export function describeLeft({ field, reason }: LeftField): string {
  return `field ${preview(field)}: ${reason}`;
}

const previewLengthMax = 80;

/** A value for a message. */
export function preview(value: Json): string {
  const text = JSON.stringify(value);
  return text.length > previewLengthMax ? `${text.slice(0, previewLengthMax).toWellFormed()}…` : text;
}

/** The bounded counters in a value, each with the name of its field. */
export function boundedCountersOf(
  value: JsonObject,
  { fields }: EntityTypeDescription,
): readonly (readonly [string, JsonObject])[] {
  return Object.entries(fields).flatMap(([field, { policy }]) => {
    const counter = value[field];
    return isObject(policy) && policy.name === 'bounded-counter' && isObject(counter)
      ? [[field, counter] as const]
      : [];
  });
}
