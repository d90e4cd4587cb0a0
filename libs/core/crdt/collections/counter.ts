import type { Dot } from '../../clocks/dot.js';
import type { Json } from '../../encoding/json.js';
import { addExactly, toNearestNumber, type ExactSum } from '../exact-sum.js';
import type { Decision, MergePolicy, Operation } from '../policy.js';
import {
  hasExactly,
  invalidValue,
  outOfRange,
  readInteger,
  unknownOperation,
  wrongArguments,
} from '../validation.js';
import {
  decodeCounter,
  emptyCounter,
  encodeCounter,
  linkIncrements,
  sumOf,
  totalBefore,
  totalsSeenBy,
  withIncrement,
  withoutIncrements,
  type Counter,
  type CounterChange,
} from './counter-state.js';

/**
 * A counter: the sum of all increments. An increment counts once, also if its command was retried. There are no bounds,
 * because clamping does not commute; see `boundedCounter` for a counter with bounds.
 *
 * A region rejects an increment with which the sum would leave ±(2^53−1). Concurrent increments can still exceed this range
 * together. The sum then stays exact internally, and the value is rounded until the sum is back within the range.
 *
 * Source: Shapiro et al., "A comprehensive study of Convergent and Commutative Replicated Data Types", 2011, §3.1.3.
 */
export function counter(): MergePolicy<Counter, CounterChange> {
  return counterOf('counter', 'counter', -Number.MAX_SAFE_INTEGER);
}

/** @param incrementMin the smallest valid increment */
function counterOf(name: string, code: string, incrementMin: number): MergePolicy<Counter, CounterChange> {
  return {
    name,
    code,
    description: { name },
    replacesObserved: false,

    initial: () => emptyCounter,
    isInitial: ({ runs }) => runs.size === 0,
    decide: (state, operation, { dot }) => decideIncrement(state, operation, { name, incrementMin, dot }),
    readChange(json) {
      const by = hasExactly(json, ['by']) ? readInteger(json.by) : 'invalid';
      return typeof by === 'number' && by >= incrementMin ? { by } : undefined;
    },
    writeChange: ({ by }) => ({ by }),

    evolve: withIncrement,
    link: linkIncrements,
    remove: withoutIncrements,
    carriedByRemoval: totalsSeenBy,
    showsWrite: (state) => sumOf(state) !== 0,
    scopeOf: () => ({ path: [], removes: 'nothing' }),

    isNoop: (_state, { change: { by } }) => by === 0,

    value: (state) => toNearestNumber(sumOf(state)),
    encode: encodeCounter,
    decode: decodeCounter,
  };
}

function decideIncrement(
  state: Counter,
  operation: Operation,
  { name, incrementMin, dot }: { readonly name: string; readonly incrementMin: number; readonly dot: Dot },
): Decision<CounterChange> {
  if (operation.op !== 'increment') return unknownOperation(name, operation, ['increment']);
  const wrong = wrongArguments(operation, ['by']);
  if (wrong) return wrong;
  const by = readInteger(operation.by as Json);
  if (by === 'invalid') return invalidValue('/by', 'An increment must be an integer.');
  if (by === 'out of range') return outOfRange('/by', 'Integers must be within ±(2^53−1).');
  if (by < incrementMin) return invalidValue('/by', `A ${name} does not accept negative increments.`);
  const sum = sumOf(state);
  if (leavesRange(sum, by)) return outOfRange('/by', 'The sum would leave ±(2^53−1).');
  return { kind: 'accepted', change: { by }, carried: totalBefore(state, dot) };
}

/** True if the new sum is outside of ±(2^53−1) and not closer to the range than the current one. */
function leavesRange(sum: ExactSum, by: number): boolean {
  if (typeof addExactly(sum, by) === 'number') return false;
  return sum > 0 ? by >= 0 : by <= 0;
}

/** A counter that rejects negative increments, also from peers. */
export function growOnlyCounter(): MergePolicy<Counter, CounterChange> {
  return counterOf('grow-only-counter', 'gcounter', 0);
}
