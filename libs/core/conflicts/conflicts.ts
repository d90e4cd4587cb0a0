import { assert } from '../encoding/assert.js';
import { compareDots, formatDot, sameDot, type Dot } from '../clocks/dot.js';
import { emptyVector, includes, seqOf, type VersionVector } from '../clocks/version-vector.js';
import { runToEnd } from '../encoding/collections.js';
import type { EntityRef, Event, UnreadValue } from '../events/event.js';
import { ConflictIndex, indexOfTail, mayConflict, type EntityTail } from './conflict-index.js';
import { pairsPerEventMax } from './footprints.js';
import { canonicalDotOf, attemptsByDot, groupIntoCommands, type AttemptsByDot } from '../crdt/duplicates.js';
import type { EntityState } from '../entity/entity-state.js';
import type { EntityType } from '../entity/entity-type.js';

/**
 * Two conflicting events: concurrent ones whose changes of a field do not commute, or a multi-value write and
 * a value that its client had not read (PROTOCOL §4). `low` is the smaller dot by `compareDots`.
 */
export interface ConflictPair {
  readonly entity: EntityRef;
  /** The name of the field, or `*` for a delete and an update. */
  readonly field: string;
  readonly low: Dot;
  readonly high: Dot;
}

export interface ConflictsInput {
  readonly type: EntityType;
  readonly event: Event;
  /** The entity's state before the event. */
  readonly state: EntityState;
  /** Recent events that were applied before this event. */
  readonly tail: EntityTail;
  /** An index of the same tail, to check many successive events. Every applied event must be added to it. */
  readonly index?: ConflictIndex;
  /** Default: `pairsPerEventMax`. */
  readonly pairsMax?: number;
}

export type FoundConflicts =
  | {
      readonly kind: 'pairs';
      readonly pairs: readonly ConflictPair[];
      /** The other event of each pair, except for values that the client had not read. */
      readonly partners: readonly Event[];
    }
  /** The tail is too short. Retry with all events that `above` does not include. */
  | { readonly kind: 'incomplete'; readonly above: VersionVector };

/** The text whose hash is the conflict's id. It is the same in all regions (INV-7). */
export function conflictKeyText({ low, high, field }: ConflictPair, shard: number): string {
  return `${formatDot(low, shard)}|${formatDot(high, shard)}|${field}`;
}

/**
 * The conflicts between an event and those applied before it. Two concurrent changes conflict if their policy says so:
 * `areInConflict` asks `MergePolicy.conflicts`. To limit their number, an event is paired with the earliest conflicting
 * event of each other actor only, and at most `pairsPerEventMax` events of an actor with the same one.
 *
 * Does not handle events whose command has another attempt in the state, because they can withdraw or move conflicts.
 */
export function findConflicts(input: ConflictsInput): FoundConflicts {
  const { type, event, state, index } = input;
  const pairs = new PairSet(event.entity);
  const partners: Event[] = [];
  if (index !== undefined || mayConflict(type, event, state)) {
    const found = (index ?? indexFor(input)).addAndFindPartners(event, state);
    if (found.kind === 'incomplete') return found;
    for (const { field, partner } of found.partners) {
      pairs.add(field, event.dot, partner.canonical.dot);
      partners.push(partner.canonical);
    }
  }
  for (const { field, dot } of unreadOf(type, event))
    pairs.add(field, event.dot, canonicalDotOf(dot, state.attempts));
  return { kind: 'pairs', pairs: pairs.sorted(), partners };
}

/**
 * An index with only the events that one query needs: the concurrent ones, and those of the event's own actor
 * that some of them had not seen.
 */
function indexFor({ type, event, state, tail, pairsMax = pairsPerEventMax }: ConflictsInput): ConflictIndex {
  const others = tail.events.filter(({ dot }) => !sameDot(dot, event.dot));
  const { actor } = event.dot;
  const concurrent = others.filter(({ dot }) => !includes(event.context, dot));
  let lowest = Infinity;
  for (const { context } of concurrent) lowest = Math.min(lowest, seqOf(context, actor));
  const own = others.filter(({ dot }) => dot.actor === actor && dot.seq > lowest);
  const isEnough = state.attempts.size === 0 && own.length < pairsMax;
  const events = isEnough ? [...concurrent, ...own] : others;
  return indexOfTail(type, { above: tail.above, events }, state.attempts, pairsMax);
}

/**
 * All conflicts of an entity, in short steps. Equals the results of `findConflicts` for each event, but also handles retried
 * commands.
 *
 * @param index an empty one, which gets all events
 * @param attempts of the entity's state with the events applied
 */
export function* findAllInSteps(
  index: ConflictIndex,
  events: readonly Event[],
  attempts: AttemptsByDot,
): Generator<undefined, readonly ConflictPair[]> {
  const [first] = events;
  if (first === undefined) return [];
  yield* index.addTail(events, attempts);
  const pairs = new PairSet(first.entity);
  for (const pair of index.allPairs()) {
    if (pair) pairs.add(pair[0].field, pair[0].command.canonical.dot, pair[1].command.canonical.dot);
    yield undefined;
  }
  for (const event of events) {
    const { dot, unread } = event;
    if (!unread || !sameDot(canonicalDotOf(dot, attempts), dot)) continue;
    for (const value of unreadOf(index.type, event))
      pairs.add(value.field, dot, canonicalDotOf(value.dot, attempts));
  }
  return pairs.sorted();
}

/** The same for a short history. */
export function findAllConflicts(
  type: EntityType,
  events: readonly Event[],
  pairsMax?: number,
): readonly ConflictPair[] {
  const attempts = attemptsByDot(groupIntoCommands(events));
  const index = new ConflictIndex(type, emptyVector, pairsMax);
  return runToEnd(findAllInSteps(index, events, attempts));
}

/** The values that the client had not read. They are no conflicts if a revision has given the field a policy without such values. */
function unreadOf({ fields }: EntityType, { unread }: Event): readonly UnreadValue[] {
  return unread?.filter(({ field }) => fields.get(field)?.policy.replacesObserved === true) ?? [];
}

/** Identifies a pair within one entity. */
function pairKey(pair: ConflictPair): string {
  return conflictKeyText(pair, 0);
}

/** A set of pairs of one entity. */
class PairSet {
  readonly #pairs = new Map<string, ConflictPair>();
  readonly #entity: EntityRef;

  constructor(entity: EntityRef) {
    this.#entity = entity;
  }

  add(field: string, a: Dot, b: Dot): void {
    const [low, high] = [a, b].sort(compareDots);
    assert(low !== undefined && high !== undefined, 'a pair has two dots');
    const pair: ConflictPair = { entity: this.#entity, field, low, high };
    this.#pairs.set(pairKey(pair), pair);
  }

  /** Sorted by dots and field, so the result is deterministic. */
  sorted(): readonly ConflictPair[] {
    return [...this.#pairs.values()].sort(comparePairs);
  }
}

function comparePairs(a: ConflictPair, b: ConflictPair): number {
  return (
    compareDots(a.low, b.low) ||
    compareDots(a.high, b.high) ||
    (a.field < b.field ? -1 : a.field > b.field ? 1 : 0)
  );
}
