import { dotKey, type Dot } from '../clocks/dot.js';
import {
  covers,
  decodeVector,
  emptyVector,
  encodeVector,
  includes,
  intersection,
  withDot,
  type VersionVector,
} from '../clocks/version-vector.js';
import { findPolicy } from '../crdt/field-key.js';
import type { AnyPolicy } from '../crdt/policy.js';
import { storedObject } from '../crdt/state-codec.js';
import { assert } from '../encoding/assert.js';
import { canonicalText } from '../encoding/canonical-json.js';
import { getOrPut } from '../encoding/collections.js';
import type { Json, JsonObject } from '../encoding/json.js';
import type { Event, FieldChange } from '../events/event.js';
import { decodeEntity, emptyEntity, encodeEntity, type EntityState } from './entity-state.js';

/**
 * The state of an entity after some of its events, from which it can be rebuilt with the others only (PROTOCOL §4).
 *
 * A state does not have enough detail to remove a part of what an actor contributed. So what the known events remove is
 * removed before the state is computed, also if they come later than the events in the state. All other events have seen
 * everything in the state: they remove all of it, or nothing. Or they only repeat removals of known events.
 */
export interface Checkpoint {
  readonly state: EntityState;
  /** The events that were considered. */
  readonly known: VersionVector;
}

/** The start of an entity's log. */
export const emptyCheckpoint: Checkpoint = { state: emptyEntity, known: emptyVector };

export function encodeCheckpoint({ state, known }: Checkpoint): JsonObject {
  return { known: encodeVector(known), state: encodeEntity(state) };
}

/** Decodes a checkpoint that this region encoded itself. */
export function decodeCheckpoint(json: Json): Checkpoint {
  const stored = storedObject(json);
  const known = decodeVector(stored.known);
  assert(known !== undefined, 'a stored version vector is an object of seqs');
  return { state: decodeEntity(stored.state as Json), known };
}

/** The dots of the other attempts of an event's command, and possibly its own. None if the command was not retried. */
export type AttemptsOf = (dot: Dot) => readonly Dot[];

/**
 * Whether an entity can be rebuilt from a checkpoint with these events above it.
 *
 * @param attemptsOf without it, each event must be known to the checkpoint, or have seen all of it
 */
export function canRebuildFrom(
  checkpoint: Checkpoint,
  events: readonly Event[],
  attemptsOf?: AttemptsOf,
): boolean {
  const { state, known } = checkpoint;
  if (!covers(lastOf(events, state.seen), known)) return false;
  const mustHaveSeen = (event: Event): VersionVector => (discardsSomething(event) ? known : state.seen);
  const concurrent = events.filter(
    (event) => !includes(known, event.dot) && !covers(event.context, mustHaveSeen(event)),
  );
  if (concurrent.length === 0) return true;
  if (!attemptsOf || events.some((event) => canReviseOthers(event))) return false;
  const removals = events.filter((event) => includes(known, event.dot) && removesSomething(event));
  const removalDots = new Set(removals.map(({ dot }) => dotKey(dot)));
  const hasShapedState = (dot: Dot): boolean => includes(state.seen, dot) || removalDots.has(dotKey(dot));
  if (concurrent.some(({ dot }) => attemptsOf(dot).some(hasShapedState))) return false;
  // Of a retried command, the changes of another attempt may count.
  const considered = removals.filter(({ dot }) => attemptsOf(dot).length === 0);
  return onlyRepeatRemovals(state, concurrent, considered);
}

/** Whether an event can change the effect of others without a removal: an erasure, a change of a text or of escrow. */
export function canReviseOthers(event: Event): boolean {
  return (
    event.erasure !== undefined ||
    event.changes.some(({ fieldKey }) => {
      const policy = findPolicy(fieldKey);
      return !policy || policy.appliesDuplicates || policy.discarding !== undefined;
    })
  );
}

/**
 * Whether events remove nothing from the state of a checkpoint. That holds for a removal if the checkpoint has considered the same
 * removal or a delete, which had seen as much of the state.
 */
function onlyRepeatRemovals(
  state: EntityState,
  events: readonly Event[],
  considered: readonly Event[],
): boolean {
  const inState = [...state.attempts.values()].flat().reduce((all, dot) => withDot(all, dot), state.seen);
  const keyOf = ({ fieldKey, change }: FieldChange): string => canonicalText([fieldKey, change]);
  const removalsOf = ({ changes }: Event): readonly FieldChange[] =>
    changes.filter((change) => hasChange({ changes: [change] }, isRemoval));
  const deletes = considered.filter(({ kind }) => kind === 'delete');
  const byRemoval = new Map<string, Event[]>();
  for (const event of considered)
    for (const removal of removalsOf(event)) getOrPut(byRemoval, keyOf(removal), () => []).push(event);
  return events.every((event) => {
    const seen = intersection(event.context, inState);
    const sawAsMuch = ({ context }: Event): boolean => covers(context, seen);
    const removesUnseen = hasChange(event, (policy, change) => policy.scopeOf(change).removes === 'unaware');
    if (!removesUnseen && deletes.some(sawAsMuch)) return true;
    return (
      event.kind !== 'delete' && removalsOf(event).every((one) => byRemoval.get(keyOf(one))?.some(sawAsMuch))
    );
  });
}

/** The last event of each actor, after further events. */
export function lastOf(events: readonly Event[], before: VersionVector): VersionVector {
  return events.reduce((vector, { dot }) => withDot(vector, dot), before);
}

/** Whether an event can remove what earlier or concurrent events contribute. */
export function removesSomething(event: Pick<Event, 'kind' | 'changes'>): boolean {
  return event.kind === 'delete' || hasChange(event, isRemoval);
}

/** Whether an event can take the effect away from events that it has seen, as a revocation of escrow does. */
export function discardsSomething(event: Event): boolean {
  const changes = event.changes.filter(({ fieldKey }) => findPolicy(fieldKey)?.discarding);
  return hasChange({ changes }, (policy, change) => policy.discarding?.isDiscarding(change) === true);
}

function isRemoval(policy: AnyPolicy, change: unknown): boolean {
  return policy.scopeOf(change).removes !== 'nothing';
}

function hasChange(
  { changes }: Pick<Event, 'changes'>,
  isWanted: (policy: AnyPolicy, change: unknown) => boolean,
): boolean {
  return changes.some(({ fieldKey, change: json }) => {
    // An erased event is applied even if its policies are unknown.
    const policy = findPolicy(fieldKey);
    const change: unknown = policy?.readChange(json);
    return policy !== undefined && change !== undefined && isWanted(policy, change);
  });
}
