import { dotKey, sameDot, type Dot } from '../clocks/dot.js';
import { includes, type VersionVector } from '../clocks/version-vector.js';
import { attemptsOf, compareEvents, includesAttemptOf, type AttemptsByDot } from '../crdt/duplicates.js';
import { findPolicy } from '../crdt/field-key.js';
import { onlyRemoves } from '../crdt/policy.js';
import { getOrPut } from '../encoding/collections.js';
import type { Event, TypeOptions } from '../events/event.js';
import { valueDefinitionOf } from '../policies/definition-of.js';
import { isRegister } from '../policies/policy-definition.js';
import { everyField } from './conflicts.js';

type Stamp = Pick<Event, 'dot' | 'time' | 'context'>;

interface Replacement extends Stamp {
  readonly replaced: VersionVector;
}

type PlacesAtRisk = Record<'removed' | 'replaced', ReadonlySet<string>>;

interface Places {
  /** Where the event wins against concurrent writes. */
  readonly removed: ReadonlySet<string>;
  /** By place: the writes that it replaces or removes there. */
  readonly replaced: ReadonlyMap<string, VersionVector>;
  /** For each of its writes: where it can lose, and where it can be replaced. */
  readonly writes: readonly Record<'losesAt' | 'replacedAt', readonly string[]>[];
}

/**
 * Finds the writes that lost against a concurrent delete or removal. A conflict names only the last of several such writes of a
 * region, so the history marks them all.
 */
export class LostWrites {
  /** By dot. */
  private readonly stamps = new Map<string, Stamp>();
  /** By place: the removals that win against concurrent writes. The deletes are at `*`. */
  private readonly removals = new Map<string, Dot[]>();
  /** By place: the events that replace or remove what they had seen. */
  private readonly replacements = new Map<string, Replacement[]>();

  constructor(
    private readonly type: TypeOptions,
    private readonly attempts: AttemptsByDot,
  ) {}

  /** Adds an applied event that is not erased. Its values are not retained. */
  add(event: Event): void {
    if (this.has(event.dot)) return;
    const { dot, time, context } = event;
    const stamp = { dot, time, context };
    this.stamps.set(dotKey(dot), stamp);
    const { removed, replaced } = this.placesOf(event);
    for (const place of removed) getOrPut(this.removals, place, () => []).push(dot);
    for (const [place, version] of replaced)
      getOrPut(this.replacements, place, () => []).push({ ...stamp, replaced: version });
  }

  /** The places where these events can lose, and where the retried ones can be replaced. */
  placesAtRisk(events: readonly Event[]): PlacesAtRisk {
    const writesOf = (event: Event): Places['writes'] => this.placesOf(event).writes;
    const retried = events.filter(({ dot }) => this.attempts.has(dotKey(dot)));
    return {
      removed: new Set(events.flatMap(writesOf).flatMap(({ losesAt }) => losesAt)),
      replaced: new Set(retried.flatMap(writesOf).flatMap(({ replacedAt }) => replacedAt)),
    };
  }

  /** Whether the event can take the effect from a write at one of the places. */
  canDefeat(event: Event, places: PlacesAtRisk): boolean {
    const { removed, replaced } = this.placesOf(event);
    return (
      [...removed].some((place) => places.removed.has(place)) ||
      [...replaced.keys()].some((place) => places.replaced.has(place))
    );
  }

  has(dot: Dot): boolean {
    return this.stamps.has(dotKey(dot));
  }

  /** The events that were added. */
  get dots(): readonly Dot[] {
    return [...this.stamps.values()].map(({ dot }) => dot);
  }

