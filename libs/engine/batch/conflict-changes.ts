import { dotKey, type Actor, type Dot } from '@atoll/core/clocks/dot.js';
import {
  emptyVector,
  includes,
  intersection,
  seqOf,
  union,
  withDot,
  type VersionVector,
} from '@atoll/core/clocks/version-vector.js';
import { ConflictIndex, mayConflict } from '@atoll/core/conflicts/conflict-index.js';
import { conflictKeyText, findAllInSteps, type ConflictPair } from '@atoll/core/conflicts/conflicts.js';
import { missedFinalResolver } from '@atoll/core/conflicts/entity-conflicts.js';
import { pairsPerEventMax } from '@atoll/core/conflicts/footprints.js';
import { isShortEvent } from '@atoll/core/conflicts/long-values.js';
import { areEqual, unresolved } from '@atoll/core/conflicts/resolutions.js';
import { resolveInSteps, type TrackedConflict } from '@atoll/core/conflicts/resolution-tracker.js';
import {
  canonicalDotOf,
  commandKey,
  attemptsByDot,
  groupIntoCommands,
  withWholeCommands,
  type ExecutedCommand,
  type AttemptsByDot,
} from '@atoll/core/crdt/duplicates.js';
import type { Json } from '@atoll/core/encoding/json.js';
import type { Checkpoint } from '@atoll/core/entity/checkpoint.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { entityKey, type EntityRef, type Event } from '@atoll/core/events/event.js';
import type { ConflictRow } from '../ports/event-log.js';
import type { Hashing } from '../ports/record-auth.js';

/** How applied events changed the conflicts of their entity. */
export interface ConflictChanges {
  readonly found: readonly ConflictRow[];
  /** Ids of conflicts that do not exist any more. */
  readonly withdrawn: readonly string[];
  /** Earlier conflicts whose resolutions have changed. */
  readonly resolved: readonly TrackedConflict[];
}

/** Whether events have conflicts or can resolve some. Most retried commands do not. */
export function mayChangeConflicts(type: EntityType, state: EntityState, added: readonly Event[]): boolean {
  if (state.conflicts !== undefined) return true;
  let { seen, deletes } = state;
  return added.some((event) => {
    const isCompared = mayConflict(type, event, { ...state, seen, deletes });
    seen = withDot(seen, event.dot);
    if (event.kind === 'delete') deletes = [...deletes, event.dot];
    return isCompared || event.unread !== undefined || missedFinalResolver(state, event);
  });
}

export interface ConflictSubject {
  readonly type: EntityType;
  readonly entity: EntityRef;
  readonly shard: number;
  readonly hashing: Hashing;
  readonly nowMillis: number;
}

/** @returns `undefined` if the events do not conflict. Only a faulty region names such an event as an unread value. */
export function conflictRow(
  { type, entity, shard, hashing, nowMillis }: ConflictSubject,
  pair: ConflictPair,
  sides: readonly [low: Event, high: Event],
): ConflictRow | undefined {
  const { field } = pair;
  if (sides.some((side) => entityKey(side.entity) !== entityKey(entity))) return undefined;
  const resolutions = unresolved(type, field, ...sides);
  if (resolutions.size === 0) return undefined;
  return {
    id: hashing.sha256Hex(hashing.utf8(conflictKeyText(pair, shard))).slice(0, conflictIdLength),
    shard,
    entity,
    field,
    policy: field === '*' ? 'delete' : (type.fields.get(field)?.policy.name ?? 'unknown'),
    low: pair.low,
    high: pair.high,
    lowChange: changeDetails(sides[0], field),
    highChange: changeDetails(sides[1], field),
    resolutions,
    detectedMillis: nowMillis,
  };
}

/** Hex characters of a conflict's id: 128 bits of SHA-256. */
const conflictIdLength = 32;

function changeDetails(event: Event, field: string): Json {
  return {
    kind: event.kind,
    changes: event.changes
      .filter((change) => field === '*' || change.field === field)
      .map(({ change }) => change),
    ...(field === '*' && { fields: event.changes.map((change) => change.field) }),
    wallMillis: event.time.wallMillis,
    counter: event.time.counter,
    caller: event.caller ?? null,
    note: event.note ?? null,
  };
}

