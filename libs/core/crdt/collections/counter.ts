import type { Dot } from '../../clocks/dot.js';
import { isObject, type Json } from '../../encoding/json.js';
import { addExactly, toNearestNumber, type ExactSum } from '../exact-sum.js';
import type { Attempt, Decision, DecisionStamp, MergePolicy, Operation, Rejection } from '../policy.js';
import { lastWriterWins, type LastWriterWins } from '../registers/last-writer-wins.js';
import {
  hasExactly,
  invalidValue,
  outOfRange,
  pointer,
  readInteger,
  unknownOperation,
  wrongArguments,
} from '../validation.js';
import { linkWrites } from '../writes.js';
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

export interface ResettableCounter {
  /** The increments that no reset and no removal had seen. */
  readonly increments: Counter;
  /** The numbers that resets have written. Empty stands for 0. */
  readonly base: LastWriterWins;
}

export interface ResetChange {
  readonly to: number;
}

const register = lastWriterWins();
const initial: ResettableCounter = { increments: emptyCounter, base: register.initial() };

/**
 * A counter: a base plus increments. An increment counts once, also if its command was retried. There are no
 * bounds, because clamping does not commute; see `boundedCounter` for a counter with bounds.
 *
 * Setting a counter must not store a difference: two users who both change 5 to 2 would subtract 3 twice. So
 * `reset` removes the increments that it has seen, and writes the base, which is a last-writer-wins register
 * (PROTOCOL §4):
 *
 *     the counter is 5    us resets to 2,  eu resets to 2   ─► 2
 *                         us resets to 2,  eu adds 1        ─► 3
 *                         us resets to 11, eu resets to 21  ─► the later base, and a conflict
 *
 * A region rejects an increment with which the sum would leave ±(2^53−1). Concurrent changes can still exceed
 * this range together. The sum then stays exact internally, and the value is rounded until the sum is back
 * within the range.
 *
 * Source: Shapiro et al., "A comprehensive study of Convergent and Commutative Replicated Data Types", 2011,
 * §3.1.3.
 *
 * @param options `min: 0` declares a quantity in a map. It changes neither the field key nor the merging
 */
export function counter({ min }: { readonly min?: 0 | undefined } = {}): MergePolicy<
  ResettableCounter,
  CounterChange | ResetChange
> {
  return {
    name: 'counter',
    code: 'counter',
    description: { name: 'counter', ...(min === 0 && { min }) },
    replacesObserved: false,

    initial: () => initial,
    isInitial: ({ increments, base }) => increments.runs.size === 0 && base.length === 0,
    decide(state, operation, stamp) {
      if (operation.op === 'increment')
        return decideIncrement(state.increments, exactValue(state), operation, stamp.dot);
      if (operation.op === 'reset') return decideReset(state, operation, stamp);
      return unknownOperation('counter', operation, ['increment', 'reset']);
    },
    readChange: (json) => readIncrement(json) ?? readReset(json),
    writeChange: (change): Json => ('by' in change ? { by: change.by } : { to: change.to }),

    evolve({ increments, base }, { change, event, carried }) {
      if ('by' in change) return { increments: withIncrement(increments, { change, event, carried }), base };
      return {
        increments: withoutIncrements(increments, { event, carried }),
        base: register.evolve(base, { change: { value: change.to }, event }),
      };
    },
    link,
    remove: ({ increments, base }, removal) => ({
      increments: withoutIncrements(increments, removal),
      base: register.remove(base, removal),
    }),
    carriedByRemoval: ({ increments }, actor) => totalsSeenBy(increments, actor),
    showsWrite: ({ increments, base }) => sumOf(increments) !== 0 || register.showsWrite(base),
    scopeOf: () => ({ path: [], removes: 'nothing' }),

    isNoop: (state, { change }) => ('by' in change ? change.by === 0 : change.to === exactValue(state)),
    conflictsAt: ({ base }, path) => register.conflictsAt?.(base, path) ?? [],
    leavesConflictOpen: (change) => 'by' in change,

    value: (state) => toNearestNumber(exactValue(state)),
    isVisible: ({ base }, change) => 'by' in change || register.value(base) === change.to,
    // A counter that was never reset is stored as its increments. No actor has the name `base`.
    encode: ({ increments, base }) =>
      base.length === 0
        ? encodeCounter(increments)
        : { base: register.encode(base), increments: encodeCounter(increments) },
    decode: (json) =>
      isObject(json) && json.base !== undefined && json.increments !== undefined
        ? { increments: decodeCounter(json.increments), base: register.decode(json.base) }
        : { increments: decodeCounter(json), base: initial.base },
  };
}

