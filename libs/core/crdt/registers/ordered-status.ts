import { assert } from '../../encoding/assert.js';
import type { JsonObject } from '../../encoding/json.js';
import {
  addContribution,
  decodeTotals,
  encodeTotals,
  removeFromTotals,
  type ActorTotals,
} from '../actor-totals.js';
import type { MergePolicy } from '../policy.js';
import { applyInOrder } from '../rebuild.js';
import { storedString } from '../state-codec.js';
import { hasExactly, invalidValue, unknownOperation, wrongArguments } from '../validation.js';

export interface StatusChange {
  readonly to: string;
}

/** The furthest status of each actor, without removed changes. */
export type OrderedStatus = ActorTotals<string>;

/**
 * A status that only moves forward in a declared order: the value is the furthest status of any region. It is the max
 * register of `min-max-register.ts` over ranks.
 *
 * Advancing to an earlier status is accepted and has no effect, because another region may concurrently be further. The
 * value before the first change is the first declared status.
 *
 * @param statuses from first to last; at least one, without duplicates
 */
export function orderedStatus(statuses: readonly string[]): MergePolicy<OrderedStatus, StatusChange> {
  const [start] = statuses;
  assert(start !== undefined, 'an ordered status needs at least one status');
  const ranks = new Map(statuses.map((status, rank) => [status, rank]));
  assert(ranks.size === statuses.length, 'an ordered status has a status twice');
  const rankOf = (status: string): number => ranks.get(status) ?? -1;
  const further = (a: string, b: string): string => (rankOf(b) > rankOf(a) ? b : a);
  const isStatus = (json: unknown): json is string => typeof json === 'string' && ranks.has(json);

  const policy: MergePolicy<OrderedStatus, StatusChange> = {
    name: 'ordered-status',
    version: 1,
    description: { name: 'ordered-status', version: 1, statuses },
    appliesDuplicates: false,
    replacesObserved: false,

    initial: () => new Map(),
    decide(_state, operation) {
      if (operation.op !== 'advance') return unknownOperation('ordered-status', operation, ['advance']);
      const wrong = wrongArguments(operation, ['to']);
      if (wrong) return wrong;
      if (!isStatus(operation.to)) return invalidValue('/to', `Expected one of ${statuses.join(', ')}.`);
      return { kind: 'accepted', change: { to: operation.to } };
    },
    readChange: (json) => (hasExactly(json, ['to']) && isStatus(json.to) ? { to: json.to } : undefined),
    writeChange: ({ to }) => ({ to }),

    apply: (state, { change, dot, isEffective }) =>
      isEffective ? addContribution(state, { dot, amount: change.to }, further) : state,
    removeWhere: removeFromTotals,
    rebuild: (log, start) => applyInOrder(policy, log, start),
    scopeOf: () => ({ path: [], removes: 'nothing' }),

    isNoop(state, { change: { to } }) {
      const status = policy.value(state) as string;
      return further(status, to) === status;
    },

    value(state) {
      let furthest = start;
      for (const { total } of state.values()) furthest = further(furthest, total);
      return furthest;
    },
    isVisible: (state, { to }) => policy.value(state) === to,
    encode: (state) => encodeTotals(state, (total) => total),
    decode: (json) => decodeTotals(json, storedString),
  };
  return policy;
}

/** The declared statuses of an ordered status, from first to last; `undefined` if there are none, or one is there twice. */
export function statusesOf({ statuses }: JsonObject): readonly string[] | undefined {
  if (!Array.isArray(statuses) || statuses.length === 0 || new Set(statuses).size < statuses.length)
    return undefined;
  return statuses.every((status) => typeof status === 'string') ? (statuses as string[]) : undefined;
}
