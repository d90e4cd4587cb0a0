import type { Json } from '../../encoding/json.js';
import { compareUtf8 } from '../../encoding/canonical-json.js';
import {
  addContribution,
  decodeTotals,
  encodeTotals,
  removeFromTotals,
  type ActorTotals,
} from '../actor-totals.js';
import type { MergePolicy } from '../policy.js';
import { applyInOrder } from '../rebuild.js';
import { storedArray, storedNumber, storedString } from '../state-codec.js';
import {
  hasExactly,
  invalidValue,
  isStorable,
  readNumber,
  unknownOperation,
  wrongArguments,
} from '../validation.js';

/** It carries the rank, so that releases with different statuses merge alike. */
export type StatusChange = {
  readonly rank: number;
  readonly to: string;
};

/** The furthest status of each actor, without removed changes. */
export type OrderedStatus = ActorTotals<StatusChange>;

export const statusLengthMax = 64;

export function isStatus(name: unknown): name is string {
  return typeof name === 'string' && name.length > 0 && name.length <= statusLengthMax && isStorable(name);
}

/**
 * A status that only moves forward: the value is the status with the greatest rank, and then the greatest name. It is the max
 * register of `min-max-register.ts` over these pairs.
 *
 * Advancing to an earlier status is accepted and has no effect, because another region may concurrently be further. The
 * value before the first change is the first declared status.
 *
 * @param statuses those that clients can write, from first to last. Merging needs none
 * @param ranks of each status, ascending
 */
export function orderedStatus(
  statuses: readonly string[] = [],
  ranks: readonly number[] = statuses.map((_, rank) => rank),
): MergePolicy<OrderedStatus, StatusChange> {
  const declared = new Map<Json | undefined, StatusChange>(
    statuses.map((to, at) => [to, { rank: ranks[at] ?? at, to }]),
  );
  const furthestOf = (state: OrderedStatus): StatusChange | undefined =>
    state.size === 0
      ? declared.get(statuses[0])
      : [...state.values()].map(({ total }) => total).reduce(further);

  const policy: MergePolicy<OrderedStatus, StatusChange> = {
    name: 'ordered-status',
    code: 'status',
    description: { name: 'ordered-status', statuses, ranks },
    appliesDuplicates: false,
    replacesObserved: false,

    initial: () => new Map(),
    decide(state, operation) {
      if (operation.op !== 'advance') return unknownOperation('ordered-status', operation, ['advance']);
      const wrong = wrongArguments(operation, ['to']);
      if (wrong) return wrong;
      // A client can send back a status of another release that it has read.
      const present = furthestOf(state);
      const change = declared.get(operation.to) ?? (present?.to === operation.to ? present : undefined);
      return change
        ? { kind: 'accepted', change }
        : invalidValue('/to', `Expected one of ${statuses.join(', ')}.`);
    },
    readChange(json) {
      if (!hasExactly(json, ['rank', 'to'])) return undefined;
      const [rank, to] = [readNumber(json.rank), json.to];
      return typeof rank === 'number' && isStatus(to) ? { rank, to } : undefined;
    },
    writeChange: (change) => change,

    apply: (state, { change, dot, isEffective }) =>
      isEffective ? addContribution(state, { dot, amount: change }, further) : state,
    removeWhere: removeFromTotals,
    rebuild: (log, start) => applyInOrder(policy, log, start),
    scopeOf: () => ({ path: [], removes: 'nothing' }),

    isNoop(state, { change }) {
      const present = furthestOf(state);
      return (
        present !== undefined && (state.size === 0 ? change : further(present, change)).to === present.to
      );
    },

    value: (state) => furthestOf(state)?.to ?? null,
    isVisible: (state, { to }) => policy.value(state) === to,
    encode: (state) => encodeTotals(state, ({ rank, to }) => [rank, to]),
    decode: (json) => decodeTotals(json, decodeStatus),
  };
  return policy;
}

function further(a: StatusChange, b: StatusChange): StatusChange {
  return (b.rank - a.rank || compareUtf8(b.to, a.to)) > 0 ? b : a;
}

function decodeStatus(json: Json | undefined): StatusChange {
  const [rank, to] = storedArray(json);
  return { rank: storedNumber(rank), to: storedString(to) };
}
