import { dotKey, type Actor, type Dot } from '../clocks/dot.js';
import {
  covers,
  decodeVector,
  emptyVector,
  encodeVector,
  includes,
  union,
  intersection,
  withDot,
  withoutDots,
  type VersionVector,
} from '../clocks/version-vector.js';
import { commandKey, groupIntoCommands, withWholeCommands } from '../crdt/duplicates.js';
import { needsRebuild, type AnyPolicy } from '../crdt/policy.js';
import { storedObject } from '../crdt/state-codec.js';
import { assert } from '../encoding/assert.js';
import { getOrPut } from '../encoding/collections.js';
import type { Json, JsonObject } from '../encoding/json.js';
import type { Event } from '../events/event.js';
import { decodeEntity, emptyEntity, encodeEntity, type EntityState } from './entity-state.js';
import { fieldOf, type EntityType } from './entity-type.js';
import { isErased } from './erasure.js';
import { rebuildFromLog } from './rebuild-from-log.js';

/**
 * The state of an entity after some of its events, from which it can be rebuilt with the others only (PROTOCOL §4).
 *
 * A state does not have enough detail to remove a part of what an actor contributed. So what the known events remove is
 * removed before the state is computed, also if they come later than the events in the state. All other events have seen
 * everything in the state: they remove all of it, or nothing.
 */
export interface Checkpoint {
  readonly state: EntityState;
  /** The events that were considered. */
  readonly known: VersionVector;
}

/** The start of an entity's log. */
export const emptyCheckpoint: Checkpoint = { state: emptyEntity, known: emptyVector };

export function encodeCheckpoint(type: EntityType, { state, known }: Checkpoint): JsonObject {
  return { known: encodeVector(known), state: encodeEntity(type, state) };
}

/** Decodes a checkpoint that this region encoded itself. */
export function decodeCheckpoint(type: EntityType, json: Json): Checkpoint {
  const stored = storedObject(json);
  const known = decodeVector(stored.known);
  assert(known !== undefined, 'a stored version vector is an object of seqs');
  const state = decodeEntity(type, stored.state as Json);
  return state.isOutdated ? emptyCheckpoint : { state, known };
}

/** Whether an entity can be rebuilt from a checkpoint with these events above it. */
export function canRebuildFrom(
  type: EntityType,
  { state, known }: Checkpoint,
  events: readonly Event[],
): boolean {
  const mustHaveSeen = (event: Event): VersionVector => (discardsSomething(type, event) ? known : state.seen);
  return (
    covers(lastOf(events, state.seen), known) &&
    events.every((event) => includes(known, event.dot) || covers(event.context, mustHaveSeen(event)))
  );
}

/** Which events a new checkpoint contains and considers. */
export interface CheckpointTarget {
  /** The last events that it may contain. */
  readonly upTo: VersionVector;
  /** The entity as it is now. Events that it is missing have seen everything in `upTo`, or are pending. */
  readonly current: EntityState;
  /** Events that will be applied next. */
  readonly pending: readonly Event[];
}

/** A request for stored events of the entity: of each actor the next `limit` ones that `above` does not include. */
export interface PageRequest {
  readonly above: VersionVector;
  readonly limit: number;
}

/** A computation that reads stored events. It yields a request for each page, so that each of its steps is short. */
type Reading<Result> = Generator<PageRequest, Result, readonly Event[]>;

/** What the steps of `advanceCheckpoint` have in common. */
interface Advance extends CheckpointTarget {
  readonly type: EntityType;
  /** The applied and the pending events. */
  readonly known: VersionVector;
  readonly pageSize: number;
}

/**
 * Moves a checkpoint forward. An event can be added when all events are at hand that may remove a part of it:
 *
 * 1. Add the events that all unread events have seen. Usually these are all.
 * 2. Otherwise regions wrote concurrently for more than a page. Read the rest of the log, and keep its removals.
 * 3. Add the remaining events, without what these remove.
 *
 * @param pageSize events of each actor
 */
export function* advanceCheckpoint(
  type: EntityType,
  from: Checkpoint,
  { upTo, current, ...target }: CheckpointTarget,
  pageSize: number,
): Reading<Checkpoint> {
  const pending = target.pending.map((event) => blankIfErased(event, current));
  const known = lastOf(pending, current.seen);
  const discarding = discardingEventsIn(type, current);
  // Such an event can be discarded itself, until all other events have seen it.
  if (!discarding.every((dot) => includes(upTo, dot))) return { state: from.state, known };
  const advance = {
    type,
    upTo: withWholeCommands(upTo, current.attempts),
    current,
    pending,
    known,
    pageSize,
  };
  // Step 1 does not hold for a discarding event, which can alter what it has seen.
  const { state, isComplete } =
    discarding.length === 0
      ? yield* addSeenEvents(advance, from.state)
      : { state: from.state, isComplete: false };
  if (isComplete) return { state, known };
  const removals = yield* readRemovals(advance, state.seen);
  return { state: yield* addRemainingEvents(advance, state, removals), known };
}

