/**
 * Conflicts are a function of an entity's state. Finding them reads neither the log nor a table
 * (PROTOCOL §4).
 *
 *     concurrent writes ──► open conflict ──► a later write there ──► past conflict
 *     at one place                            names it in `met`
 *
 * A merge policy reports the conflicts in its field (`conflictsAt`). The entity's own heads show those with a
 * delete.
 */

import { compareDots, sameDot, type Dot } from '../clocks/dot.js';
import type { VersionVector } from '../clocks/version-vector.js';
import { canonicalDotOf, includesAttemptOf } from '../crdt/attempts.js';
import { policyOf } from '../crdt/field-key.js';
import type { RegisterWrite } from '../crdt/policy.js';
import { compareUtf8 } from '../encoding/canonical-json.js';
import { getOrPut } from '../encoding/collections.js';
import type { EntityState } from '../entity/entity-state.js';
import { addsSomething } from '../entity/entity-type.js';
import { isErased } from '../entity/erasure.js';
import { headsInConflict, type Head } from '../entity/heads.js';
import {
  metDotsMax,
  type Conflict,
  type Event,
  type FieldChange,
  type Place,
  type TypeOptions,
} from '../events/event.js';

/** The field of a conflict between a delete and an update. */
export const everyField = '*';
const wholeEntity: Place = { fieldKey: everyField, path: [] };

/**
 * The open conflicts of an entity, one per place, in the order of `comparePlaces`. Equal states have equal
 * conflicts (INV-7).
 *
 * @param fieldKeys default: all, with `*`
 */
export function openConflicts(
  type: TypeOptions,
  state: EntityState,
  fieldKeys: readonly Place['fieldKey'][] = [everyField, ...state.fields.keys()],
): readonly Conflict[] {
  return fieldKeys
    .flatMap((fieldKey) => conflictsAt(type, state, { fieldKey, path: [] }))
    .sort(comparePlaces);
}

/** The number of open conflicts in each field that has some; `undefined` if the entity has none. */
export function countConflicts(
  type: TypeOptions,
  state: EntityState,
): Readonly<Record<string, number>> | undefined {
  let counts: Record<string, number> | undefined;
  for (const fieldKey of [everyField, ...state.fields.keys()] as const) {
    const { length } = conflictsAt(type, state, { fieldKey, path: [] });
    if (length > 0) (counts ??= {})[fieldKey] = length;
  }
  return counts;
}

/**
 * Whether a place has an open conflict that is as it was in a version. A later write there has ended the
 * conflict or is a side of it, even if it has changed no value. Writes at other places make no difference.
 */
export function isOpenAsObserved(
  type: TypeOptions,
  state: EntityState,
  place: Place,
  observed: VersionVector,
): boolean {
  // The path comes from a client, so no policy gets it.
  const found = openConflicts(type, state, [place.fieldKey]).filter((conflict) => isWithin(conflict, place));
  const dots = [...found.flatMap(sidesOf), ...state.deletes];
  return (
    found.some((conflict) => comparePlaces(conflict, place) === 0) &&
    dots.every((dot) => includesAttemptOf(observed, dot, state.attempts))
  );
}

/** The open conflicts at a place and below it. */
function conflictsAt(type: TypeOptions, state: EntityState, { fieldKey, path }: Place): readonly Conflict[] {
  if (fieldKey === everyField) return conflictsWithDeletes(type, state);
  if (!state.fields.has(fieldKey)) return [];
  const found = policyOf(fieldKey).conflictsAt?.(state.fields.get(fieldKey), path, !state.exists) ?? [];
  return found.map((conflict) => ({ fieldKey, ...conflict, ...commandsAmong(conflict, state) }));
}

/**
 * A head also stands for the earlier writes of its region, and attempts can follow different ones. So a
 * retried write can be a side although nothing was lost, or be `kept` although earlier writes of its region
 * were lost.
 */
