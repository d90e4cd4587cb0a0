import {
  covers,
  decodeVector,
  emptyVector,
  encodeVector,
  includes,
  withDot,
  type VersionVector,
} from '../clocks/version-vector.js';
import { needsRebuild, type AnyPolicy } from '../crdt/policy.js';
import { storedObject } from '../crdt/state-codec.js';
import { assert } from '../encoding/assert.js';
import type { Json, JsonObject } from '../encoding/json.js';
import type { Event } from '../events/event.js';
import { decodeEntity, emptyEntity, encodeEntity, type EntityState } from './entity-state.js';
import { fieldOf, type EntityType } from './entity-type.js';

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

/** The last event of each actor, after further events. */
export function lastOf(events: readonly Event[], before: VersionVector): VersionVector {
  return events.reduce((vector, { dot }) => withDot(vector, dot), before);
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

/** Whether an event can remove what earlier or concurrent events contribute. */
export function removesSomething(type: EntityType, event: Event): boolean {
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