/** A part of the entity's history, as it was before the added events. */
export type HistoryRequest =
  /** The answer is all applied events that `above` does not include, perhaps without their long values. */
  | { readonly kind: 'events'; readonly above: VersionVector }
  /** The answer is all conflicts that are unresolved, or were resolved by an event that `above` does not include. */
  | { readonly kind: 'conflicts'; readonly above: VersionVector }
  /** The answer is one event, with all values. */
  | { readonly kind: 'event'; readonly dot: Dot };

export interface AddedEvents extends ConflictSubject {
  /** Without their long values if the history is. */
  readonly added: readonly Event[];
  /** A field has another policy now, and the added events are all events above `baseSnapshot`. Known conflicts are recorded again. */
  readonly isOutdated?: boolean;
  /** Of an outdated entity. `applied`: the events whose conflicts are known. */
  readonly baseSnapshot?: (Checkpoint & { readonly applied: VersionVector }) | undefined;
  /** Of the entity's state before the added events. */
  readonly attempts: AttemptsByDot;
  /** Of the stored state. */
  readonly finalResolvers: VersionVector;
  /** Default: `pairsPerEventMax`. */
  readonly pairsMax?: number;
}

export interface AllConflicts extends ConflictChanges {
  /** All conflicts that later events may resolve. */
  readonly conflicts: readonly TrackedConflict[];
}

export interface ConflictsAgain extends AllConflicts {
  readonly compared: ComparedEvents;
}

/** The events that were compared. */
interface ComparedEvents {
  readonly index: ConflictIndex;
  readonly pairs: readonly ConflictPair[];
  readonly events: ReadonlyMap<string, Event>;
  readonly attempts: AttemptsByDot;
  /** The commands of the added events. */
  readonly commands: readonly ExecutedCommand[];
}

/**
 * Finds the conflicts again of everything that some of the added events, or another attempt of their commands, had not seen. Another event of a
 * command changes the conflicts of that command, and can change which partners others have.
 *
 * After a network partition this can be a long history. The computation has short steps, and requests what it needs: a batch has
 * it in memory, or postpones the events until `EntityCheckpoints` has found their conflicts outside of batches.
 */
export function* findConflictsAgain(
  input: AddedEvents,
): Generator<HistoryRequest | undefined, ConflictsAgain, unknown> {
  const { type, added, finalResolvers, pairsMax = pairsPerEventMax } = input;
  let { attempts } = input;
  const eventsAbove = function* (
    vector: VersionVector,
  ): Generator<HistoryRequest, readonly Event[], unknown> {
    const above = withWholeCommands(vector, attempts);
    return [...((yield { kind: 'events', above }) as readonly Event[]), ...added];
  };
  const keys = new Set(added.map(commandKey));
  const ofCommands = (yield* eventsAbove(seenBy(added))).filter((event) => keys.has(commandKey(event)));
  const commands = groupIntoCommands(ofCommands);
  attempts = new Map([...attempts, ...attemptsByDot(commands)]);
  /** What all added events and the other attempts of their commands had seen keeps its conflicts. */
  const unaffected = withWholeCommands(seenBy(ofCommands), attempts);
  let events = yield* eventsAbove(unaffected);
  events = yield* eventsAbove(intersection(unaffected, seenBy(events)));
  // Then it also matters how many others have the same partner.
  if (events.length > pairsMax) events = yield* eventsAbove(intersection(unaffected, seenBy(events)));

  // A concurrent event may resolve a conflict earlier than its resolver.
  const known = (yield {
    kind: 'conflicts',
    above: intersection(unaffected, finalResolvers),
  }) as readonly TrackedConflict[];
  // Events that a base snapshot has considered keep their conflicts: they change no revised field, and their partners may be deleted.
  const baseSnapshot = input.baseSnapshot?.state.events === 0 ? undefined : input.baseSnapshot;
  const settled = baseSnapshot ? union(unaffected, baseSnapshot.known) : unaffected;
  const applied = baseSnapshot ? withWholeCommands(baseSnapshot.applied, attempts) : emptyVector;
  const writers = events.filter(({ dot }) => !includes(applied, dot));
  const unread = new Set(writers.flatMap((event) => unreadSides(event, attempts)));
  const isAffected = ({ field, low, high }: Pick<ConflictPair, 'field' | 'low' | 'high'>): boolean => {
    const older = [low, high].filter((dot) => includes(settled, dot)).length;
    return older === 0 || (older === 1 && unread.has(sidesText(field, low, high)));
  };
  const index = new ConflictIndex(type, emptyVector, pairsMax);
  const pairs = (yield* findAllInSteps(index, events, attempts)).filter(isAffected);
  const byDot = new Map(events.map((event) => [dotKey(event.dot), event]));
  const rows = yield* rowsOf(input, pairs, byDot);
  const others = known.filter((conflict) => !isAffected(conflict));
  const notRead = baseSnapshot ? union(unaffected, baseSnapshot.state.seen) : unaffected;
  const conflicts = yield* resolveInSteps(
    type,
    [...others.map((conflict) => asOf(notRead, conflict)), ...rows.values()],
    { events, attempts },
  );
  const before = new Map(known.map((conflict) => [conflict.id, conflict]));
  const found: ConflictRow[] = [];
  const resolved: TrackedConflict[] = [];
  for (const conflict of conflicts) {
    const { id, resolutions } = conflict;
    const earlier = before.get(id);
    if (earlier === undefined || (input.isOutdated && rows.has(id)))
      found.push({ ...(rows.get(id) as ConflictRow), resolutions });
    else if (!areEqual(earlier.resolutions, resolutions)) resolved.push(conflict);
    before.delete(id);
  }
  const compared = { index, pairs, events: byDot, attempts, commands };
  return { found, withdrawn: [...before.keys()], resolved, conflicts, compared };
}

