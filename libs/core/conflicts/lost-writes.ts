import { dotKey, type Dot } from '../clocks/dot.js';
import { getOrPut } from '../encoding/collections.js';
import { attemptsOf, type AttemptsByDot } from '../crdt/attempts.js';
import { findPolicy } from '../crdt/field-key.js';
import { hasSeen, onlyRemoves } from '../crdt/policy.js';
import type { Event, TypeOptions } from '../events/event.js';
import { everyField } from './conflicts.js';

/*
 * The history of an entity shows which writes had no effect. Suppose that us deletes an entity under delete-wins, while eu updates it
 * three times. All three updates lose, but the state remembers only the last. So this file compares the events themselves: a write
 * loses against a winning removal at its place if neither had seen the other. A retried command has several events, its attempts,
 * and loses only if all of them do.
 *
 * A removal that has seen one attempt removes the others too. That alone is no loss, because its user has seen the write. But the
 * attempt may already have lost against another removal, and then no read showed it. So one winner must have seen no attempt.
 */

type Stamp = Pick<Event, 'dot' | 'context'>;

interface Places {
  /** The places where the event wins against concurrent writes. */
  readonly removed: ReadonlySet<string>;
  /** The places where each write of the event can lose. */
  readonly writes: readonly (readonly string[])[];
}

/**
 * Finds the writes that lost against a concurrent delete or removal. A conflict names only the last of several such writes of a
 * region, so the history marks them all.
 */
export class LostWrites {
  /** The stamps of the added events, by dot. */
  private readonly stamps = new Map<string, Stamp>();
  /** The removals that win against concurrent writes, by place. The deletes are at `*`. */
  private readonly removals = new Map<string, Dot[]>();

  constructor(
    private readonly type: TypeOptions,
    private readonly attempts: AttemptsByDot,
  ) {}

  /** Adds an applied event that is not erased. Its values are not retained. */
  add(event: Event): void {
    if (this.has(event.dot)) return;
    const { dot, context } = event;
    this.stamps.set(dotKey(dot), { dot, context });
    for (const place of this.placesOf(event).removed) getOrPut(this.removals, place, () => []).push(dot);
  }

  /** The places where these events can lose. */
  placesAtRisk(events: readonly Event[]): ReadonlySet<string> {
    return new Set(events.flatMap((event) => this.placesOf(event).writes.flat()));
  }

  /** Whether the event can take the effect from a write at one of the places. */
  canDefeat(event: Event, places: ReadonlySet<string>): boolean {
    return [...this.placesOf(event).removed].some((place) => places.has(place));
  }

  has(dot: Dot): boolean {
    return this.stamps.has(dotKey(dot));
  }

  /** The events that were added. */
  get dots(): readonly Dot[] {
    return [...this.stamps.values()].map(({ dot }) => dot);
  }

  /** Whether each attempt of an added event's command lost against another added event. All attempts of these events must be added. */
  isLost(write: Event): boolean {
    const attempts = this.stampsOf(write.dot);
    const allDots = attemptsOf(write.dot, this.attempts);
    return this.placesOf(write).writes.some(
      (places) =>
        attempts.every((attempt) => places.some((place) => this.losesAt(attempt, place, [attempt.dot]))) &&
        attempts.some((attempt) => places.some((place) => this.losesAt(attempt, place, allDots))),
    );
  }

  /** Whether the attempt has missed a removal at the place that has seen none of the `unseen` attempts. */
  private losesAt(attempt: Stamp, place: string, unseen: readonly Dot[]): boolean {
    return (this.removals.get(place) ?? []).some((removal) => {
      const ofRemoval = this.stampsOf(removal);
      if (ofRemoval.some((one) => unseen.some((dot) => hasSeen(one, dot)))) return false;
      const affecting = ofRemoval.filter((one) => place === everyField || this.affects(one, attempt));
      return affecting.length > 0 && !affecting.some(({ dot }) => hasSeen(attempt, dot));
    });
  }

  /**
   * Whether an update can affect a write. With delete-wins, an update that missed a delete has no effect on the writes after the delete.
   */
  private affects(update: Stamp, write: Stamp): boolean {
    const deletes = this.type.onDelete === 'delete-wins' ? (this.removals.get(everyField) ?? []) : [];
    return deletes.every((one) => !this.hasSeenCommand(write, one) || this.hasSeenCommand(update, one));
  }

  private hasSeenCommand(event: Stamp, command: Dot): boolean {
    return attemptsOf(command, this.attempts).some((attempt) => hasSeen(event, attempt));
  }

  private stampsOf(command: Dot): readonly Stamp[] {
    return attemptsOf(command, this.attempts).flatMap((attempt) => this.stamps.get(dotKey(attempt)) ?? []);
  }

  private placesOf({ kind, changes }: Event): Places {
    const removed = new Set(kind === 'delete' ? [everyField] : []);
    const writes: string[][] = [];
    for (const { fieldKey, change: json } of changes) {
      const policy = findPolicy(fieldKey);
      const change: unknown = policy?.readChange(json);
      if (!policy || change === undefined) continue;
      const { path, removes } = policy.scopeOf(change);
      const place = JSON.stringify([fieldKey, path]);
      if (removes === 'unaware') removed.add(place);
      if (onlyRemoves(policy, change)) continue;
      const losesToDeletes = this.type.onDelete === 'delete-wins' || policy.alwaysLosesToDeletes === true;
      writes.push(losesToDeletes ? [place, everyField] : [place]);
    }
    return { removed, writes };
  }
}
