import { dotKey, type Actor, type Dot } from '../clocks/dot.js';
import {
  covers,
  emptyVector,
  includes,
  union,
  intersection,
  withDot,
  withoutDots,
  type VersionVector,
} from '../clocks/version-vector.js';
import {
  attemptsByDot,
  attemptsOf,
  commandKey,
  groupIntoCommands,
  withWholeCommands,
  type AttemptsByDot,
} from '../crdt/duplicates.js';
import { policyOf } from '../crdt/field-key.js';
import { getOrPut } from '../encoding/collections.js';
import type { Event, TypeOptions } from '../events/event.js';
import { discardsSomething, lastOf, removesSomething, type Checkpoint } from '../entity/checkpoint.js';
import type { EntityState } from '../entity/entity-state.js';
import { erasuresAfter, isErased } from '../entity/erasure.js';
import { rebuildFromLog } from '../entity/rebuild-from-log.js';

/** Events of each actor in the first page of a history. Later pages can be larger, when the size of the events is known. */
export const firstPageEvents = 64;

/** What a replay must know about the whole log before it reads a page. */
export interface LogOutline {
  /** The events that are known to be applied. */
  readonly seen: VersionVector;
  readonly attempts: AttemptsByDot;
  /** The last erasure of each actor. */
  readonly erasures: VersionVector | undefined;
  /** The events that can take the effect away from events that they have seen. */
  readonly discarding: readonly Dot[];
}

export function outlineOf({ seen, attempts, erased, fields }: EntityState): LogOutline {
  const discarding = [...fields].flatMap(
    ([fieldKey, state]) => policyOf(fieldKey).discarding?.eventsIn(state) ?? [],
  );
  return { seen, attempts, erasures: erased?.by, discarding };
}

/**
 * The outline after further events are applied.
 *
 * @param events include the added ones and their other attempts
 */
export function outlineAfter(present: EntityState, events: readonly Event[]): LogOutline {
  const before = outlineOf(present);
  const added = events.filter(({ dot }) => !includes(present.seen, dot));
  const retried = [...byCommand(events).values()].filter(({ length }) => length > 1).flat();
  return {
    seen: lastOf(added, before.seen),
    attempts: new Map([...before.attempts, ...attemptsByDot(groupIntoCommands(retried))]),
    erasures: erasuresAfter(before.erasures, added),
    discarding: [
      ...before.discarding,
      ...added.filter((event) => discardsSomething(event)).map(({ dot }) => dot),
    ],
  };
}

/** The last events of each actor. @param events those of each actor in order */
export function lastEvents(events: readonly Event[], count: number): readonly Event[] {
  return streamsOf(events).flatMap((stream) => stream.slice(-count));
}

/**
 * A vector for a checkpoint that leaves out at most `count` last events. Later events can use such a checkpoint without having seen
 * it, if they only repeat the removals among these (`canRebuildFrom`).
 *
 * @param events end with the last ones of the outline. Those of each actor are in order
 */
export function beforeLastEvents(
  { seen, attempts, discarding }: LogOutline,
  events: readonly Event[],
  count: number,
): VersionVector {
  if (discarding.length > 0) return seen;
  const countEach = Math.floor(count / streamsOf(events).length);
  const left = countEach > 0 ? lastEvents(events, countEach) : [];
  let upTo = withoutDots(
    seen,
    left.map(({ dot }) => dot),
  );
  // It has to include whole commands, and their causes.
  const near = lastEvents(events, countEach + 1);
  for (let before = emptyVector; !covers(before, upTo);) {
    before = upTo;
    for (const { dot, context } of near)
      if (attemptsOf(dot, attempts).some((attempt) => includes(upTo, attempt)))
        upTo = withDot(union(upTo, context), dot);
  }
  return upTo;
}

export interface ReplaySource {
  readonly type: TypeOptions;
  readonly outline: LogOutline;
  /** The base snapshot or a later checkpoint. */
  readonly start: Checkpoint;
  /** The replay begins here if it cannot use `start`. */
  readonly baseSnapshot: Checkpoint;
  /** How many events of each actor a page has, if they are as large as these. */
  readonly pageSizeFor: (events: readonly Event[]) => number;
}

