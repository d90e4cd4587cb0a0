import type { Operation } from '@atoll/core/crdt/policy.js';
import { sameValue } from '@atoll/core/crdt/registers/register-change.js';
import { updateBytesMax } from '@atoll/core/crdt/text/text-update.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { isObject, type Json, type JsonObject } from '@atoll/core/encoding/json.js';

/** A field that cannot get its wanted value. */
export interface LeftField {
  readonly field: string;
  readonly reason: string;
}

/** Operations of different rounds go into different changes, the lowest round first. */
export interface Step {
  readonly operation: Operation;
  readonly round: number;
}

/** A counter with an escrow lease changes without other fields. */
const leaseRound = Infinity;

export const step = (operation: Operation, round = 0): Step => ({ operation, round });

export class UnreachableValue extends Error {}

/**
 * The operations that turn one value into another, for any policy but a map. `null` stands for the initial value.
 *
 * @throws UnreachableValue
 */
export function valueSteps(policy: JsonObject, present: Json, wanted: Json): readonly Step[] {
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
      return statusSteps(policy.statuses as readonly string[], from as string, to);
    case 'flag':
      if (typeof to !== 'boolean') throw expected('true or false', to);
      return [step({ op: to ? 'enable' : 'disable' })];
    case 'add-wins-set':
    case 'remove-wins-set':
      return setSteps(from as readonly Json[], to);
    case 'text':
      if (typeof to !== 'string') throw expected('a string', to);
      return textSteps(from as string, to);
    default:
      throw new UnreachableValue(`only the operations of the custom policy ${policy.name} can write it`);
  }
}

/** The value before the first change; `null` for a custom policy, whose description does not have it. */
export function initialOf(policy: JsonObject): Json {
  switch (policy.name) {
    case 'counter':
    case 'grow-only-counter':
      return 0;
    case 'bounded-counter':
      return Math.min(Math.max(0, policy.min as number), (policy.max as number | null) ?? Infinity);
    case 'ordered-status':
      return (policy.statuses as readonly string[])[0] ?? null;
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

export function siblingsOf(value: Json): readonly Json[] {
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

function wholeNumber(value: Json): number {
  if (!Number.isSafeInteger(value)) throw expected('a whole number within ±(2^53−1)', value);
  return value as number;
}

export function expected(what: string, value: Json): UnreachableValue {
  return new UnreachableValue(`expected ${what}, got ${preview(value)}`);
}

function onlyMoves(direction: string, present: Json): UnreachableValue {
  return new UnreachableValue(`it only ${direction}, and is ${preview(present)} now`);
}

const previewLengthMax = 80;

/** A value for a message. */
export function preview(value: Json): string {
  const text = JSON.stringify(value);
  return text.length > previewLengthMax ? `${text.slice(0, previewLengthMax).toWellFormed()}…` : text;
}
