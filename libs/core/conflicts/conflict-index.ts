import type { Actor } from '../clocks/dot.js';
import {
  covers,
  includes,
  intersection,
  seqOf,
  withoutDots,
  type VersionVector,
} from '../clocks/version-vector.js';
import { runToEnd } from '../encoding/collections.js';
import type { Event } from '../events/event.js';
import {
  FootprintIndex,
  footprintsOf,
  pairsPerEventMax,
  type Footprint,
  type FootprintPair,
} from './footprints.js';
import {
  commandOfEvent,
  commandsOf,
  withWholeCommands,
  type ExecutedCommand,
  type AttemptsByDot,
} from '../crdt/duplicates.js';
import type { EntityState } from '../entity/entity-state.js';
import { type EntityType, fieldOf } from '../entity/entity-type.js';

/** The most recent part of an entity's log: at least all applied events that `above` does not include. */
export interface EntityTail {
  readonly above: VersionVector;
  readonly events: readonly Event[];
}

/** The other command of a conflict, and the field. */
export interface Partner {
  readonly field: string;
  readonly partner: ExecutedCommand;
}

export type FoundPartners =
  | { readonly kind: 'partners'; readonly partners: readonly Partner[] }
  /** The tail is too short. Retry with all events that `above` does not include. */
  | { readonly kind: 'incomplete'; readonly above: VersionVector };

/**
 * Whether an event could conflict with one that it had not seen. Most events have seen all others or commute with them, and need
 * no log to find that.
 */
export function mayConflict(type: EntityType, event: Event, state: EntityState): boolean {
  if (covers(event.context, state.seen)) return false;
  if (event.kind === 'delete' || !state.deletes.every((dot) => includes(event.context, dot))) return true;
  return event.changes.some(({ field, change: json }) => {
    const { policy } = fieldOf(type, field);
    return policy.conflictKey(policy.readChange(json)) !== undefined;
  });
}

/**
 * Finds the conflicts of successive events of one entity. The cost per event depends on the number of its
 * conflicts, not on that of the concurrent events, of which there are many after a network partition.
 */
export class ConflictIndex {
  readonly type: EntityType;
  readonly #above: VersionVector;
  readonly #footprints: FootprintIndex;
  #size = 0;

  /** @param above the index has to contain all applied events that this does not include */
  constructor(type: EntityType, above: VersionVector, pairsMax: number = pairsPerEventMax) {
    this.type = type;
    this.#above = above;
    this.#footprints = new FootprintIndex(pairsMax);
  }

  /**
   * Adds the events that the index starts with, in short steps.
   *
   * @param attempts of the entity's state with these events applied
   */
  *addTail(events: readonly Event[], attempts: AttemptsByDot): Generator<undefined, void> {
    for (const command of commandsOf(events, attempts)) {
      this.#index(command);
      yield undefined;
    }
    this.#footprints.sort();
  }

  /** Number of commands in the index. It never decreases. */
  get size(): number {
    return this.#size;
  }

  /** All conflicts, in short steps. To be called once, after `addTail`. */
  allPairs(): Iterable<FootprintPair | undefined> {
    return this.#footprints.allPairs();
  }

  /** The commands with which a command forms pairs from its side. */
  partnersOf(command: ExecutedCommand): readonly ExecutedCommand[] {
    return footprintsOf(this.type, command).flatMap((footprint) =>
      this.#footprints.partnersOf(footprint).map((partner) => partner.command),
    );
  }

  /** Adds an applied event that is concurrent with no other. Its command must have no duplicates. */
  add(event: Event): void {
    this.#index(commandOfEvent(event));
  }

  /**
   * Finds the partners of the next event and adds it. Its command must have no duplicates. Discard the index
   * after the result `incomplete`.
   *
   * @param state the entity's state before the event
   */
  addAndFindPartners(event: Event, state: EntityState): FoundPartners {
    const footprints = footprintsOf(this.type, commandOfEvent(event));
    const partners: Partner[] = [];
    if (mayConflict(this.type, event, state)) {
      const seen = intersection(event.context, this.#above);
      const required = covers(seen, this.#above)
        ? this.#addConcurrentPartners(event.dot.actor, footprints, partners)
        : seen;
      const above = withWholeCommands(required, state.attempts);
      if (!covers(above, this.#above)) return { kind: 'incomplete', above };
    }
    this.#addFootprints(footprints);
    return { kind: 'partners', partners };
  }

  #index(command: ExecutedCommand): void {
    this.#addFootprints(footprintsOf(this.type, command));
  }

  #addFootprints(footprints: readonly Footprint[]): void {
    this.#size += 1;
    for (const footprint of footprints) this.#footprints.add(footprint);
  }

  /**
   * Adds the concurrent partners of an event, and the commands that have it as their partner.
   *
   * @returns the vector above which the tail must be complete; if it is not, the result is wrong
   */
  #addConcurrentPartners(actor: Actor, footprints: readonly Footprint[], partners: Partner[]): VersionVector {
    let required = this.#above;
    for (const footprint of footprints) {
      const { field } = footprint;
      for (const other of this.#footprints.partnersOf(footprint)) {
        required = this.#requiredForRank(footprint, other, required);
        if (!this.#footprints.isCrowded(footprint, other)) partners.push({ field, partner: other.command });
      }
      for (const other of this.#footprints.newlyPairedBy(footprint)) {
        partners.push({ field, partner: other.command });
        required = lowered(required, actor, other.command);
      }
    }
    return required;
  }

  /** What is needed to know how many earlier events of the same actor have the same partner. */
  #requiredForRank(footprint: Footprint, partner: Footprint, required: VersionVector): VersionVector {
    const { actor, seq } = footprint.command.canonical.dot;
    const seen = lowestSeen(partner.command, actor);
    if (seq - seen <= this.#footprints.pairsMax) return required;
    const first = this.#footprints.earliestOwn(footprint, seen);
    const forOwn = lowered(required, actor, partner.command);
    return first ? lowered(forOwn, partner.command.canonical.dot.actor, first.command) : forOwn;
  }
}

/** The vector without the events of an actor that a command had not seen. */
function lowered(vector: VersionVector, actor: Actor, command: ExecutedCommand): VersionVector {
  const seen = lowestSeen(command, actor);
  return seqOf(vector, actor) <= seen ? vector : withoutDots(vector, [{ actor, seq: seen + 1 }]);
}

function lowestSeen({ attempts }: ExecutedCommand, actor: Actor): number {
  return Math.min(...attempts.map(({ context }) => seqOf(context, actor)));
}

/** An index of the latest events of an entity. */
export function indexOfTail(
  type: EntityType,
  { above, events }: EntityTail,
  attempts: AttemptsByDot,
  pairsMax?: number,
): ConflictIndex {
  const index = new ConflictIndex(type, above, pairsMax);
  runToEnd(index.addTail(events, attempts));
  return index;
}