  /**
   * Whether an added event lost against another added event. A retry that had seen the removal makes it count after all, unless a
   * region replaced it while it was lost there. All attempts of these events must be added.
   */
  isLost(write: Event): boolean {
    const { dot, context } = write;
    return this.placesOf(write).writes.some(({ losesAt, replacedAt }) => {
      if (this.losesWithin(dot, losesAt)) return true;
      if (!this.attempts.has(dotKey(dot))) return false;
      const wasSavedByRetry = losesAt.some((place) =>
        this.removals
          .get(place)
          ?.some((removal) => !includes(context, removal) && this.hasSeen(dot, removal)),
      );
      return (
        wasSavedByRetry &&
        replacedAt.some((place) =>
          this.replacements
            .get(place)
            ?.some(
              (later) => this.replaces(later, dot, place) && this.losesWithin(dot, losesAt, later.context),
            ),
        )
      );
    });
  }

  /** @param version only these events are considered. Default: all */
  private losesWithin(write: Dot, places: readonly string[], version?: VersionVector): boolean {
    const isConcurrent = (removal: Dot): boolean =>
      (!version || includes(version, removal)) &&
      !this.hasSeen(write, removal, version) &&
      !this.hasSeen(removal, write, version);
    return places.some((place) =>
      this.removals
        .get(place)
        ?.some(
          (removal) =>
            isConcurrent(removal) && (place === everyField || this.affects(removal, write, version)),
        ),
    );
  }

  /** Of two commands that had seen each other, the later one replaces the other. */
  private replaces({ dot, replaced }: Replacement, write: Dot, place: string): boolean {
    if (!includes(replaced, write) || (place !== everyField && !this.affects(dot, write))) return false;
    const isLater = (stamp: Stamp): boolean =>
      this.stampsOf(write).every((other) => compareEvents(stamp, other) > 0);
    return !this.hasSeen(write, dot) || this.stampsOf(dot).some(isLater);
  }

  /** With delete-wins, an update that missed a delete has no effect on the writes after the delete. */
  private affects(update: Dot, write: Dot, version?: VersionVector): boolean {
    const deletes = this.type.onDelete === 'delete-wins' ? (this.removals.get(everyField) ?? []) : [];
    return deletes.every((one) => !this.hasSeen(write, one, version) || this.hasSeen(update, one, version));
  }

  /** As for values, a command has seen itself, and what any of its attempts had seen. */
  private hasSeen(command: Dot, other: Dot, version?: VersionVector): boolean {
    return this.stampsOf(command).some(
      ({ dot, context }) =>
        (!version || includes(version, dot)) &&
        (sameDot(dot, other) || includesAttemptOf(context, other, this.attempts)),
    );
  }

  private stampsOf(command: Dot): readonly Stamp[] {
    return attemptsOf(command, this.attempts).flatMap((attempt) => this.stamps.get(dotKey(attempt)) ?? []);
  }

  private placesOf({ kind, changes, context, observed = context }: Event): Places {
    const removed = new Set(kind === 'delete' ? [everyField] : []);
    const replaced = new Map([...removed].map((place) => [place, context]));
    const writes: Places['writes'][number][] = [];
    for (const { fieldKey, change: json } of changes) {
      const policy = findPolicy(fieldKey);
      const change: unknown = policy?.readChange(json);
      if (!policy || change === undefined || policy.isBookkeeping?.(change)) continue;
      const { path, removes } = policy.scopeOf(change);
      const place = JSON.stringify([fieldKey, path]);
      if (removes === 'unaware') removed.add(place);
      if (removes !== 'nothing') replaced.set(place, context);
      else if (!replaced.has(place) && isRegister(valueDefinitionOf(policy.description)))
        replaced.set(place, policy.replacesObserved ? observed : context);
      if (removes !== 'nothing' || onlyRemoves(policy, change)) continue;
      const losesToDeletes = this.type.onDelete === 'delete-wins' || policy.resetsOnDelete === true;
      const outer = path.map((_, length) => JSON.stringify([fieldKey, path.slice(0, length)]));
      writes.push({
        losesAt: losesToDeletes ? [place, everyField] : [place],
        replacedAt: [place, ...outer, everyField],
      });
    }
    return { removed, replaced, writes };
  }
}
