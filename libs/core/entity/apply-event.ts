import { policyOf } from '../crdt/field-key.js';
import { assert } from '../encoding/assert.js';
import { compareDots, type Dot } from '../clocks/dot.js';
import { includes, emptyVector, withDot, type VersionVector } from '../clocks/version-vector.js';
import { copyMap } from '../encoding/collections.js';
import type { Event, FieldChange, FieldKey, TypeOptions } from '../events/event.js';
import { stampOfEvent, stampChange, type CommandStamp } from '../crdt/duplicates.js';
import { headsAfterRemoval, headsAfterUpdate } from '../crdt/heads.js';
import { writtenVersion, type EntityState } from './entity-state.js';
import { addsSomething, isBookkeeping } from './entity-type.js';
import { applyErased, isErased } from './erasure.js';
import { needsRebuild, type StampedChange } from '../crdt/policy.js';
import { withoutRemoved } from '../crdt/rebuild.js';

export type Applied = { readonly kind: 'applied'; readonly state: EntityState };

/**
 * The compact state does not contain enough detail. Rebuild the entity from its log, including this event
 * (PROTOCOL §4).
 */
export interface Rebuild {
  readonly kind: 'rebuild';
  /**
   * `duplicate`: another event of the same command was applied. `missing-detail`: the state cannot tell what
   * the event removes.
   */
  readonly reason: 'duplicate' | 'missing-detail';
}

const rebuildForDetail: Rebuild = { kind: 'rebuild', reason: 'missing-detail' };

/**
 * Applies an event that is ready (INV-6) to an entity. An event that was applied before changes nothing.
 *
 * @param attempts dots of the other stored events of the same command, applied or not
 */
export function applyEvent(
  type: TypeOptions,
  state: EntityState,
  event: Event,
  attempts: readonly Dot[],
): Applied | Rebuild {
  if (includes(state.seen, event.dot)) return { kind: 'applied', state };
  if (event.erasure !== undefined || isErased(event, state.erased?.by))
    return { kind: 'applied', state: applyErased(state, [event]) };
  if (attempts.some((attempt) => includes(state.seen, attempt)))
    return { kind: 'rebuild', reason: 'duplicate' };
  return applyNew(type, withWritten(state, event), event);
}

function withWritten(state: EntityState, event: Event): EntityState {
  if (isBookkeeping(event)) return { ...state, written: writtenVersion(state) };
  return state.written ? { ...state, written: withDot(state.written, event.dot) } : state;
}

/** Applies an event that is not erased, and whose command has no other applied attempt. */
function applyNew(type: TypeOptions, state: EntityState, event: Event): Applied | Rebuild {
  const seen = withDot(state.seen, event.dot);
  const events = state.events + 1;
  const stamp = stampOfEvent(event, state.attempts);
  if (event.kind === 'delete') return applyDelete(type, { ...state, seen, events }, stamp);
  const isIgnored = type.onDelete === 'delete-wins' && !state.deletes.every(stamp.covers);
  const role = isIgnored ? 'duplicate' : 'canonical';
  const fields = applyChanges(state, event.changes, { stamp, role });
  if (fields === needsRebuild) return rebuildForDetail;
  if (!addsSomething(event)) return { kind: 'applied', state: { ...state, seen, events, fields } };
  const heads = headsAfterUpdate(state.heads, stamp, state.deletes);
  const liveUpdates = isIgnored ? state.liveUpdates : withUpdate(state, event, seen);
  return { kind: 'applied', state: { ...state, seen, events, liveUpdates, heads, fields } };
}

/** The live updates after another update. They are the same object as `seen` while possible: most entities need only one. */
function withUpdate(
  { liveUpdates, seen: before }: EntityState,
  { dot }: Event,
  seen: VersionVector,
): VersionVector {
  return liveUpdates === before ? seen : withDot(liveUpdates, dot);
}

/**
 * Whether the event covers a prefix of each actor's commands, as the compact state needs to remove them. That is uncertain if it has
 * seen only some attempts of a retried command.
 */
