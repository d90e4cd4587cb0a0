import { dotKey, type Actor, type Dot } from '../clocks/dot.js';
import { getOrPut } from '../encoding/collections.js';
import { attemptsOf, type AttemptsByDot } from '../crdt/attempts.js';
import { findPolicy } from '../crdt/field-key.js';
import { hasSeen, onlyRemoves } from '../crdt/policy.js';
import type { Event, TypeOptions } from '../events/event.js';
import { everyField } from './conflicts.js';

/*
 * The history of an entity shows which writes had no effect. Suppose that us deletes an entity under
 * delete-wins, while eu updates it three times. All three updates lose, but the state remembers only the
 * last. So this file compares the events themselves: a write loses against a winning removal at its place if
 * neither had seen the other. A retried command has several events, its attempts, and loses only if all of
 * them do.
 *
 * A removal that has seen one attempt removes the others too. That is no loss if its region showed the write.
 * But here eu no longer showed it at delete 2, because attempt 1 had lost against delete 1. So the write is
 * lost:
 *
 *     us:  delete 1, attempt 2
 *     eu:  attempt 1, receives delete 1, delete 2
 *
 * No conflict reports this loss. Only the history marks the write (`conflict-lists.gate.spec.ts`).
 */

type Stamp = Pick<Event, 'dot' | 'context'>;

interface Places {
  /** The places where the event wins against concurrent writes. */
  readonly removed: ReadonlySet<string>;
  /** The places where each write of the event can lose. */
  readonly writes: readonly (readonly string[])[];
}

/**
 * Finds the writes that lost against a concurrent delete or removal. A conflict names only the last of
 * several such writes of a region, so the history marks them all.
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

  /** The added updates that remove one of the places. */
  updatesRemoving(places: ReadonlySet<string>): readonly Stamp[] {
    const dots = [...places].flatMap((place) =>
      place === everyField ? [] : (this.removals.get(place) ?? []),
    );
    return dots.flatMap((dot) => this.stampsOf(dot));
  }

  /**
   * Whether each attempt of an added event's command lost against another added event. All attempts of these
   * events must be added.
   */
  isLost(write: Event): boolean {
    const attempts = this.stampsOf(write.dot);
    return this.placesOf(write).writes.some((places) => {
      const winners = new Map<Stamp, readonly Dot[]>();
      const isHiddenAt = (event: Stamp, attempt: Stamp): boolean =>
        getOrPut(winners, attempt, () => this.firstWinnersOver(attempt, places)).some((dot) =>
          hasSeen(event, dot),
        );
      const isShownAt = (event: Stamp): boolean =>
        attempts.some((attempt) => hasSeen(event, attempt.dot) && !isHiddenAt(event, attempt));
      return attempts.every((attempt) => {
        for (const removal of this.winnersOver(attempt, places))
          if (!this.stampsOf(removal).some(isShownAt)) return true;
        return false;
      });
    });
  }

  /** The first winner of each actor. An event that has seen any winner has seen one of these. */
  private firstWinnersOver(attempt: Stamp, places: readonly string[]): readonly Dot[] {
    const first = new Map<Actor, Dot>();
    for (const winner of this.winnersOver(attempt, places))
      for (const dot of attemptsOf(winner, this.attempts))
        if (dot.seq < (first.get(dot.actor)?.seq ?? Infinity)) first.set(dot.actor, dot);
    return [...first.values()];
  }

  /** The removals at the places that are concurrent with the attempt. */
  private *winnersOver(attempt: Stamp, places: readonly string[]): Generator<Dot> {
    for (const place of places)
      for (const removal of this.removals.get(place) ?? []) {
        const ofRemoval = this.stampsOf(removal);
        if (ofRemoval.some((one) => hasSeen(one, attempt.dot))) continue;
        const affecting = ofRemoval.filter((one) => place === everyField || this.affects(one, attempt));
        if (affecting.length > 0 && !affecting.some(({ dot }) => hasSeen(attempt, dot))) yield removal;
      }
  }

  /**
   * Whether an update can affect a write. With delete-wins, an update that missed a delete has no effect on
   * the writes after the delete.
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
