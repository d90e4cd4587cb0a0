import { sameDot, type Actor, type Dot } from '../clocks/dot.js';
import type { VersionVector } from '../clocks/version-vector.js';
import { assert } from '../encoding/assert.js';
import { causalRanks } from './causal-ranks.js';
import { compareEvents } from './duplicates.js';
import { needsRebuild, type MergePolicy, type StampedChange } from './policy.js';

/** `rebuild` for policies without removals: applying the changes one by one never needs a rebuild. */
export function applyInOrder<State, Change>(
  policy: Pick<MergePolicy<State, Change>, 'initial' | 'apply'>,
  log: readonly StampedChange<Change>[],
  start: State = policy.initial(),
): State {
  let state = start;
  for (const stamped of inCausalOrder(log)) {
    const next = policy.apply(state, stamped);
    assert(next !== needsRebuild, 'a policy without removals never needs a rebuild');
    state = next;
  }
  return state;
}

/**
 * Sorts the changes of one value: each comes after those that it had seen, and those of a cycle are in the order of their
 * latest attempts. A write replaces only earlier ones, so the writes of a cycle cannot all replace each other (PROTOCOL §5).
 *
 * The order of the entity's commands does not serve, because changes of other values would close cycles.
 */
function inCausalOrder<Change>(log: readonly StampedChange<Change>[]): readonly StampedChange<Change>[] {
  const retried = new Set(log.map(({ attempts }) => attempts).filter((attempts) => attempts !== undefined));
  if (retried.size === 0) return log;
  const rankOf = causalRanks([...retried]);
  return log
    .map((stamped) => ({ stamped, rank: rankOf(stamped.attempts ?? [stamped.event]) }))
    .sort((a, b) => a.rank - b.rank || compareEvents(a.stamped.event, b.stamped.event))
    .map(({ stamped }) => stamped);
}

/**
 * Finds the contributions that the removals in a log remove: all that a removal had seen, and within one event those
 * before the removal.
 *
 * @param log the changes of one element or key, those of one event in the order of its operations
 * @returns for each change of the log, whether it is removed; false for removals and duplicates
 */
export function findRemoved<Change>(
  log: readonly StampedChange<Change>[],
  isRemoval: (change: Change) => boolean,
): readonly boolean[] {
  const removals: number[] = [];
  // Latest first: most removed contributions are covered by a late removal.
  for (let at = log.length - 1; at >= 0; at -= 1) {
    const { role, change } = log[at] as StampedChange<Change>;
    if (role === 'canonical' && isRemoval(change)) removals.push(at);
  }
  return log.map(({ role, change, dot }, at) => {
    if (role === 'duplicate' || isRemoval(change)) return false;
    return removals.some((later) => {
      const removal = log[later] as StampedChange<Change>;
      return sameDot(removal.dot, dot) ? later > at : removal.covers(dot);
    });
  });
}

/** Drops the actors whose last change is removed. */
export function withoutRemoved(touched: VersionVector, isRemoved: (dot: Dot) => boolean): VersionVector {
  const left = new Map<Actor, number>();
  for (const [actor, seq] of touched) if (!isRemoved({ actor, seq })) left.set(actor, seq);
  return left;
}
