import { dotKey, sameDot, type Dot } from '@atoll/core/clocks/dot.js';
import { includes, union, withDot, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import {
  comparePaths,
  everyField,
  hasSaves,
  isWithin,
  openConflicts,
  registerWritesAt,
  sidesOf,
} from '@atoll/core/conflicts/conflicts.js';
import { attemptsOf, canonicalDotOf, compareEvents, includesAttemptOf } from '@atoll/core/crdt/attempts.js';
import { nameInKey, policyOf, scopeOfChange } from '@atoll/core/crdt/field-key.js';
import type { ChangeScope } from '@atoll/core/crdt/policy.js';
import { isSave } from '@atoll/core/crdt/text/saved-places.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { canonicalText, compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import {
  declaredFields,
  declaredName,
  entityValue,
  named,
  type Named,
} from '@atoll/core/entity/declared-fields.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { withoutErased } from '@atoll/core/entity/erasure.js';
import { changedUndeclared } from '@atoll/core/entity/undeclared-data.js';
import type { Conflict, Event, FieldChange, Place } from '@atoll/core/events/event.js';
import type { EntityLog, LoggedEntity } from '../entity-log/entity-log.js';
import { eventsWithMet } from '../entity-log/events-with-met.js';
import type { LogFault } from '../entity-log/read-failures.js';
import type { ConflictDecision, ConflictSide, ListedConflict } from '../ports/conflicts.js';
import type { RegionContext } from '../runtime/region-context.js';
import { stateAtVersion, stateWithoutDelete } from './state-at-version.js';

/*
 * The core describes a conflict only by dots (event ids). A user also needs to know who wrote what, and when.
 * This file reads those events from the log. For example, us sets `title` while eu concurrently sets it too:
 *
 * - The place is the field `title`. It can also be a path within a field, or `*` (`everyField`) for a
 *   conflict between a delete and an update.
 * - The sides are the two commands. A side is `kept` if the merge has kept its effect.
 * - The conflict is open while the state has it. A later event records it in `met`, from which past conflicts
 *   are listed.
 *
 * Two things complicate this. A command that was retried in another region has several events, its attempts,
 * which together are one side. And a client can restore a side by writing its changes again, so a side must
 * not show changes that would then take effect twice. The heads of an entity are its latest updates that
 * added something.
 */

/**
 * How far the conflicts of an entity are listed: open ones up to a place, past ones up to an entry of an
 * event's `met`.
 */
export interface PositionInEntity {
  readonly place?: Named<Place>;
  readonly entry?: Dot & { readonly index: number };
}

/**
 * The list has reached a position in an entity. `conflict` is absent if there is nothing to list at that
 * position.
 */
interface Step {
  readonly kind: 'step';
  readonly position: PositionInEntity;
  readonly conflict?: ListedConflict;
}

/**
 * The fields of a type that a query matches, including `*`, and whether a user or a rule decides their
 * conflicts.
 */
export type ChosenFields = ReadonlyMap<Place['fieldKey'], ConflictDecision>;

/**
 * A longer path is hashed in a position. A position is part of a URL, and a path can contain a very long
 * element of a set.
 */
export const positionPathLengthMax = 128;

/**
 * One event is often a side at many places. So loaded events stay in memory, until there are more than this.
 */
const cachedEventsMax = 16;

/**
 * Lists the conflicts of one state of an entity, and reads their sides. A list ends at the first `LogFault`:
 * a part of the log that cannot be read.
 */
export class EntityConflicts {
  /** The events of recently listed sides, by `dotKey`. */
  private readonly events = new Map<string, Event>();
  /** One save can be a side at many keys of a map. */
  private readonly statesAfter = new WeakMap<Event, Promise<EntityState | undefined>>();
  private readonly scopes = new WeakMap<FieldChange, ChangeScope>();

  constructor(
    private readonly context: RegionContext,
    private readonly entityLog: EntityLog,
    private readonly logged: LoggedEntity,
    private readonly fields: ChosenFields,
  ) {}

  /**
   * Lists the open conflicts after a position.
   *
   * @param withValues whether to replay the entity for the values of a conflict with a delete, or of a text
   */
  async *open(
    { place: after }: PositionInEntity,
    withValues: boolean,
  ): AsyncGenerator<Step | LogFault, void> {
    const { type, present } = this.logged;
    const remaining = openConflicts(type, present, [...this.fields.keys()])
      .map((conflict) => ({ conflict, place: this.placeInPageToken(conflict) }))
      .filter(({ place }) => !after || comparePositions(place, after) > 0)
      .sort((a, b) => comparePositions(a.place, b.place));
    for (const { conflict, place } of remaining) {
      const fault = await this.readSides(conflict);
      if (fault) return yield fault;
      const isOfDelete = conflict.fieldKey === everyField;
      const values =
        withValues && (await (isOfDelete ? this.valuesForRestore(conflict) : this.savedTexts(conflict)));
      yield {
        kind: 'step',
        position: { place },
        conflict: { ...this.describeConflict(conflict), ...values, version: present.seen },
      };
    }
  }

