import { dotKey, sameDot, type Dot } from '../clocks/dot.js';
import { covers, emptyVector, intersection, withDot, type VersionVector } from '../clocks/version-vector.js';
import { getOrPut } from '../encoding/collections.js';
import type { Event } from '../events/event.js';
import { commandsOf, stampOfEvent, type ExecutedCommand, type AttemptsByDot } from '../crdt/duplicates.js';
import { combineSummaries, type ConflictSummary } from '../entity/conflict-summary.js';
import type { EntityType } from '../entity/entity-type.js';
import {
  resolvedBy,
  resolverOf,
  withResolver,
  writtenPlaces,
  type ResolvableConflict,
} from './resolutions.js';

export interface TrackedConflict extends ResolvableConflict {
  readonly id: string;
}

/** Conflicts of one field between the same two actors. */
interface Group {
  readonly field: string;
  /** An event that had not seen this had not seen both sides of any conflict of the group. */
  least: VersionVector;
  /** The latest event per actor that resolved a conflict of the group. */
  resolvers: VersionVector;
  conflicts: TrackedConflict[];
}

/**
 * The conflicts of one entity that its next events may resolve: the unresolved ones, and those that a concurrent event
 * may resolve earlier.
 *
 * After a network partition an entity can have thousands of conflicts, and as many events arrive that have seen only one
 * side of each. Conflicts are grouped, so that such an event costs one comparison per group.
 */
export class ResolutionTracker {
  readonly #type: EntityType;
  readonly #attempts: AttemptsByDot;
  readonly #unresolved = new Map<string, Group>();
  readonly #resolved = new Map<string, Group>();

  /** @param attempts the commands of the entity that have several events. If they change, a new tracker is necessary. */
  constructor(type: EntityType, attempts: AttemptsByDot, conflicts: Iterable<TrackedConflict>) {
    this.#type = type;
    this.#attempts = attempts;
    for (const conflict of conflicts) this.add(conflict);
  }

  add(conflict: TrackedConflict): void {
    const { field, low, high, resolutions } = conflict;
    const isResolved = resolvedBy(resolutions) !== null;
    const sides = sidesOf(conflict, this.#attempts);
    const groups = isResolved ? this.#resolved : this.#unresolved;
    const key = sides === emptyVector ? field : `${field}\n${low.actor}\n${high.actor}`;
    const group = getOrPut(groups, key, () => ({
      field,
      least: sides,
      resolvers: emptyVector,
      conflicts: [],
    }));
    group.least = intersection(group.least, sides);
    for (const resolver of resolutions.values())
      if (resolver) group.resolvers = withDot(group.resolvers, resolver.dot);
    group.conflicts.push(conflict);
  }

  /** Applies the next event of a causal order. @returns the conflicts whose resolutions it changes */
  apply(event: Event): readonly TrackedConflict[] {
    return this.#applyWrite(event, event);
  }

  /** Applies a command with any number of events, in any order. It resolves what one of its attempts had observed. */
  applyCommand({ canonical, attempts }: ExecutedCommand): void {
    for (const attempt of attempts) this.#applyWrite(attempt, canonical);
  }

  /** @param canonical the event that is named as the resolver */
  #applyWrite(event: Event, canonical: Event): readonly TrackedConflict[] {
    const stamp = stampOfEvent(event, this.#attempts);
    const observes = (side: Dot): boolean => sameDot(side, canonical.dot) || stamp.observes(side);
    const { context, observed = context } = event;
    const resolver = resolverOf(canonical);
    const changed: TrackedConflict[] = [];
    for (const groups of [this.#unresolved, this.#resolved]) {
      for (const [key, group] of groups) {
        if (groups === this.#resolved && covers(canonical.context, group.resolvers)) continue;
        if (!covers(observed, group.least)) continue;
        const places = writtenPlaces(this.#type, group.field, event);
        if (places !== 'all' && places.size === 0) continue;
        const unchanged: TrackedConflict[] = [];
        for (const conflict of group.conflicts) {
          const resolutions =
            observes(conflict.low) && observes(conflict.high)
              ? withResolver(conflict.resolutions, places, resolver)
              : conflict.resolutions;
          if (resolutions === conflict.resolutions) unchanged.push(conflict);
          else changed.push({ ...conflict, resolutions });
        }
        if (unchanged.length === 0) groups.delete(key);
        else group.conflicts = unchanged;
      }
    }
    for (const conflict of changed) this.add(conflict);
    return changed;
  }

  *all(): Iterable<TrackedConflict> {
    for (const { conflicts } of this.#groups()) yield* conflicts;
  }

  /** @returns `undefined` if there are no conflicts */
  summary(): ConflictSummary | undefined {
    let summary: ConflictSummary | undefined;
    for (const { least, resolvers } of this.#groups())
      summary = combineSummaries(summary, { isOpen: this.#unresolved.size > 0, sides: [least], resolvers });
    return summary;
  }

  *#groups(): Iterable<Group> {
    yield* this.#unresolved.values();
    yield* this.#resolved.values();
  }
}

/**
 * An event that had seen both sides has seen this vector. Empty if a side has several attempts, because a vector may include
 * another attempt.
 */
function sidesOf({ low, high }: ResolvableConflict, attempts: AttemptsByDot): VersionVector {
  if (attempts.has(dotKey(low)) || attempts.has(dotKey(high))) return emptyVector;
  return withDot(withDot(emptyVector, low), high);
}

export interface ResolvingEvents {
  readonly events: readonly Event[];
  readonly attempts: AttemptsByDot;
}

/**
 * The conflicts with the resolutions that follow from the log of their entity: from all events, or from those above a
 * checkpoint (`entity/checkpoint.ts`) for conflicts with their resolutions at the checkpoint. In short steps.
 *
 * @param attempts of the entity's state
 */
export function* resolveInSteps(
  type: EntityType,
  conflicts: Iterable<TrackedConflict>,
  { events, attempts }: ResolvingEvents,
): Generator<undefined, readonly TrackedConflict[]> {
  const tracker = new ResolutionTracker(type, attempts, conflicts);
  for (const command of commandsOf(events, attempts)) {
    tracker.applyCommand(command);
    yield undefined;
  }
  return [...tracker.all()];
}