function exactValue({ increments, base }: ResettableCounter): ExactSum {
  return addExactly((register.value(base) as number | null) ?? 0, sumOf(increments));
}

/** @param value of the counter, with its base */
export function decideIncrement(
  increments: Counter,
  value: ExactSum,
  operation: Operation,
  dot: Dot,
): Decision<CounterChange> {
  const by = wrongArguments(operation, ['by']) ?? integerArgument(operation, 'by', 'An increment');
  if (typeof by !== 'number') return by;
  if (leavesRange(value, by)) return outOfRange('/by', 'The sum would be outside ±(2^53−1).');
  return { kind: 'accepted', change: { by }, carried: totalBefore(increments, dot) };
}

/** True if the new sum is outside of ±(2^53−1) and not closer to the range than the current one. */
function leavesRange(sum: ExactSum, by: number): boolean {
  if (typeof addExactly(sum, by) === 'number') return false;
  return sum > 0 ? by >= 0 : by <= 0;
}

/**
 * Decides a reset. A reset also removes increments that its client has not read. The optional `from`, the
 * value that was read, prevents this.
 */
function decideReset(
  state: ResettableCounter,
  operation: Operation,
  { dot, isRestoring, wasRead }: DecisionStamp,
): Decision<ResetChange> {
  const hasFrom = operation.from !== undefined;
  const to =
    wrongArguments(operation, hasFrom ? ['to', 'from'] : ['to']) ??
    integerArgument(operation, 'to', 'The new value');
  if (typeof to !== 'number') return to;
  const present = exactValue(state);
  if (hasFrom) {
    const from = integerArgument(operation, 'from', 'The value that was read');
    if (typeof from !== 'number') return from;
    if (present !== from && present !== to) return changedSinceRead;
  }
  // A restore can take `from` from a newer read than its user saw. So its `observed` version must have all
  // increments.
  if (isRestoring && wasRead && present !== to)
    for (const [actor, { seq }] of state.increments.runs)
      if (!wasRead({ actor, seq })) return changedSinceRead;
  return { kind: 'accepted', change: { to }, carried: totalsSeenBy(state.increments, dot.actor) };
}

export const changedSinceRead: Rejection = {
  kind: 'rejected',
  code: 'precondition_failed',
  detail: "The counter has changed since it was read. Read it again, or use 'increment'.",
  path: '',
};

function integerArgument(operation: Operation, name: string, subject: string): number | Rejection {
  const read = readInteger(operation[name]);
  if (read === 'invalid') return invalidValue(pointer(name), `${subject} must be an integer.`);
  return read === 'out of range' ? outOfRange(pointer(name), 'Integers must be within ±(2^53−1).') : read;
}

export function readIncrement(json: Json): CounterChange | undefined {
  const by = hasExactly(json, ['by']) ? readInteger(json.by) : undefined;
  return typeof by === 'number' ? { by } : undefined;
}

function readReset(json: Json): ResetChange | undefined {
  const to = hasExactly(json, ['to']) ? readInteger(json.to) : undefined;
  return typeof to === 'number' ? { to } : undefined;
}

/** Links the attempts that wrote the base, and separately those that left increments. */
function link(
  { increments, base }: ResettableCounter,
  attempts: readonly Attempt<CounterChange | ResetChange>[],
): ResettableCounter {
  const resetting: Attempt<unknown>[] = [];
  const adding: Attempt<CounterChange>[] = [];
  for (const attempt of attempts) {
    const lastReset = attempt.changes.findLastIndex((change) => 'to' in change);
    if (lastReset >= 0) resetting.push(attempt);
    // A reset has removed the earlier increments of its own event.
    const changes = attempt.changes.slice(lastReset + 1) as CounterChange[];
    if (changes.length > 0) adding.push({ ...attempt, changes });
  }
  const hasNewAttempt = adding.length > 1 && adding.some(({ isAdded }) => isAdded);
  return {
    increments: hasNewAttempt ? linkIncrements(increments, adding) : increments,
    base: linkWrites(base, resetting),
  };
}