  /**
   * Lists the past conflicts after a position. It skips the `met` of events that the base snapshot includes:
   * compaction keeps such an event only as a side of another conflict, and may have deleted the sides that it
   * refers to.
   */
  async *past(
    { entry: after }: PositionInEntity,
    withValues: boolean,
  ): AsyncGenerator<Step | LogFault, void> {
    const { entityLog, logged } = this;
    const found = await entityLog.baseSnapshot(logged);
    if (found.kind !== 'found') return yield found;
    const compacted = found.baseSnapshot.state.seen;
    const above = after ? union(compacted, dotsBefore(after, logged.present.seen)) : compacted;
    for await (const page of eventsWithMet({ log: this.context.log, entityLog }, logged, above)) {
      if (page.kind !== 'events') return yield page;
      for (const event of page.events)
        yield* this.conflictsRecordedBy(
          event,
          after && sameDot(after, event.dot) ? after.index + 1 : 0,
          found.baseSnapshot.state,
          withValues,
        );
    }
  }

  /** Lists the conflicts that one event has recorded, from the index `from` on. */
  private async *conflictsRecordedBy(
    { dot, met = [] }: Event,
    from: number,
    compacted: EntityState,
    withValues: boolean,
  ): AsyncGenerator<Step | LogFault, void> {
    for (const [index, entry] of [...met.entries()].slice(from)) {
      const step = { kind: 'step', position: { entry: { ...dot, index } } } as const;
      if (!this.fields.has(entry.fieldKey)) {
        yield step;
        continue;
      }
      const fault = await this.readSides(entry);
      if (fault) return yield fault;
      const values = withValues && (await this.savedTexts(entry));
      const conflict = { ...this.describeConflict(entry, compacted), ...values, metBy: dot };
      if (conflict.sides.length < sidesOf(entry).length) {
        // A compaction may have deleted the event meanwhile, with only some of its sides.
        const found = await this.entityLog.baseSnapshot(this.logged);
        if (found.kind !== 'found') return yield found;
        if (includes(found.baseSnapshot.state.seen, dot)) return;
      }
      yield conflict.sides.length > 0 ? { ...step, conflict } : step;
    }
  }

  /**
   * Loads the events of all sides into `events`, except erased ones. A faulty region can refer to any dot,
   * but `EntityLog` returns only events of this entity.
   */
  private async readSides(conflict: Conflict): Promise<LogFault | undefined> {
    const { attempts, erased } = this.logged.present;
    if (this.events.size > cachedEventsMax) this.events.clear();
    const dots = sidesOf(conflict).flatMap((dot) => attemptsOf(dot, attempts));
    const read = await this.entityLog.eventsOf(
      this.logged,
      dots.filter((dot) => !this.events.has(dotKey(dot))),
    );
    if (read.kind !== 'events') return read;
    for (const event of withoutErased(read.events, erased?.by)) this.events.set(dotKey(event.dot), event);
    return undefined;
  }

  /**
   * Describes a conflict whose events `readSides` has loaded.
   *
   * @param state has the values of sides whose events are compacted
   */
  private describeConflict(conflict: Conflict, state = this.logged.present): ListedConflict {
    const { type, entity, shard } = this.logged;
    const { fieldKey, path } = conflict;
    const sides = sidesOf(conflict).flatMap((dot, at): readonly ConflictSide[] => {
      const event = this.attemptOfSide(conflict, dot);
      // `sidesOf` returns the kept sides first.
      const kept = at < conflict.kept.length;
      if (!event) return this.compactedSide(state, conflict, dot, kept);
      const { time, kind, caller, note } = event;
      // In a conflict with a delete, a side shows no changes if writing them again could repeat their effect.
      const couldRepeat =
        fieldKey === everyField && (this.wasDeleted(conflict, event) || (!kept && this.mayBeRestored(event)));
      const changes = couldRepeat ? [] : event.changes.filter((one) => this.writesPlace(conflict, one));
      // Another release can write fields that this release does not declare. The side lists only their names.
      const hidden = changes.filter((one) => declaredName(type, one.fieldKey) === undefined);
      const undeclared = [...new Set(hidden.map((one) => nameInKey(one.fieldKey)))];
      return [
        {
          dot,
          kept,
          time,
          kind,
          caller,
          note,
          changes: named(type, changes),
          ...(hidden.length > 0 && { undeclared }),
        },
      ];
    });
    const policy = fieldKey === everyField ? type.onDelete : policyOf(fieldKey).name;
    return {
      entity,
      shard,
      field: this.nameOf(conflict),
      path,
      policy,
      decision: this.decisionOf(conflict),
      sides,
    };
  }

