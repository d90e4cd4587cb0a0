import { sameDot, type Actor, type Dot } from '../clocks/dot.js';
import { covers, includes, type VersionVector } from '../clocks/version-vector.js';
import { assert } from '../encoding/assert.js';
import { causalRanks, type Attempts } from './causal-ranks.js';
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
  const removals = widestRemovals(
    log.filter(({ role, change }) => role === 'canonical' && isRemoval(change)),
  );
  return log.map(({ role, change, dot }, at) => {
    if (role === 'duplicate' || isRemoval(change)) return false;
    return removals.some((removal) =>
      sameDot(removal.dot, dot) ? log.includes(removal, at) : removal.covers(dot),
    );
  });
}

/**
 * The removals that together remove what all of them remove: about one per actor. Comparing each contribution with each removal
 * would be quadratic in the length of a network partition.
 *
 * @param removals in the order of the log
 */
export function widestRemovals<Removal extends Pick<StampedChange<unknown>, 'dot' | 'event' | 'attempts'>>(
  removals: readonly Removal[],
): readonly Removal[] {
  const single: Removal[] = [];
  const retried: Removal[] = [];
  for (const removal of removals.toReversed()) {
    const attempts = removal.attempts ?? [removal.event];
    const isSeen = ({ dot, context }: Attempts[number]): boolean =>
      single.some(
        ({ event }) =>
          sameDot(event.dot, dot) || (includes(event.context, dot) && covers(event.context, context)),
      );
    // A retried removal does not cover all that it had seen, so it stands for no other.
    if (!attempts.every(isSeen)) (removal.attempts ? retried : single).push(removal);
  }
  return [...single, ...retried];
}

/** Drops the actors whose last change is removed. */
export function withoutRemoved(touched: VersionVector, isRemoved: (dot: Dot) => boolean): VersionVector {
  const left = new Map<Actor, number>();
  for (const [actor, seq] of touched) if (!isRemoved({ actor, seq })) left.set(actor, seq);
  return left;
}
