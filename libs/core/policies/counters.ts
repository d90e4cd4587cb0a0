import { isObject, type Json, type JsonObject } from '../encoding/json.js';
import {
  fromArgument,
  step,
  type Define,
  type DefinePreview,
  type Operation,
  type PolicyDetails,
  type PolicyPreview,
} from './policy-definition.js';
import { expected, onlyMoves, UnreachableValue } from './unreachable-value.js';

export const counters = {
  counter: counterDetails,
  'grow-only-counter': growOnlyCounterDetails,
  'bounded-counter': boundedCounterDetails,
} satisfies Record<string, Define>;

export const counterPreviews: Record<keyof typeof counters, DefinePreview> = {
  counter: counterPreview,
  'grow-only-counter': incrementsPreview,
  'bounded-counter': boundedCounterPreview,
};

function counterPreview({ min }: JsonObject): PolicyPreview {
  const preview = incrementsPreview();
  return {
    ...preview,
    ...(min === 0 && { isQuantity: true }),
    operations: { ...preview.operations, reset: { preview: (_present, { to }) => to } },
  };
}

function incrementsPreview(): PolicyPreview {
  return {
    kind: 'scalar',
    initial: 0,
    operations: {
      increment: {
        preview: (present, { by }) =>
          Number.isSafeInteger(by) ? (present as number) + (by as number) : undefined,
      },
    },
  };
}

function growOnlyCounterDetails(): PolicyDetails {
  return {
    summary: 'Changes add up',
    forms: { increment: { label: 'Add', argument: 'by' } },
    valueSchema: { type: 'integer' },
    column: 'bigint',
    index: { by: 'value', orderBy: 'value' },
    addsUp: true,
    difference(from, to) {
      const by = wholeNumber(to) - (from as number);
      if (by < 0) throw onlyMoves('grows', from);
      return [step({ op: 'increment', by })];
    },
    touch: () => ({ op: 'increment', by: 0 }),
    sample: () => 0,
    operationOf(change): Operation | undefined {
      const { by, to } = isObject(change) ? change : {};
      if (typeof by !== 'number') return undefined;
      return typeof to === 'number' ? { op: 'set', value: to, basedOn: to - by } : { op: 'increment', by };
    },
  };
}

function counterDetails({ min }: JsonObject): PolicyDetails {
  return {
    ...growOnlyCounterDetails(),
    writesInitial: true,
    needsSession: (op) => op === 'reset',
    sample: () => (min === 0 ? 1 : 0),
    difference(from, to) {
      checkExact(from);
      return [step({ op: 'reset', from, to: wholeNumber(to) })];
    },
    operationOf: (change) => fromArgument('increment', 'by')(change) ?? fromArgument('reset', 'to')(change),
  };
}

function checkExact(present: Json): void {
  if (Number.isSafeInteger(present)) return;
  throw new UnreachableValue(
    'its value is beyond ±(2^53−1), and may be rounded; change it with an operation',
  );
}

function boundedCounterPreview(description: JsonObject): PolicyPreview {
  return {
    kind: 'units',
    initial: { value: firstUnits(description), escrowHere: 0 },
    // Only a region knows whether it has the units.
    operations: {},
  };
}

function boundedCounterDetails(description: JsonObject): PolicyDetails {
  const min = description.min as number;
  const max = (description.max as number | null) ?? Number.MAX_SAFE_INTEGER;
  const first = firstUnits(description);
  return {
    summary: 'Changes add up, and stay within the bounds',
    forms: { spend: { label: 'Take', argument: 'by' }, increment: { label: 'Add', argument: 'by' } },
    valueSchema: { type: 'integer' },
    column: 'bigint',
    index: { orderBy: 'bounded' },
    addsUp: true,
    difference(from, to) {
      checkExact(unitsOf(from));
      const units = wholeNumber(unitsOf(to));
      const by = units - (unitsOf(from) as number);
      if (reservedOf(to) !== 0 && (by !== 0 || reservedOf(to) !== reservedOf(from)))
        throw new UnreachableValue('reserved units cannot be written');
      // Reserved units return if their reservation ends, and would then add to the wanted number.
      if (by !== 0 && reservedOf(from) !== 0)
        throw new UnreachableValue('it has reserved units; confirm or cancel their reservations first');
      if (units < min || units > max) throw expected(`a number from ${min} to ${max}`, units);
      return by === 0 ? [] : [step({ op: by > 0 ? 'increment' : 'spend', by: Math.abs(by) })];
    },
    touch: () => undefined,
    sample: () => (first === max ? first - 1 : first + 1),
    operationOf: () => undefined,
  };
}

/** The number within the bounds that is nearest to 0. */
function firstUnits({ min, max }: JsonObject): number {
  return Math.max(min as number, Math.min(0, (max as number | null) ?? 0));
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