  /** A past conflict does not say whether it was between saves, so its events must show that. */
  private decisionOf(conflict: Conflict): ConflictDecision {
    if (!hasSaves(conflict.fieldKey)) return this.fields.get(conflict.fieldKey) ?? 'rule';
    const changes = sidesOf(conflict).flatMap((dot) => this.attemptOfSide(conflict, dot)?.changes ?? []);
    const hasSave = changes.some((change) => isSave(change) && this.writesPlace(conflict, change));
    return (conflict.isOfSaves ?? hasSave) ? 'user' : 'rule';
  }

  /** A user cannot read the change of a text. So each side gets its field as it was saved. */
  private async savedTexts(conflict: Conflict): Promise<Partial<Pick<ListedConflict, 'sides'>>> {
    if (!hasSaves(conflict.fieldKey)) return {};
    const { entityLog, logged } = this;
    const fields = declaredFields(logged.type, [this.nameOf(conflict)]);
    const sides: ConflictSide[] = [];
    for (const side of this.describeConflict(conflict).sides) {
      const event = this.attemptOfSide(conflict, side.dot);
      const replay = ({ dot, context }: Event) => stateAtVersion(entityLog, logged, withDot(context, dot));
      const state = event && (await getOrPut(this.statesAfter, event, () => replay(event)));
      sides.push({ ...side, value: state && entityValue(logged.type, state, undefined, fields) });
    }
    return { sides };
  }

  /**
   * Describes a side whose event is no longer in the log. A client can overwrite a register's value that it
   * has not read. That value then becomes a side, even if its event was already compacted. The present state
   * has the value while the conflict is open, and the base snapshot has it afterwards. Neither has the caller
   * or the note.
   */
  private compactedSide(state: EntityState, place: Place, dot: Dot, kept: boolean): readonly ConflictSide[] {
    const { type, present } = this.logged;
    const write = registerWritesAt(state, place)
      .filter((stored) =>
        sameDot(canonicalDotOf(stored.dot, present.attempts), canonicalDotOf(dot, present.attempts)),
      )
      .sort(compareEvents)
      .at(-1);
    if (!write || (present.erased && includes(present.erased.events, write.dot))) return [];
    const changes = named(type, [write.change]);
    return [{ dot, kept, time: write.time, kind: 'update', caller: undefined, note: undefined, changes }];
  }

  /**
   * Computes the values that a user needs to bring back an entity after a delete. `removed` is the value that
   * the delete had seen. The `value` of a side is the entity with that update and without the delete, and
   * `withoutDelete` is the same for all kept updates together.
   */
  private async valuesForRestore(
    conflict: Conflict,
  ): Promise<Pick<ListedConflict, 'sides' | 'removed' | 'withoutDelete'>> {
    const { entityLog, logged } = this;
    const events = sidesOf(conflict).flatMap((dot) => this.attemptOfSide(conflict, dot) ?? []);
    const isWrittenAgain = this.isWrittenAfterDelete(
      sidesOf(conflict).flatMap((dot) => this.loadedAttempts(dot)),
    );
    const { type, present } = logged;
    const valueOf = (state: EntityState | undefined) => state && entityValue(type, state);
    const undeclaredIn = (state: EntityState | undefined) =>
      state && { undeclared: changedUndeclared(type, state, present) };
    const sides: ConflictSide[] = [];
    for (const side of this.describeConflict(conflict).sides) {
      const hasValue = side.kind === 'update' && !(side.kept && isWrittenAgain);
      // Each attempt can follow other writes, and the side stands for all of them.
      const concurrent = this.loadedAttempts(side.dot)
        .filter((attempt) => this.isConcurrentWithDelete(attempt))
        .sort(compareEvents);
      const attempts = isWrittenAgain ? concurrent.slice(-1) : concurrent;
      const state = hasValue ? await stateWithoutDelete(entityLog, logged, attempts) : undefined;
      sides.push(hasValue ? { ...side, value: valueOf(state), ...undeclaredIn(state) } : side);
    }
    const deletion = events.sort(compareEvents).findLast(({ kind }) => kind === 'delete');
    if (!deletion || isWrittenAgain) return { sides };
    const removed = valueOf(await stateAtVersion(entityLog, logged, deletion.context));
    const edits = sides.filter(({ kind, kept }) => kind === 'update' && kept);
    // A single kept update already has the value. Several need one more replay, which merges them.
    if (edits.length < 2) return { sides, removed, withoutDelete: edits[0]?.value };
    const attempts = edits
      .flatMap(({ dot }) => this.loadedAttempts(dot))
      .filter((attempt) => this.isConcurrentWithDelete(attempt));
    const merged = await stateWithoutDelete(entityLog, logged, attempts, deletion.context);
    return {
      sides: sides.map((side) => (edits.includes(side) ? { ...side, ...undeclaredIn(merged) } : side)),
      removed,
      withoutDelete: valueOf(merged),
    };
  }