function* rowsOf(
  subject: ConflictSubject,
  pairs: readonly ConflictPair[],
  events: ReadonlyMap<string, Event>,
): Generator<HistoryRequest | undefined, Map<string, ConflictRow>, unknown> {
  const rows = new Map<string, ConflictRow>();
  const wholeEvent = function* (dot: Dot): Generator<HistoryRequest, Event, unknown> {
    const event = events.get(dotKey(dot));
    return event && !isShortEvent(event) ? event : ((yield { kind: 'event', dot }) as Event);
  };
  for (const pair of pairs) {
    const row = conflictRow(subject, pair, [yield* wholeEvent(pair.low), yield* wholeEvent(pair.high)]);
    if (row) rows.set(row.id, row);
    yield undefined;
  }
  return rows;
}

/**
 * The part of the history that decides which conflicts the added events have with those that this region creates before they
 * are applied.
 */
export function eventsToCompare(
  { index, pairs, events, attempts, commands }: ComparedEvents,
  ownActor: Actor,
): readonly Event[] {
  const toCompare = new Map<string, Event>();
  const add = (dot: Dot): ExecutedCommand | undefined => {
    const ofCommand = (attempts.get(dotKey(dot)) ?? [dot]).flatMap(
      (attempt) => events.get(dotKey(attempt)) ?? [],
    );
    for (const event of ofCommand) toCompare.set(dotKey(event.dot), event);
    return groupIntoCommands(ofCommand)[0];
  };
  const canonicals = new Set(commands.map(({ canonical }) => dotKey(canonical.dot)));
  const partners = pairs.flatMap(({ low, high }) => {
    const isAdded = [low, high].map((dot) => canonicals.has(dotKey(dot)));
    return isAdded.includes(true) ? [low, high] : [];
  });
  for (const command of commands)
    partners.push(command.canonical.dot, ...index.partnersOf(command).map(({ canonical }) => canonical.dot));
  for (const dot of partners) {
    const partner = add(dot);
    if (partner && dot.actor === ownActor)
      for (const { canonical } of index.partnersOf(partner)) add(canonical.dot);
  }
  return [...toCompare.values()];
}

/** The conflicts of events that were too much for a batch. */
export interface PreparedConflicts extends ConflictChanges {
  readonly shard: number;
  /** The events that were applied before. */
  readonly through: VersionVector;
  /** The dots of the added events. */
  readonly added: ReadonlySet<string>;
  /** The result of `eventsToCompare`. */
  readonly compareWith: readonly Event[];
}