function conflictsWithDeletes({ onDelete }: TypeOptions, state: EntityState): readonly Conflict[] {
  const heads = headsInConflict(state.heads);
  if (heads.length === 0) return [];
  const { deletes, exists, hasBoundedCounter } = state;
  const dotsOf = (some: readonly Head[]): readonly Dot[] => some.map(({ dot }) => dot);
  if (onDelete === 'update-wins' && exists)
    return [{ ...wholeEntity, ...commandsAmong({ kept: dotsOf(heads), lost: deletes }, state) }];
  // The deletes had seen other attempts of all that these heads wrote. Only a bounded counter can have lost a
  // change.
  if (onDelete === 'update-wins' && !hasBoundedCounter) return [];
  // A restore of a lost side writes it again, so a command is lost only if none of its attempts counts. Each
  // attempt is checked by itself. Suppose that us and eu each delete a delete-wins entity, and then execute
  // the same write. Each attempt has missed one delete, so the write is lost, with a conflict. A retried Yjs
  // update has the same problem.
  const counts = ({ missedDelete }: Head): boolean => exists && missedDelete === 'attempt';
  const sides = {
    kept: [...deletes, ...dotsOf(heads.filter(counts))],
    lost: dotsOf(heads.filter((head) => !counts(head))),
  };
  return [{ ...wholeEntity, ...commandsAmong(sides, state) }];
}

type Sides = Pick<Conflict, 'kept' | 'lost'>;

/**
 * Names each command once, by its canonical attempt. One that removes an element and adds it again is a side
 * only for the add.
 */
function commandsAmong(sides: Sides, { attempts }: EntityState): Sides {
  const [kept, lost] = [sides.kept, sides.lost].map((dots) => {
    const canonical = dots.map((dot) => canonicalDotOf(dot, attempts)).sort(compareDots);
    return canonical.filter((dot, at) => at === 0 || !sameDot(dot, canonical[at - 1] as Dot));
  }) as [Dot[], Dot[]];
  return { kept: kept.filter((dot) => !lost.some((other) => sameDot(other, dot))), lost };
}

/**
 * The open conflicts at the places that an event writes. A delete writes all places, a removal everything
 * below its path, and an update that adds something also `*`. An erasure names none, because it erases their
 * sides.
 *
 * @param state before the event, in the region that creates it
 */
export function conflictsMetBy(
  type: TypeOptions,
  state: EntityState,
  event: Pick<Event, 'kind' | 'changes' | 'erasure' | 'noop'>,
): readonly Conflict[] {
  if (event.erasure !== undefined) return [];
  if (event.kind === 'delete') return openConflicts(type, state);
  const met = changedPlaces(state, event).flatMap((place) => conflictsAt(type, state, place));
  const withDeletes = conflictsWithDeletes(type, state);
  if (withDeletes.length > 0 && addsSomething(event)) met.push(...withDeletes);
  return met.sort(comparePlaces);
}

/**
 * The places of an update that can have conflicts. No place is below another, so no part of the state is
 * visited twice.
 */
function changedPlaces(state: EntityState, { changes }: Pick<Event, 'changes'>): readonly Place[] {
  const places: Place[] = [];
  for (const { fieldKey, change: json } of changes) {
    const policy = policyOf(fieldKey);
    if (!policy.conflictsAt || !state.fields.has(fieldKey)) continue;
    const change: unknown = policy.readChange(json);
    if (!policy.leavesConflictOpen?.(change)) places.push({ fieldKey, path: policy.scopeOf(change).path });
  }
  const outermost: Place[] = [];
  for (const place of places.sort(comparePlaces)) {
    const last = outermost.at(-1);
    if (!last || !isWithin(place, last)) outermost.push(place);
  }
  return outermost;
}

/** Bytes that the keys `met` and `metOmitted` and the number take in an encoded event. */
export const metKeysBytes = 32;

/** Most UTF-8 bytes that one UTF-16 code unit takes. */
const utf8BytesMax = 3;

/**
 * The part of the conflicts that an event can name: at most `metDotsMax` dots. Lost sides come first, because
 * no read has shown them.
 *
 * @param bytesMax what the result may add to the encoded event; at least 32
 */