  /**
   * Whether an update has seen the delete. Such a write may have brought back the removed value. A second
   * restore would count its increments twice.
   */
  private isWrittenAfterDelete(sides: readonly Event[]): boolean {
    const { heads, deletes, attempts } = this.logged.present;
    const dots = deletes.flatMap((dot) => attemptsOf(dot, attempts));
    return (
      heads.some(({ missedDelete }) => !missedDelete) ||
      sides.some(({ kind, context }) => kind === 'update' && dots.some((dot) => includes(context, dot)))
    );
  }

  /**
   * The attempt that represents a side: the latest that wrote the place. In a conflict with a delete, it is
   * the latest that was concurrent with the delete, because that attempt may have lost writes.
   */
  private attemptOfSide(place: Place, dot: Dot): Event | undefined {
    const attempts = this.loadedAttempts(dot).toSorted(compareEvents);
    const isAtPlace = (event: Event): boolean =>
      place.fieldKey === everyField
        ? this.isConcurrentWithDelete(event)
        : event.changes.some((change) => this.writesPlace(place, change));
    return attempts.findLast(isAtPlace) ?? attempts.at(-1);
  }

  /**
   * Whether the event is a head that has missed a delete: its region had not seen the delete when it wrote.
   */
  private isConcurrentWithDelete({ dot }: Event): boolean {
    return this.logged.present.heads.some((head) => head.missedDelete && sameDot(head.dot, dot));
  }

  /**
   * Whether a delete has seen another attempt of the update. The update is then a side only for earlier
   * writes, and a restore must not repeat it.
   */
  private wasDeleted(conflict: Conflict, { dot }: Event): boolean {
    const { attempts } = this.logged.present;
    return sidesOf(conflict)
      .flatMap((side) => this.loadedAttempts(side))
      .some((other) => other.kind === 'delete' && includesAttemptOf(other.context, dot, attempts));
  }

  /**
   * Whether a write has replaced another attempt of this head. That write can be a restore, and a second one
   * would count twice.
   */
  private mayBeRestored(event: Event): boolean {
    return (
      this.isConcurrentWithDelete(event) &&
      !this.loadedAttempts(event.dot).every((other) => this.isConcurrentWithDelete(other))
    );
  }

  private loadedAttempts(dot: Dot): readonly Event[] {
    return attemptsOf(dot, this.logged.present.attempts).flatMap(
      (attempt) => this.events.get(dotKey(attempt)) ?? [],
    );
  }

  /**
   * Whether a change writes the place. A removal of a parent key does not count, such as that of `a` for the
   * place `a.b`: a restore of the side must not repeat it.
   */
  private writesPlace(place: Place, change: FieldChange): boolean {
    const { fieldKey } = change;
    if (place.fieldKey !== fieldKey) return place.fieldKey === everyField;
    const { path, removes } = this.scopes.get(change) ?? this.readScope(change);
    return (
      isWithin(place, { fieldKey, path }) && (removes === 'nothing' || path.length === place.path.length)
    );
  }

  private readScope(change: FieldChange): ChangeScope {
    const scope = scopeOfChange(change);
    this.scopes.set(change, scope);
    return scope;
  }

  private nameOf({ fieldKey }: Place): string {
    const name = declaredName(this.logged.type, fieldKey);
    assert(name !== undefined, 'a query chooses only declared fields');
    return name;
  }

  /**
   * The place as a page token contains it. A long path is represented by its hash, also in the order of the
   * list.
   */
  private placeInPageToken(place: Place): Named<Place> {
    const { path } = place;
    const text = canonicalText(path);
    return {
      field: this.nameOf(place),
      path: text.length > positionPathLengthMax ? [this.context.hashing.sha256OfText(text)] : path,
    };
  }
}

/** Orders places by field name instead of field key, because clients receive the position. */
function comparePositions(a: Named<Place>, b: Named<Place>): number {
  return compareUtf8(a.field, b.field) || comparePaths(a.path, b.path);
}

/** The part of a version that comes before a dot in the order of `compareDots`. */
function dotsBefore({ actor, seq }: Dot, seen: VersionVector): VersionVector {
  return withDot(new Map([...seen].filter(([other]) => other < actor)), { actor, seq: seq - 1 });
}
