import type { Json } from '../../encoding/json.js';
import {
  addContribution,
  decodeTotals,
  encodeTotals,
  removeFromTotals,
  type ActorTotals,
} from '../actor-totals.js';
import type { Decision, MergePolicy, Operation } from '../policy.js';
import { applyInOrder } from '../rebuild.js';
import { storedNumber } from '../state-codec.js';
import {
  hasExactly,
  invalidValue,
  outOfRange,
  readNumber,
  unknownOperation,
  wrongArguments,
} from '../validation.js';

/**
 * A register that keeps the greatest number written. A lower one is accepted and has no effect. `null` before the first
 * write.
 *
 * Source: the max semilattice of Shapiro et al., "Conflict-free Replicated Data Types", 2011.
 */
export function maxRegister(): MergePolicy<Extremum, ExtremumChange> {
  return extremumRegister({ name: 'max-register', code: 'max', op: 'raise', combine: Math.max });
}

/** A register that keeps the smallest number written. Otherwise like `maxRegister`. */
export function minRegister(): MergePolicy<Extremum, ExtremumChange> {
  return extremumRegister({ name: 'min-register', code: 'min', op: 'lower', combine: Math.min });
}

export interface ExtremumChange {
  readonly value: number;
}

/** The greatest or smallest value of each actor, without removed writes. */
export type Extremum = ActorTotals<number>;

interface ExtremumOptions {
  readonly name: string;
  readonly code: string;
  readonly op: string;
  readonly combine: (a: number, b: number) => number;
}

function extremumRegister({
  name,
  code,
  op,
  combine,
}: ExtremumOptions): MergePolicy<Extremum, ExtremumChange> {
  const policy: MergePolicy<Extremum, ExtremumChange> = {
    name,
    code,
    description: { name },
    appliesDuplicates: false,
    replacesObserved: false,

    initial: () => new Map(),
    decide: (_state, operation) => decideWrite(operation, { name, op }),
    readChange(json) {
      const value = hasExactly(json, ['value']) ? readNumber(json.value) : 'invalid';
      return typeof value === 'number' ? { value } : undefined;
    },
    writeChange: ({ value }) => ({ value }),

    apply: (state, { change, dot, isEffective }) =>
      isEffective ? addContribution(state, { dot, amount: change.value }, combine) : state,
    removeWhere: removeFromTotals,
    rebuild: (log, start) => applyInOrder(policy, log, start),
    scopeOf: () => ({ path: [], removes: 'nothing' }),

    isNoop(state, { change: { value } }) {
      const extreme = policy.value(state) as number | null;
      return extreme !== null && combine(extreme, value) === extreme;
    },

    value(state) {
      let extreme: number | null = null;
      for (const { total } of state.values()) extreme = extreme === null ? total : combine(extreme, total);
      return extreme;
    },
    isVisible: (state, { value }) => policy.value(state) === value,
    encode: (state) => encodeTotals(state, (total) => total),
    decode: (json) => decodeTotals(json, storedNumber),
  };
  return policy;
}

function decideWrite(
  operation: Operation,
  { name, op }: { readonly name: string; readonly op: string },
): Decision<ExtremumChange> {
  if (operation.op !== op) return unknownOperation(name, operation, [op]);
  const wrong = wrongArguments(operation, ['value']);
  if (wrong) return wrong;
  const value = readNumber(operation.value as Json);
  if (value === 'invalid') return invalidValue('/value', `Expected a number for a ${name}.`);
  if (value === 'out of range') return outOfRange('/value', 'Integers must be within ±(2^53−1).');
  return { kind: 'accepted', change: { value } };
}