/** The state after some events, as a region computes it that has only these. */
interface StateGoal {
  readonly kind: 'state';
  /** Applied events. One whose causes are missing is left out: a wrong clock can give it an earlier timestamp than theirs. */
  readonly upTo: VersionVector;
}

/** A checkpoint from which the later events can be applied. */
interface CheckpointGoal {
  readonly kind: 'checkpoint';
  /** The last events that it may contain. */
  readonly upTo: VersionVector;
  /** Events that will be applied next. */
  readonly pending: readonly Event[];
  /** The applied events that it considers; default: all. The others have seen everything in `upTo`, or are pending. */
  readonly considered?: VersionVector;
}

export type ReplayGoal = StateGoal | CheckpointGoal;

/** A request for stored events of the entity: of each actor, in order, the next `limit` ones that `above` does not include. */
export interface PageRequest {
  readonly above: VersionVector;
  readonly limit: number;
  /** The replay keeps the whole page in memory until it ends. */
  readonly isRetained?: true;
  /** Present if the page may have a lower limit, because its events are large. The reader then calls it with that limit. */
  readonly onShortened?: (limit: number) => void;
}

/** Serves a request from memory. @param events those of each actor in order */
export function pageOf(events: readonly Event[], { above, limit }: PageRequest): readonly Event[] {
  const later = events.filter(({ dot }) => !includes(above, dot));
  return streamsOf(later).flatMap((stream) => stream.slice(0, limit));
}

/** The events that a vector includes together with their causes. */
export function eventsWithin(vector: VersionVector, events: readonly Event[]): readonly Event[] {
  return events.filter(({ dot, context }) => includes(vector, dot) && covers(vector, context));
}

/** A computation that reads stored events. It yields a request for each page, so that each of its steps is short. */
type Reading<Result> = Generator<PageRequest, Result, readonly Event[]>;

/** Replays the log of an entity, with `rebuildFromLog` for each page (PROTOCOL §4). */
export function* replay(source: ReplaySource, goal: ReplayGoal): Reading<Checkpoint> {
  if (goal.kind === 'state') return { state: yield* replayState(source, goal.upTo), known: goal.upTo };
  const { type, outline, start, baseSnapshot } = source;
  const considered = intersection(outline.seen, goal.considered ?? outline.seen);
  const pending = goal.pending.map((event) => blankIfErased(event, outline));
  const known = lastOf(pending, considered);
  const advance = {
    type,
    outline,
    upTo: goal.upTo,
    considered,
    pending,
    pageSize: source.pageSizeFor(pending),
  };
  return { state: yield* advanceFromEither(advance, start, baseSnapshot), known };
}

function* replayState(source: ReplaySource, upTo: VersionVector): Reading<EntityState> {
  const { type, baseSnapshot } = source;
  // A checkpoint does not have what the events that it considered have removed.
  const start = covers(upTo, source.start.known) ? source.start : baseSnapshot;
  let limit = firstPageEvents;
  const first = eventsWithin(
    upTo,
    yield { above: start.state.seen, limit, onShortened: (lower) => (limit = lower) },
  );
  if (start === baseSnapshot && first.length < limit) return rebuildFromLog(type, first, start.state);
  const pageSize = source.pageSizeFor(first);
  const outline = outlineUntil(source.outline, upTo);
  const advance = { type, outline, upTo, considered: upTo, pending: [], pageSize };
  const steps = advanceFromEither(advance, start, baseSnapshot);
  let last = emptyVector;
  const state = yield* readWhile(steps, (page) => {
    const events = eventsWithin(upTo, page);
    last = lastOf(events, last);
    return !events.some((event) => discardsSomething(event));
  });
  if (state && covers(state.seen, last)) return state;
  // No checkpoint can have these events after a revocation of escrow.
  return rebuildFromLog(type, yield* readAll(baseSnapshot.state.seen, upTo, pageSize), baseSnapshot.state);
}