/**
 * As `advanceCheckpoint`, but starts again from the base snapshot at an event that has not seen the checkpoint. Such an event was lost in an
 * unnoticed restore, and has returned (PROTOCOL §4). It may be another attempt of a command in the checkpoint, or remove a part of it.
 */
export function* advanceCheckpointOrBaseSnapshot(
  type: EntityType,
  { checkpoint, baseSnapshot }: { readonly checkpoint: Checkpoint; readonly baseSnapshot: Checkpoint },
  target: CheckpointTarget,
  pageSize: number,
): Reading<Checkpoint> {
  const known = lastOf(target.pending, target.current.seen);
  const hasMissed = ({ dot, context }: Event): boolean =>
    includes(known, dot) && !includes(checkpoint.known, dot) && !covers(context, checkpoint.state.seen);
  const steps = advanceCheckpoint(type, checkpoint, target, pageSize);
  for (let events = target.pending; checkpoint === baseSnapshot || !events.some(hasMissed);) {
    const step = steps.next(events);
    if (step.done) return step.value;
    events = yield step.value;
  }
  return yield* advanceCheckpoint(type, baseSnapshot, target, pageSize);
}

function* addSeenEvents(
  advance: Advance,
  from: EntityState,
): Reading<{ readonly state: EntityState; readonly isComplete: boolean }> {
  const { type, upTo, pending, pageSize } = advance;
  for (let state = from; ;) {
    const { events, unread, readUpTo } = yield* readPage(advance, { above: state.seen, limit: pageSize });
    const next = stateAfter(type, [...events, ...pending], seenByAll(unread, readUpTo, state.seen), state);
    const isLeft = events.some(({ dot }) => includes(upTo, dot) && !includes(next.seen, dot));
    const isComplete = unread.length === 0 || (covers(readUpTo, upTo) && !isLeft);
    if (isComplete || next === state) return { state: next, isComplete };
    state = next;
  }
}

/** The events above a vector that can remove what others contribute. An attempt of a retried command can replace another attempt. */
function* readRemovals(advance: Advance, from: VersionVector): Reading<readonly Event[]> {
  const { type, current, pending, pageSize } = advance;
  const pendingCommands = new Set(pending.map(commandKey));
  const isRetried = (event: Event): boolean =>
    current.attempts.has(dotKey(event.dot)) || pendingCommands.has(commandKey(event));
  const removals: Event[] = [];
  for (let above = from; ;) {
    const { events, unread } = yield* readPage(advance, { above, limit: pageSize });
    for (const event of events) if (removesSomething(type, event) || isRetried(event)) removals.push(event);
    if (unread.length === 0) return removals;
    above = lastOf([...events, ...unread], above);
  }
}

function* addRemainingEvents(
  advance: Advance,
  from: EntityState,
  removals: readonly Event[],
): Reading<EntityState> {
  const { type, upTo, pending, pageSize } = advance;
  for (let state = from, limit = pageSize; ;) {
    const { events, readUpTo } = yield* readPage(advance, { above: state.seen, limit });
    const next = stateAfter(type, [...events, ...pending, ...removals], readUpTo, state);
    if (covers(readUpTo, upTo)) return next;
    // A retried command needs what all of its attempts had seen, which can be beyond the page.
    limit = next === state ? 4 * limit : pageSize;
    state = next;
  }
}

interface Page {
  /** Only known events. Others may be quarantined, with fields that the type does not have. */
  readonly events: readonly Event[];
  /** The last event of each actor that may have further ones. It stands for these, which have seen more. */
  readonly unread: readonly Event[];
  /** The part of `upTo` that ends within this page. */
  readonly readUpTo: VersionVector;
}

function* readPage({ upTo, known, current }: Advance, request: PageRequest): Reading<Page> {
  const stored = yield request;
  const unread = lastOfFullStreams(stored, request.limit);
  const end = lastOf(unread, emptyVector);
  return {
    events: stored.filter(({ dot }) => includes(known, dot)).map((event) => blankIfErased(event, current)),
    unread,
    readUpTo: new Map([...upTo].map(([actor, seq]) => [actor, Math.min(seq, end.get(actor) ?? seq)])),
  };
}

