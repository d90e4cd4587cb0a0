import { bodyBytesMax, operationsMax } from '@atoll/api/limits.js';
import type { EntityTypeDescription, FieldOperation } from '@atoll/api/types.js';
import {
  expected,
  initialOf,
  preview,
  step,
  UnreachableValue,
  valueSteps,
  type LeftField,
  type Step,
} from '@atoll/client/internal';
import type { Operation } from '@atoll/core/crdt/policy.js';
import { sameValue } from '@atoll/core/crdt/registers/register-change.js';
import { isObject, type Json, type JsonObject } from '@atoll/core/encoding/json.js';
import { jsonExamples } from '@atoll/schema/internal';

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

type FieldSteps = readonly [field: string, steps: readonly Step[]];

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
  if (policy.name !== 'add-wins-map') return valueSteps(policy, present, wanted);
  return mapSteps(policy.of as JsonObject, (present ?? {}) as JsonObject, wanted ?? {});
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

export function describeLeft({ field, reason }: LeftField): string {
  return `field ${preview(field)}: ${reason}`;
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