export function boundMet(
  conflicts: readonly Conflict[],
  bytesMax: number,
): Pick<Event, 'met' | 'metOmitted'> {
  const bytesOf = (json: unknown): number => utf8BytesMax * JSON.stringify(json).length;
  const named = new Map<Conflict, Place & Record<'kept' | 'lost', Dot[]>>();
  let dotsLeft = metDotsMax;
  let bytesLeft = bytesMax - metKeysBytes;
  let metOmitted = 0;
  for (const side of ['lost', 'kept'] as const) {
    for (const conflict of conflicts) {
      const { fieldKey, path } = conflict;
      const placeBytes = dotsLeft > 0 ? bytesOf([fieldKey, path, [], []]) : Infinity;
      for (const dot of conflict[side]) {
        const bytes = bytesOf([dot.actor, dot.seq]) + (named.has(conflict) ? 0 : placeBytes);
        if (dotsLeft === 0 || bytes > bytesLeft) metOmitted += 1;
        else {
          getOrPut(named, conflict, () => ({ fieldKey, path, kept: [], lost: [] }))[side].push(dot);
          dotsLeft -= 1;
          bytesLeft -= bytes;
        }
      }
    }
  }
  return {
    ...(named.size > 0 && { met: [...named.values()].sort(comparePlaces) }),
    ...(metOmitted > 0 && { metOmitted }),
  };
}

/**
 * The first open conflict of which an event is a side.
 *
 * @param state after the event
 */
export function conflictWithSide(type: TypeOptions, state: EntityState, event: Event): Conflict | undefined {
  if (isErased(event, state.erased?.by)) return undefined;
  const own = canonicalDotOf(event.dot, state.attempts);
  return [wholeEntity, ...changedPlaces(state, event)]
    .flatMap((place) => conflictsAt(type, state, place))
    .find((conflict) => sidesOf(conflict).some((dot) => sameDot(dot, own)));
}

export function sidesOf({ kept, lost }: Conflict): readonly Dot[] {
  return [...kept, ...lost];
}

/** The writes that a state has of the last-writer-wins register at a place. Other places have none. */
export function registerWritesAt(
  { fields }: EntityState,
  { fieldKey, path }: Place,
): readonly RegisterWrite<FieldChange>[] {
  if (fieldKey === everyField || !fields.has(fieldKey)) return [];
  const policy = policyOf(fieldKey);
  const writes = policy.writesAt?.(fields.get(fieldKey), path) ?? [];
  return writes.map((write) => ({
    ...write,
    change: { fieldKey, change: policy.writeChange(write.change) },
  }));
}

/** Orders by field, with `*` first, and then by path. A place comes directly before those below it. */
export function comparePlaces(a: Place, b: Place): number {
  return compareUtf8(a.fieldKey, b.fieldKey) || comparePaths(a.path, b.path);
}

export function comparePaths(a: Place['path'], b: Place['path']): number {
  let order = 0;
  for (let at = 0; order === 0 && at < a.length && at < b.length; at += 1)
    order = compareUtf8(a[at] as string, b[at] as string);
  return order || a.length - b.length;
}

/** Whether a place is the outer place, or below it. */
export function isWithin(place: Place, outer: Place): boolean {
  return place.fieldKey === outer.fieldKey && outer.path.every((key, at) => key === place.path[at]);
}

/**
 * Whether no rule can decide the conflicts at a key: its policy keeps concurrent values, or it is `*` and an
 * edit brings a deleted entity back, because the result does not have what the delete removed.
 */
export function isLeftToUsers({ onDelete }: TypeOptions, fieldKey: Place['fieldKey']): boolean {
  return fieldKey === everyField ? onDelete === 'update-wins' : policyOf(fieldKey).replacesObserved;
}

/** Whether a key has texts. Users decide their conflicts of saves, but not those of creations. */
export function hasSaves(fieldKey: Place['fieldKey']): boolean {
  return fieldKey !== everyField && policyOf(fieldKey).hasSaves === true;
}

/** The open conflicts at these keys that no rule can decide. */
export function conflictsToDecide(
  type: TypeOptions,
  state: EntityState,
  fieldKeys: readonly Place['fieldKey'][],
): readonly Conflict[] {
  const keys = fieldKeys.filter((key) => isLeftToUsers(type, key) || hasSaves(key));
  return openConflicts(type, state, keys).filter(
    ({ fieldKey, isOfSaves }) => isOfSaves ?? !hasSaves(fieldKey),
  );
}
