import type { Dot } from '../../clocks/dot.js';
import { isObject, type Json } from '../../encoding/json.js';
import { addExactly, encodeSum, readSum, toNearestNumber, type ExactSum } from '../exact-sum.js';
import {
  hasSeen,
  type Attempt,
  type Decision,
  type DecisionStamp,
  type MergePolicy,
  type StampedChange,
} from '../policy.js';
import { storedNumber } from '../state-codec.js';
import { hasExactly, invalidValue, readInteger, unknownOperation } from '../validation.js';
import {
  decodeWrites,
  encodeWrite,
  hasShownWrite,
  linkWrites,
  shownWrites,
  unseenBy,
  withWrite,
  type Write,
} from '../writes.js';
import {
  decodeCounter,
  emptyCounter,
  encodeCounter,
  linkIncrements,
  sumOf,
  totalsSeenBy,
  withIncrement,
  withoutIncrements,
  type Counter,
  type CounterChange,
} from './counter-state.js';
import { changedSinceRead, decideIncrement, readIncrement } from './counter.js';

/** A whole value that a client has written. */
interface WholeValue extends Write {
  readonly to: number;
  /** `to` without the increments that the client had read. */
  readonly base: number;
}

export interface GrowOnlyCounter {
  readonly increments: Counter;
  /** Those that no later write has replaced. Usually none or one. */
  readonly wholeValues: readonly WholeValue[];
}

/** With `to`, it writes a whole value, and `by` is only the difference to the value that was read. */
export interface GrowOnlyChange extends CounterChange {
  readonly to?: number;
}

const name = 'grow-only-counter';
const initial: GrowOnlyCounter = { increments: emptyCounter, wholeValues: [] };

/**
 * A counter that never falls: the greatest base, plus all increments. It rejects negative increments, also
 * from peers.
 *
 * A whole value must not be stored as a difference: two regions that both create the counter with 100 would
 * end with 200. So it is stored as a base, without the increments that it already contains:
 *
 *     the counter is 5    us writes 100, eu writes 100   ─► both bases are 95: 100
 *                         us writes 100, eu adds 1       ─► 101
 *                         us writes 100, eu writes 50    ─► 100, and a conflict
 */
export function growOnlyCounter(): MergePolicy<GrowOnlyCounter, GrowOnlyChange> {
  return {
    name,
    code: 'gcounter',
    description: { name },
    replacesObserved: false,

    initial: () => initial,
    isInitial: ({ increments, wholeValues }) => increments.runs.size === 0 && wholeValues.length === 0,
    decide(state, operation, stamp) {
      if (operation.op !== 'increment') return unknownOperation(name, operation, ['increment']);
      const decision = decideIncrement(state.increments, exactValue(state), operation, stamp.dot);
      if (decision.kind === 'rejected') return decision;
      const { by } = decision.change;
      if (by < 0) return invalidValue('/by', `A ${name} does not accept negative increments.`);
      const { wholeValue: to, mayWrite } = stamp;
      return typeof to === 'number' && by > 0 && mayWrite?.(2)
        ? decideWholeValue(state, { by, to }, stamp)
        : decision;
    },
    readChange,
    writeChange: ({ by, to }): Json => (to === undefined ? { by } : { by, to }),

    evolve,
    link,
    remove: ({ increments, wholeValues }, removal) => ({
      increments: withoutIncrements(increments, removal),
      wholeValues: unseenBy(wholeValues, removal.event),
    }),
    carriedByRemoval: ({ increments }, actor) => totalsSeenBy(increments, actor),
    showsWrite: ({ increments, wholeValues }) => sumOf(increments) !== 0 || hasShownWrite(wholeValues),
    scopeOf: () => ({ path: [], removes: 'nothing' }),

    isNoop: (state, stamped) =>
      stamped.change.to === undefined
        ? stamped.change.by === 0
        : baseOf(evolve(state, stamped)) === baseOf(state),
    conflictsAt(state) {
      const shown = shownWrites(state.wholeValues);
      const greatest = shown.find(({ base }) => base === baseOf(state));
      const dotsWhere = (isKept: boolean): readonly Dot[] =>
        shown.flatMap(({ dot, to }) => ((to === greatest?.to) === isKept ? dot : []));
      const lost = dotsWhere(false);
      return lost.length === 0 ? [] : [{ path: [], kept: dotsWhere(true), lost }];
    },
    leavesConflictOpen: ({ to }) => to === undefined,

    value: (state) => toNearestNumber(exactValue(state)),
    // A counter without a whole value is stored as its increments. No actor has the name `wholeValues`.
    encode: ({ increments, wholeValues }) =>
      wholeValues.length === 0
        ? encodeCounter(increments)
        : {
            increments: encodeCounter(increments),
            wholeValues: wholeValues.map((write) => encodeWrite(write, write.to, write.base)),
          },
    decode: (json) =>
      isObject(json) && json.wholeValues !== undefined && json.increments !== undefined
        ? {
            increments: decodeCounter(json.increments),
            wholeValues: decodeWrites(json.wholeValues, 2, (to, base) => ({
              to: storedNumber(to),
              base: storedNumber(base),
            })),
          }
        : { increments: decodeCounter(json), wholeValues: initial.wholeValues },
  };
}