function removesWholePrefixes({ attempts }: EntityState, { event: { context } }: CommandStamp): boolean {
  const isSeen = (dot: Dot): boolean => includes(context, dot);
  for (const dots of attempts.values()) if (dots.some(isSeen) && !dots.every(isSeen)) return false;
  return true;
}

/**
 * Applies the changes of one event. Changes that a delete-wins delete ignores have the role `duplicate`: only
 * policies with `appliesDuplicates` receive them.
 */
function applyChanges(
  state: EntityState,
  changes: readonly FieldChange[],
  { stamp, role }: { readonly stamp: CommandStamp } & Pick<StampedChange<unknown>, 'role'>,
): EntityState['fields'] | typeof needsRebuild {
  if (changes.length === 0) return state.fields;
  const fields = copyMap(state.fields);
  let canRemove = state.attempts.size === 0;
  for (const { fieldKey, change: json } of changes) {
    const policy = policyOf(fieldKey);
    if (role === 'duplicate' && !policy.appliesDuplicates) continue;
    if (policy.resetsOnDelete === true && !state.deletes.every(stamp.covers)) continue;
    const change: unknown = policy.readChange(json);
    assert(change !== undefined, 'INV-14: changes are validated before they are applied');
    if (!canRemove && policy.scopeOf(change).removes !== 'nothing') {
      if (!removesWholePrefixes(state, stamp)) return needsRebuild;
      canRemove = true;
    }
    const before: unknown = fields.has(fieldKey) ? fields.get(fieldKey) : policy.initial();
    const after: unknown = policy.apply(before, stampChange(stamp, change, role));
    if (after === needsRebuild) return needsRebuild;
    fields.set(fieldKey, after);
  }
  return fields;
}

/** Applies a delete whose command has no other attempt. No applied event has seen it yet. */
function applyDelete(type: TypeOptions, state: EntityState, stamp: CommandStamp): Applied | Rebuild {
  const deletes = [...state.deletes.filter((dot) => !stamp.covers(dot)), stamp.dot].sort(compareDots);
  const heads = headsAfterRemoval(state.heads, stamp);
  if (type.onDelete === 'delete-wins') {
    const fields = withoutContributions(type, state.fields, () => true);
    if (fields === needsRebuild) return rebuildForDetail;
    return { kind: 'applied', state: { ...state, deletes, heads, liveUpdates: emptyVector, fields } };
  }
  if (!removesWholePrefixes(state, stamp)) return rebuildForDetail;
  const fields = removeFromFields(state.fields, stamp.covers);
  if (fields === needsRebuild) return rebuildForDetail;
  const liveUpdates = withoutRemoved(state.liveUpdates, stamp.covers);
  return { kind: 'applied', state: { ...state, deletes, heads, liveUpdates, fields } };
}

/** The fields after a delete. With delete-wins, no applied update has seen it. */
export function withoutContributions(
  type: TypeOptions,
  fields: EntityState['fields'],
  isRemoved: (dot: Dot) => boolean,
): EntityState['fields'] | typeof needsRebuild {
  const kept = type.onDelete === 'delete-wins' ? fieldsWithDuplicates(fields) : fields;
  return removeFromFields(kept, isRemoved);
}

function removeFromFields(
  fields: EntityState['fields'],
  isRemoved: (dot: Dot) => boolean,
): EntityState['fields'] | typeof needsRebuild {
  const remaining = new Map<FieldKey, unknown>();
  for (const [fieldKey, before] of fields) {
    const policy = policyOf(fieldKey);
    // No applied change has seen the delete, so the whole field starts again.
    if (policy.resetsOnDelete === true) continue;
    const after: unknown = policy.removeWhere(before, isRemoved);
    if (after === needsRebuild) return needsRebuild;
    remaining.set(fieldKey, after);
  }
  return remaining;
}

/** The fields to keep after a delete-wins delete. All others start again from their initial state. */
function fieldsWithDuplicates(fields: EntityState['fields']): EntityState['fields'] {
  return new Map([...fields].filter(([fieldKey]) => policyOf(fieldKey).appliesDuplicates));
}
