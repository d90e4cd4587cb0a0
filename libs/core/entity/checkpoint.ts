import { dotKey, type Actor } from '../clocks/dot.js';
import {
  covers,
  decodeVector,
  emptyVector,
  encodeVector,
  includes,
  join,
  meet,
  withDot,
  withoutDots,
  type VersionVector,
} from '../clocks/version-vector.js';
import { commandKey, groupIntoCommands, withWholeCommands } from '../crdt/duplicates.js';
import { isBoundedCounter } from '../crdt/escrow/bounded-counter.js';
import type { Escrow } from '../crdt/escrow/escrow.js';
import type { CompletedRevocation } from '../crdt/escrow/revocation.js';
import { needsRebuild } from '../crdt/policy.js';
import { storedObject } from '../crdt/state-codec.js';
import { assert } from '../encoding/assert.js';
import { getOrPut } from '../encoding/collections.js';
import type { Json, JsonObject } from '../encoding/json.js';
import type { Event } from '../events/event.js';
import { decodeEntity, emptyEntity, encodeEntity, type EntityState } from './entity-state.js';
import { fieldOf, type EntityType } from './entity-type.js';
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
  // A revocation can also change the state through a known event: it discards another revocation, or a command whose
  // duplicate is in the state.
  const mustHaveSeen = (event: Event): VersionVector => (revokes(type, event) ? known : state.seen);
  return (
    covers(lastOf(events, state.seen), known) &&
    events.every((event) => includes(known, event.dot) || covers(event.context, mustHaveSeen(event)))
  );
}

function revokes(type: EntityType, event: Event): boolean {
  const changes = event.changes.filter(({ field }) => isBoundedCounter(fieldOf(type, field).policy));
  return removesSomething(type, { kind: 'update', changes });
}

function revocationsIn(type: EntityType, { fields }: EntityState): readonly CompletedRevocation[] {
  return [...fields].flatMap(([name, field]) =>
    isBoundedCounter(fieldOf(type, name).policy) ? (field as Escrow).revocations.completed : [],
  );
}

/** Which events a new checkpoint contains and considers. */
export interface CheckpointTarget {
  /** The last events that it may contain. */
  readonly upTo: VersionVector;
  /** The entity as it is now. Events that it lacks have seen everything in `upTo`, or are pending. */
  readonly current: EntityState;
  /** Events that will be applied next. */
  readonly pending: readonly Event[];
}

/** A request for stored events of the entity: of each actor the next `limit` ones that `above` does not include. */
export interface PageRequest {
  readonly above: VersionVector;
  readonly limit: number;
}

/**
 * Moves a checkpoint forward. Reads one page of events after another, so that each step is short.
 *
 * @param pageSize events of each actor
 */
export function* advanceCheckpoint(
  type: EntityType,
  from: Checkpoint,
  { current, pending, ...target }: CheckpointTarget,
  pageSize: number,
): Generator<PageRequest, Checkpoint, readonly Event[]> {
  const revocations = revocationsIn(type, current);
  // A later revocation can discard a revocation that it has not seen, and a command of which it has seen only a duplicate.
  const areFinal = revocations.every(({ dot }) => includes(target.upTo, dot));
  const upTo = areFinal ? withWholeCommands(target.upTo, current.copies) : emptyVector;
  const known = lastOf(pending, current.seen);
  const retried = new Set(pending.map(commandKey));
  /** Events of later pages that matter for earlier ones. Absent while all unread events have seen what the state gets. */
  let later: Event[] | undefined;
  let { state } = from;
  for (let limit = pageSize; ;) {
    const page = yield { above: state.seen, limit };
    const unread = lastOfFullStreams(page, limit);
    const end = new Map(unread.map(({ dot }) => [dot.actor, dot.seq]));
    const read = new Map([...upTo].map(([actor, seq]) => [actor, Math.min(seq, end.get(actor) ?? seq)]));
    const events = [...page, ...pending, ...(later ?? [])].filter(({ dot }) => includes(known, dot));
    // An unread revocation can discard a command of which it has seen a duplicate.
    const mayBeRevoked = unread.length > 0 && revocations.length > 0;
    const certain = later ? read : mayBeRevoked ? emptyVector : seenByAll(unread, read, state.seen);
    const next = stateAfter(type, events, certain, state);
    const isLeft = page.some(({ dot }) => includes(upTo, dot) && !includes(next.seen, dot));
    if (unread.length === 0 || (covers(read, upTo) && (later || !isLeft))) return { state: next, known };
    if (next !== state) limit = pageSize;
    else if (later) limit *= 4;
    else {
      later = [];
      for (let above = state.seen, events = page; lastOfFullStreams(events, limit).length > 0;) {
        above = lastOf(events, above);
        events = yield { above, limit };
        // Other stored events may be quarantined, with fields that the type lacks.
        for (const event of events.filter(({ dot }) => includes(known, dot)))
          if (
            removesSomething(type, event) ||
            current.copies.has(dotKey(event.dot)) ||
            retried.has(commandKey(event))
          )
            later.push(event);
      }
    }
    state = next;
  }
}

/** The last event of each actor that has as many as the page can hold. It stands for the unread ones, which have seen more. */
function lastOfFullStreams(page: readonly Event[], limit: number): readonly Event[] {
  const streams = new Map<Actor, Event[]>();
  for (const event of page) getOrPut(streams, event.dot.actor, () => []).push(event);
  return [...streams.values()].flatMap((stream) => (stream.length === limit ? stream.slice(-1) : []));
}

/** The part of a vector that all events have seen, together with everything in the state. */
function seenByAll(events: readonly Event[], vector: VersionVector, state: VersionVector): VersionVector {
  const haveSeenState = events.every(({ context }) => covers(context, state));
  return haveSeenState ? events.reduce((seen, { context }) => meet(seen, context), vector) : emptyVector;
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
 * The greatest vector up to `upTo` that contains the causes of all its events. A command is in it if one of its copies is.
 * What the other copies had seen must then be in it too.
 */
function checkpointVector(events: readonly Event[], upTo: VersionVector, from: VersionVector): VersionVector {
  const seen = lastOf(events, emptyVector);
  const commands = groupIntoCommands(events);
  let through = join(from, meet(seen, upTo));
  for (let isLowered = true; isLowered;) {
    isLowered = false;
    // The latest first: with them, those that they had seen may be left out too.
    for (const command of commands.toReversed()) {
      const within = command.copies.filter(({ dot }) => includes(through, dot));
      if (within.length === 0 || command.copies.every(({ context }) => covers(through, context))) continue;
      through = join(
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
function removesSomething(type: EntityType, { kind, changes }: Pick<Event, 'kind' | 'changes'>): boolean {
  if (kind === 'delete') return true;
  return changes.some(({ field, change: json }) => {
    const { policy } = fieldOf(type, field);
    const change: unknown = policy.readChange(json);
    return change !== undefined && policy.scopeOf(change).removes !== 'nothing';
  });
}