function baseOf({ wholeValues }: GrowOnlyCounter): number {
  return shownWrites(wholeValues).reduce((greatest, { base }) => Math.max(greatest, base), 0);
}

function exactValue(state: GrowOnlyCounter): ExactSum {
  return addExactly(baseOf(state), sumOf(state.increments));
}

/**
 * The change carries the sum of the increments that its client has read. The state has only the present sum
 * and the present base, so the client must have read at least one of the two.
 */
function decideWholeValue(
  state: GrowOnlyCounter,
  change: Required<GrowOnlyChange>,
  { wasRead = () => true }: DecisionStamp,
): Decision<GrowOnlyChange> {
  const { increments, wholeValues } = state;
  const hasReadIncrements = [...increments.runs].every(([actor, { seq }]) => wasRead({ actor, seq }));
  const hasReadBase = wholeValues.every(({ dot }) => wasRead(dot));
  if (!hasReadIncrements && !hasReadBase) return changedSinceRead;
  if (hasReadIncrements && hasReadBase && change.to < exactValue(state))
    return invalidValue('', `A ${name} can only grow, and it is already ${exactValue(state)}.`);
  const readIncrements = hasReadIncrements ? sumOf(increments) : change.to - change.by - baseOf(state);
  return { kind: 'accepted', change, carried: readIncrements > 0 ? encodeSum(readIncrements) : undefined };
}

function readChange(json: Json): GrowOnlyChange | undefined {
  if (!hasExactly(json, ['by', 'to'])) {
    const change = readIncrement(json);
    return change && change.by >= 0 ? change : undefined;
  }
  const [by, to] = [readInteger(json.by), readInteger(json.to)];
  return typeof by === 'number' && typeof to === 'number' && by > 0 && to >= by ? { by, to } : undefined;
}

function evolve(
  { increments, wholeValues }: GrowOnlyCounter,
  stamped: StampedChange<GrowOnlyChange>,
): GrowOnlyCounter {
  const { change, event, carried } = stamped;
  if (change.to === undefined) return { increments: withIncrement(increments, stamped), wholeValues };
  const base = Math.max(0, change.to - Math.max(0, Number(readSum(carried) ?? 0)));
  // A greater base stays, because the client had not read it.
  const left = wholeValues.filter((write) => !hasSeen(event, write.dot) || write.base > base);
  return { increments, wholeValues: withWrite(left, { dot: event.dot, to: change.to, base }) };
}

/**
 * An attempt from before the switch to protocol version 2 has an increment in place of the whole value. That
 * increment counts then: its attempt has no whole value, so the link hides those of the others.
 */
function link(
  { increments, wholeValues }: GrowOnlyCounter,
  attempts: readonly Attempt<GrowOnlyChange>[],
): GrowOnlyCounter {
  const hasWholeValue = ({ changes }: Attempt<GrowOnlyChange>): number =>
    Number(changes.some(({ to }) => to !== undefined));
  const adding = attempts
    .toSorted((a, b) => hasWholeValue(b) - hasWholeValue(a))
    .map((attempt) => ({ ...attempt, changes: attempt.changes.filter(({ to }) => to === undefined) }))
    .filter(({ changes }) => changes.length > 0);
  const hasNewAttempt = adding.length > 1 && adding.some(({ isAdded }) => isAdded);
  return {
    increments: hasNewAttempt ? linkIncrements(increments, adding) : increments,
    wholeValues: linkWrites(wholeValues, attempts),
  };
}
