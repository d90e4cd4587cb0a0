import type { Dot } from '../clocks/dot.js';
import { decodeVector, emptyVector, encodeVector, includes } from '../clocks/version-vector.js';
import { openConflicts, sidesOf } from '../conflicts/conflicts.js';
import { attemptsOf } from '../crdt/duplicates.js';
import { storedNumber, storedObject } from '../crdt/state-codec.js';
import { assert } from '../encoding/assert.js';
import type { Json, JsonObject } from '../encoding/json.js';
import { emptyCheckpoint, type Checkpoint } from '../entity/checkpoint.js';
import {
  decodeEntity,
  encodeEntity,
  revisionsOf,
  storedName,
  type EntityState,
} from '../entity/entity-state.js';
import { fieldOf, type EntityType } from '../entity/entity-type.js';

/** A checkpoint whose events were compacted. The log of its entity begins with it (PROTOCOL §16). */
export interface BaseSnapshot extends Checkpoint {
  /** The latest timestamp of the events in `known`, in milliseconds since 1970. No earlier state can be computed. */
  readonly untilMillis: number;
}

/** Of an entity that has all its events. */
export const emptyBaseSnapshot: BaseSnapshot = { ...emptyCheckpoint, untilMillis: 0 };

/** A base snapshot has only changes under final policies. So its bytes do not depend on later revisions. */
export function encodeBaseSnapshot(type: EntityType, baseSnapshot: BaseSnapshot): JsonObject {
  const { revisions: _revisions, ...state } = encodeEntity(type, baseSnapshot.state);
  return {
    known: encodeVector(baseSnapshot.known),
    state: renameFinalFields(type, state, 'finalSince'),
    untilMillis: baseSnapshot.untilMillis,
  };
}

/** Decodes a base snapshot that a region encoded. Its state is outdated if it has a field that this release cannot read. */
export function decodeBaseSnapshot(type: EntityType, json: Json): BaseSnapshot {
  const stored = storedObject(json);
  const known = decodeVector(stored.known);
  assert(known !== undefined, 'a stored version vector is an object of seqs');
  const renamed = renameFinalFields(type, storedObject(stored.state), 'revision');
  const state = decodeEntity(type, { ...renamed, revisions: revisionsOf(type) });
  return { state, known, untilMillis: storedNumber(stored.untilMillis) };
}

/** A final policy is the same from `finalSince` to `revision`. Fields with one of these revisions get the name of the first or the last. */
function renameFinalFields(type: EntityType, state: JsonObject, to: 'finalSince' | 'revision'): JsonObject {
  const fields = Object.entries(storedObject(state.fields)).map(([key, json]) => {
    const [name = '', stored = 0] = key.split('.');
    const { revision = 0, finalSince = Infinity } = type.fields.get(name) ?? {};
    if (Number(stored) < finalSince || Number(stored) > revision) return [key, json] as const;
    const named = to === 'revision' ? revision : finalSince;
    return [named === 0 ? name : storedName(name, named), json] as const;
  });
  return { ...state, fields: Object.fromEntries(fields) };
}

/**
 * The events of a base snapshot that stay in the log, each with all its attempts (PROTOCOL §16):
 * - the sides of open and past conflicts, because only the events have the values that lost,
 * - the values of multi-value fields, which a write that has not read them turns into sides,
 * - the last erasures, with which the history begins. No other erased event stays.
 *
 * @param met the dots that the events above the base snapshot name in `met`
 */
export function keptEvents(
  type: EntityType,
  { state }: BaseSnapshot,
  present: EntityState,
  met: Iterable<Dot>,
): readonly Dot[] {
  const erasures = [...(state.erased?.by ?? [])].map(([actor, seq]) => ({ actor, seq }));
  const open = openConflicts(type, present).flatMap(sidesOf);
  const values = [...state.fields].flatMap(([name, field]) => {
    const { policy } = fieldOf(type, name);
    const siblings = policy.replacesObserved ? (policy.siblings?.(field) ?? []) : [];
    return siblings.map(({ dot }) => dot);
  });
  const erased = present.erased?.events ?? emptyVector;
  const sides = [...open, ...met, ...values].flatMap((dot) => attemptsOf(dot, present.attempts));
  return [...erasures, ...sides.filter((dot) => includes(state.seen, dot) && !includes(erased, dot))];
}