/** The outline of the first part of a log. A later erasure also applies to that part. */
function outlineUntil({ seen, attempts, erasures, discarding }: LogOutline, upTo: VersionVector): LogOutline {
  const within = (dots: readonly Dot[]): readonly Dot[] => dots.filter((dot) => includes(upTo, dot));
  return {
    seen: intersection(seen, upTo),
    attempts: new Map([...attempts].map(([key, dots]) => [key, within(dots)])),
    erasures,
    discarding: within(discarding),
  };
}

function* readAll(from: VersionVector, upTo: VersionVector, limit: number): Reading<readonly Event[]> {
  const events: Event[] = [];
  for (let above = from; ;) {
    const page = eventsWithin(upTo, yield { above, limit, isRetained: true });
    for (const event of page) events.push(event);
    if (page.length < limit) return events;
    above = lastOf(page, above);
  }
}

/** @returns `undefined` as soon as a page is not accepted */
function* readWhile<Result>(
  steps: Reading<Result>,
  accepts: (page: readonly Event[]) => boolean,
): Reading<Result | undefined> {
  let step = steps.next();
  while (!step.done) {
    const page = yield step.value;
    if (!accepts(page)) return undefined;
    step = steps.next(page);
  }
  return step.value;
}

/** What the steps of `advanceFrom` have in common. */
interface Advance extends Required<Omit<CheckpointGoal, 'kind'>> {
  readonly type: TypeOptions;
  readonly outline: LogOutline;
  /** Events of each actor. */
  readonly pageSize: number;
}

/**
 * Starts again from the base snapshot at an event that has not seen the checkpoint. Such an event was lost in an unnoticed restore, and
 * has returned (PROTOCOL §4). It may be another attempt of a command in the checkpoint, or remove a part of it.
 */
function* advanceFromEither(
  advance: Advance,
  checkpoint: Checkpoint,
  baseSnapshot: Checkpoint,
): Reading<EntityState> {
  const fits = ({ dot, context }: Event): boolean =>
    includes(checkpoint.known, dot) || covers(context, checkpoint.state.seen);
  if (checkpoint !== baseSnapshot && advance.pending.every(fits)) {
    const steps = advanceFrom(advance, checkpoint.state);
    const state = yield* readWhile(steps, (page) => eventsWithin(advance.considered, page).every(fits));
    if (state) return state;
  }
  return yield* advanceFrom(advance, baseSnapshot.state);
}

/**
 * Moves the state of a checkpoint forward. An event can be added when all events are at hand that may remove a part of it:
 *
 * 1. Add the events that all unread events have seen. Usually these are all.
 * 2. Otherwise regions wrote concurrently for more than a page. Read the rest of the log, and keep its removals.
 * 3. Add the remaining events, without what these remove.
 */
