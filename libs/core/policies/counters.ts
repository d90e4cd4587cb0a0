import { isObject, type Json, type JsonObject } from '../encoding/json.js';
import { fromArgument, step, type Define, type PolicyDefinition, type Step } from './policy-definition.js';
import { expected, onlyMoves, UnreachableValue } from './unreachable-value.js';

export const counters = {
  counter,
  'grow-only-counter': growOnlyCounter,
  'bounded-counter': boundedCounter,
} satisfies Record<string, Define>;

function counter(): PolicyDefinition {
  return {
    kind: 'scalar',
    summary: 'Changes add up',
    initial: 0,
    valueSchema: { type: 'integer' },
    column: 'bigint',
    index: { by: 'value', orderBy: 'value' },
    addsUp: true,
    operations: {
      increment: {
        form: { label: 'Add', argument: 'by' },
        preview: (present, { by }) =>
          Number.isSafeInteger(by) ? (present as number) + (by as number) : undefined,
      },
    },
    difference: (from, to) => incrementSteps(from as number, wholeNumber(to)),
    touch: () => ({ op: 'increment', by: 0 }),
    sample: () => 0,
    operationOf: fromArgument('increment', 'by'),
  };
}

function growOnlyCounter(): PolicyDefinition {
  return {
    ...counter(),
    difference(from, to) {
      if (wholeNumber(to) < (from as number)) throw onlyMoves('grows', from);
      return incrementSteps(from as number, to as number);
    },
  };
}

function incrementSteps(from: number, to: number): readonly Step[] {
  const increments = Number.isSafeInteger(to - from) ? [to - from] : [-from, to];
  return increments.map((by) => step({ op: 'increment', by }));
}

/** A counter with an escrow lease changes without other fields. */
const leaseRound = Infinity;

function boundedCounter(description: JsonObject): PolicyDefinition {
  const min = description.min as number;
  const max = (description.max as number | null) ?? Number.MAX_SAFE_INTEGER;
  const first = Math.min(Math.max(0, min), max);
  const round = description.leaseMillis === undefined ? 0 : leaseRound;
  return {
    kind: 'units',
    summary: 'Changes add up, and never pass the bounds',
    initial: { value: first, escrowHere: 0 },
    valueSchema: { type: 'integer' },
    column: 'bigint',
    index: { orderBy: 'bounded' },
    addsUp: true,
    operations: {
      spend: { form: { label: 'Take', argument: 'by' }, preview: () => undefined },
      increment: { form: { label: 'Add', argument: 'by' }, preview: () => undefined },
    },
    difference(from, to) {
      const units = wholeNumber(unitsOf(to));
      const by = units - (unitsOf(from) as number);
      if (reservedOf(to) !== 0 && (by !== 0 || reservedOf(to) !== reservedOf(from)))
        throw new UnreachableValue('reserved units cannot be written');
      if (units < min || units > max) throw expected(`a number from ${min} to ${max}`, units);
      return by === 0 ? [] : [step({ op: by > 0 ? 'increment' : 'spend', by: Math.abs(by) }, round)];
    },
    touch: () => undefined,
    sample: () => (first === max ? first - 1 : first + 1),
    operationOf: () => undefined,
  };
}

/** A bounded counter is a number, or `{ value, … }` as reads show it. */
function unitsOf(counter: Json): Json {
  return isObject(counter) ? (counter.value ?? counter) : counter;
}

function reservedOf(counter: Json): Json {
  return isObject(counter) ? (counter.reserved ?? 0) : 0;
}

function wholeNumber(value: Json): number {
  if (!Number.isSafeInteger(value)) throw expected('a whole number within ±(2^53−1)', value);
  return value as number;
}
