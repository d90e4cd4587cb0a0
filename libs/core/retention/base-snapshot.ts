import { dotKey, type Dot } from '../clocks/dot.js';
import { decodeVector, encodeVector, seqOf, type VersionVector } from '../clocks/version-vector.js';
import { storedNumber, storedObject } from '../crdt/state-codec.js';
import { assert } from '../encoding/assert.js';
import type { Json, JsonObject } from '../encoding/json.js';
import { emptyCheckpoint, type Checkpoint } from '../entity/checkpoint.js';
import { decodeEntity, encodeEntity, revisionsOf } from '../entity/entity-state.js';
import { fieldOf, type EntityType } from '../entity/entity-type.js';
import type { Event } from '../events/event.js';

/** A checkpoint whose events were compacted. The log of its entity begins with it (PROTOCOL §16). */
export interface BaseSnapshot extends Checkpoint {
  /** The latest timestamp of the events in `known`, in milliseconds since 1970. No earlier state can be computed. */
  readonly untilMillis: number;
}

/** Of an entity that has all its events. */
export const emptyBaseSnapshot: BaseSnapshot = { ...emptyCheckpoint, untilMillis: 0 };

/** A base snapshot has only changes under final policies. So it holds for all revisions, and names none. */
export function encodeBaseSnapshot(type: EntityType, baseSnapshot: BaseSnapshot): JsonObject {
  const state = Object.entries(encodeEntity(type, baseSnapshot.state)).filter(([key]) => key !== 'revisions');
  return {
    known: encodeVector(baseSnapshot.known),
    state: Object.fromEntries(state),
    untilMillis: baseSnapshot.untilMillis,
  };
}

/** Decodes a base snapshot that a region encoded. Its state is outdated if it has a field that this release cannot read. */
export function decodeBaseSnapshot(type: EntityType, json: Json): BaseSnapshot {
  const stored = storedObject(json);
  const known = decodeVector(stored.known);
  assert(known !== undefined, 'a stored version vector is an object of seqs');
  const state = decodeEntity(type, { ...storedObject(stored.state), revisions: revisionsOf(type) });
  return { state, known, untilMillis: storedNumber(stored.untilMillis) };
}

/** The events of a base snapshot that stay in the log. A conflict with a value of a multi-value field needs the event that wrote it. The history begins with the last erasures. */
export function keptEvents(type: EntityType, { state }: BaseSnapshot): readonly Dot[] {
  const erasures = [...(state.erased?.by ?? [])].map(([actor, seq]) => ({ actor, seq }));
  const values = [...state.fields].flatMap(([name, field]) => {
    const { policy } = fieldOf(type, name);
    const siblings = policy.replacesObserved ? (policy.siblings?.(field, []) ?? []) : [];
    return siblings.flatMap(({ dot }) => state.attempts.get(dotKey(dot)) ?? [dot]);
  });
  return [...erasures, ...values];
}

/**
 * Finds an applied event that a page of an entity's log is missing. The context of each event names the previous one of its actor.
 *
 * @param page of each actor, in order, the next `limit` events that `above` does not include
 * @param seen the version of the entity before the page was read
 */
export function findGap(
  page: readonly Event[],
  { above, limit }: { readonly above: VersionVector; readonly limit: number },
  seen: VersionVector,
): Dot | undefined {
  for (const [actor, last] of seen) {
    const applied = page.filter(({ dot }) => dot.actor === actor && dot.seq <= last);
    let reached = seqOf(above, actor);
    for (const { dot, context } of applied) {
      if (seqOf(context, actor) > reached) return { actor, seq: seqOf(context, actor) };
      reached = dot.seq;
    }
    if (reached < last && applied.length < limit) return { actor, seq: last };
  }
  return undefined;
}