function* advanceFrom(wanted: Advance, from: EntityState): Reading<EntityState> {
  const { attempts, discarding } = wanted.outline;
  // Such an event can be discarded itself, until all other events have seen it.
  if (!discarding.every((dot) => includes(wanted.upTo, dot))) return from;
  const advance = { ...wanted, upTo: withWholeCommands(wanted.upTo, attempts) };
  // Step 1 does not hold for a discarding event, which can alter what it has seen.
  const { state, isComplete } =
    discarding.length === 0 ? yield* addSeenEvents(advance, from) : { state: from, isComplete: false };
  if (isComplete) return state;
  return yield* addRemainingEvents(advance, state, yield* readRemovals(advance, state.seen));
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

/**
 * The pending events and those above a vector that can remove what others contribute. An attempt of a retried command can replace
 * another attempt. Each page is replayed with all of them, so of the equal removals of an actor only the last is kept: it has seen most.
 */
function* readRemovals(advance: Advance, from: VersionVector): Reading<readonly Event[]> {
  const { outline, pending, pageSize } = advance;
  const pendingCommands = byCommand(pending);
  const removals = new Map<string, Event>();
  const keep = (event: Event, isRetried: boolean): void => {
    if (!isRetried && !removesSomething(event)) return;
    const isUnique = isRetried || discardsSomething(event);
    const key = isUnique ? dotKey(event.dot) : JSON.stringify([event.dot.actor, event.kind, event.changes]);
    if ((removals.get(key)?.dot.seq ?? 0) < event.dot.seq) removals.set(key, event);
  };
  for (let above = from; ;) {
    const { events, unread } = yield* readPage(advance, { above, limit: pageSize });
    for (const event of events) {
      const attempts = pendingCommands.get(commandKey(event));
      if (attempts) attempts.push(event);
      else keep(event, outline.attempts.has(dotKey(event.dot)));
    }
    if (unread.length === 0) break;
    above = lastOf(events, above);
  }
  for (const attempts of pendingCommands.values())
    for (const event of attempts) keep(event, attempts.length > 1);
  return [...removals.values()];
}

function byCommand(events: readonly Event[]): ReadonlyMap<string, Event[]> {
  const commands = new Map<string, Event[]>();
  for (const event of events) getOrPut(commands, commandKey(event), () => []).push(event);
  return commands;
}

function* addRemainingEvents(
  advance: Advance,
  from: EntityState,
  removals: readonly Event[],
): Reading<EntityState> {
  const { type, upTo, pageSize } = advance;
  for (let state = from, limit = pageSize; ;) {
    const { events, readUpTo } = yield* readPage(advance, { above: state.seen, limit });
    const next = stateAfter(type, [...events, ...removals], readUpTo, state);
    if (covers(readUpTo, upTo)) return next;
    // A retried command needs what all of its attempts had seen, which can be beyond the page.
    limit = next === state ? 4 * limit : pageSize;
    state = next;
  }
}

interface Page {
  readonly events: readonly Event[];
  /** The last event of each actor that may have further ones. It stands for these, which have seen more. */
  readonly unread: readonly Event[];
  /** The part of `upTo` that ends within this page. */
  readonly readUpTo: VersionVector;
}

function* readPage(
  { upTo, considered, outline, pageSize }: Advance,
  { above, limit }: PageRequest,
): Reading<Page> {
  // A longer page than usual is requested because the usual one was too short.
  const shortening = limit <= pageSize && { onShortened: (lower: number) => (limit = lower) };
  const stored = eventsWithin(considered, yield { above, limit, ...shortening });
  const unread = lastOfFullStreams(stored, limit);
  const end = lastOf(unread, emptyVector);
  return {
    events: stored.map((event) => blankIfErased(event, outline)),
    unread,
    readUpTo: new Map([...upTo].map(([actor, seq]) => [actor, Math.min(seq, end.get(actor) ?? seq)])),
  };
}

/** The erasure may be in a later page. An erased event has no changes, and is not a duplicate of another event. */
function blankIfErased(event: Event, { erasures }: LogOutline): Event {
  if (!isErased(event, erasures)) return event;
  return { ...event, changes: [], mutation: { id: dotKey(event.dot), digest: '' } };
}

/** The last event of each actor that has as many as the page can hold. */
function lastOfFullStreams(page: readonly Event[], limit: number): readonly Event[] {
  return streamsOf(page).flatMap((stream) => (stream.length === limit ? stream.slice(-1) : []));
}

/** The events of each actor. */
function streamsOf(events: readonly Event[]): readonly (readonly Event[])[] {
  const streams = new Map<Actor, Event[]>();
  for (const event of events) getOrPut(streams, event.dot.actor, () => []).push(event);
  return [...streams.values()];
}

/** The part of a vector that all events have seen, together with everything in the state. */
function seenByAll(events: readonly Event[], vector: VersionVector, state: VersionVector): VersionVector {
  const haveSeenState = events.every(({ context }) => covers(context, state));
  return haveSeenState
    ? events.reduce((seen, { context }) => intersection(seen, context), vector)
    : emptyVector;
}

/**
 * @param events above the state
 * @param upTo events that are not given have seen all of these
 * @returns `from` if it already has them
 */
function stateAfter(
  type: TypeOptions,
  events: readonly Event[],
  upTo: VersionVector,
  from: EntityState,
): EntityState {
  const through = checkpointVector(events, upTo, from.seen);
  if (!events.some(({ dot }) => includes(through, dot) && !includes(from.seen, dot))) return from;
  return rebuildFromLog(type, events, from, through);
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