/** The erasure may be in a later page. An erased event has no changes, and is not a duplicate of another event. */
function blankIfErased(event: Event, { erased }: EntityState): Event {
  if (!isErased(event, erased?.by)) return event;
  return { ...event, changes: [], mutation: { id: dotKey(event.dot), digest: '' } };
}

/** The last event of each actor that has as many as the page can hold. */
function lastOfFullStreams(page: readonly Event[], limit: number): readonly Event[] {
  const streams = new Map<Actor, Event[]>();
  for (const event of page) getOrPut(streams, event.dot.actor, () => []).push(event);
  return [...streams.values()].flatMap((stream) => (stream.length === limit ? stream.slice(-1) : []));
}

/** The part of a vector that all events have seen, together with everything in the state. */
function seenByAll(events: readonly Event[], vector: VersionVector, state: VersionVector): VersionVector {
  const haveSeenState = events.every(({ context }) => covers(context, state));
  return haveSeenState
    ? events.reduce((seen, { context }) => intersection(seen, context), vector)
    : emptyVector;
}

function lastOf(events: readonly Event[], before: VersionVector): VersionVector {
  return events.reduce((vector, { dot }) => withDot(vector, dot), before);
}

/**
 * @param events above the state
 * @param upTo events that are not given have seen all of these
 * @returns `from` if it already has them
 */
function stateAfter(
  type: EntityType,
  events: readonly Event[],
  upTo: VersionVector,
  from: EntityState,
): EntityState {
  const through = checkpointVector(events, upTo, from.seen);
  if (!events.some(({ dot }) => includes(through, dot) && !includes(from.seen, dot))) return from;
  const next = rebuildFromLog(type, events, from, through);
  return canStartFrom(type, next) ? next : from;
}

/**
 * Whether later events can be applied to the state. A text in which two writers used the same item ids is computed from
 * its whole log each time; its policy cannot even remove nothing from the state.
 */
export function canStartFrom(type: EntityType, { fields }: EntityState): boolean {
  return [...fields].every(
    ([name, field]) => fieldOf(type, name).policy.removeWhere(field, () => false) !== needsRebuild,
  );
}

/**
 * The greatest vector up to `upTo` that contains the causes of all its events. A command is in it if one of its attempts is.
 * What the other attempts had seen must then be in it too.
 */
function checkpointVector(events: readonly Event[], upTo: VersionVector, from: VersionVector): VersionVector {
  const seen = lastOf(events, emptyVector);
  const commands = groupIntoCommands(events);
  let through = union(from, intersection(seen, upTo));
  for (let isLowered = true; isLowered;) {
    isLowered = false;
    // The latest first: with them, those that they had seen may be left out too.
    for (const command of commands.toReversed()) {
      const within = command.attempts.filter(({ dot }) => includes(through, dot));
      if (within.length === 0 || command.attempts.every(({ context }) => covers(through, context))) continue;
      through = union(
        from,
        withoutDots(
          through,
          within.map(({ dot }) => dot),
        ),
      );
      isLowered = true;
    }
  }
  return through;
}

/** Whether an event can remove what earlier or concurrent events contribute. */
function removesSomething(type: EntityType, event: Event): boolean {
  return (
    event.kind === 'delete' ||
    hasChange(type, event, (policy, change) => policy.scopeOf(change).removes !== 'nothing')
  );
}

/** Whether an event can take the effect away from events that it has seen, as a revocation of escrow does. */
export function discardsSomething(type: EntityType, event: Event): boolean {
  const changes = event.changes.filter(({ field }) => type.fields.get(field)?.policy.discarding);
  return hasChange(type, { changes }, (policy, change) => policy.discarding?.isDiscarding(change) === true);
}

function hasChange(
  type: EntityType,
  { changes }: Pick<Event, 'changes'>,
  isWanted: (policy: AnyPolicy, change: unknown) => boolean,
): boolean {
  return changes.some(({ field, change: json }) => {
    // An erased event is applied even if its fields are unknown.
    const policy = type.fields.get(field)?.policy;
    const change: unknown = policy?.readChange(json);
    return policy !== undefined && change !== undefined && isWanted(policy, change);
  });
}

function discardingEventsIn(type: EntityType, { fields }: EntityState): readonly Dot[] {
  return [...fields].flatMap(([name, state]) => fieldOf(type, name).policy.discarding?.eventsIn(state) ?? []);
}