/** What `applyPrepared` needs besides the prepared conflicts. */
export interface PreparedInput extends ConflictSubject {
  readonly ownActor: Actor;
  /** Of the entity's state with the added events. */
  readonly attempts: AttemptsByDot;
  /** Of the stored state. */
  readonly finalResolvers: VersionVector;
  /** Default: `pairsPerEventMax`. */
  readonly pairsMax?: number;
}

/**
 * The prepared changes, and those of the conflicts of the events that this region has created since then.
 *
 * These events had seen everything except the added ones. So they conflict with added events, and with values that their
 * clients had not read. Such a value may have become a duplicate of an added event.
 *
 * @returns `undefined` if the prepared changes are outdated
 */
export function* applyPrepared(
  input: PreparedInput,
  { through, compareWith, ...prepared }: PreparedConflicts,
): Generator<HistoryRequest | undefined, AllConflicts | undefined, unknown> {
  const { type, ownActor, attempts, finalResolvers, pairsMax } = input;
  const recent = (yield { kind: 'events', above: through }) as readonly Event[];
  if (recent.some(({ dot }) => dot.actor !== ownActor)) return undefined;
  const known = (yield { kind: 'conflicts', above: finalResolvers }) as readonly TrackedConflict[];
  const events = [...compareWith, ...recent];
  const ofRecent = new Set(recent.map(({ dot }) => dotKey(dot)));
  const isOfRecent = ({ low, high }: Pick<ConflictPair, 'low' | 'high'>): boolean =>
    ofRecent.has(dotKey(low)) || ofRecent.has(dotKey(high));
  const index = new ConflictIndex(type, emptyVector, pairsMax);
  const pairs = (yield* findAllInSteps(index, events, attempts)).filter(isOfRecent);
  const rows = yield* rowsOf(input, pairs, new Map(events.map((event) => [dotKey(event.dot), event])));

  const conflicts = new Map(known.map((conflict) => [conflict.id, conflict]));
  const withdrawn = [...prepared.withdrawn];
  for (const conflict of known)
    if (isOfRecent(conflict) && !rows.has(conflict.id)) withdrawn.push(conflict.id);
  for (const id of withdrawn) conflicts.delete(id);
  const found = new Map(prepared.found.map((row) => [row.id, row]));
  for (const [id, row] of rows) if (!conflicts.has(id)) found.set(id, row);
  const resolved: TrackedConflict[] = [];
  const changed = yield* resolveInSteps(type, [...found.values(), ...prepared.resolved], {
    events: recent,
    attempts,
  });
  for (const conflict of changed) {
    const row = found.get(conflict.id);
    if (row) found.set(row.id, { ...row, resolutions: conflict.resolutions });
    else resolved.push(conflict);
    conflicts.set(conflict.id, conflict);
  }
  return { found: [...found.values()], withdrawn, resolved, conflicts: [...conflicts.values()] };
}

/** The conflict with only those resolutions that these events decided. */
function asOf(seen: VersionVector, conflict: TrackedConflict): TrackedConflict {
  const resolutions = [...conflict.resolutions].map(
    ([place, resolver]) => [place, resolver && includes(seen, resolver.dot) ? resolver : null] as const,
  );
  return { ...conflict, resolutions: new Map(resolutions) };
}

/** The conflicts of a write with values that its client had not read. A value may have become a duplicate since. */
function unreadSides({ dot, unread = [] }: Event, attempts: AttemptsByDot): readonly string[] {
  return unread.flatMap((value) =>
    [value.dot, canonicalDotOf(value.dot, attempts)].map((side) => sidesText(value.field, dot, side)),
  );
}

function sidesText(field: string, a: Dot, b: Dot): string {
  return [field, ...[dotKey(a), dotKey(b)].sort()].join('\n');
}

/** What all events had seen. Creates one vector only, because there can be very many events. */
function seenBy([first, ...others]: readonly Event[]): VersionVector {
  const seen = new Map(first?.context);
  for (const { context } of others) {
    for (const [actor, seq] of seen) {
      const lower = Math.min(seq, seqOf(context, actor));
      if (lower === 0) seen.delete(actor);
      else if (lower < seq) seen.set(actor, lower);
    }
  }
  return seen;
}
