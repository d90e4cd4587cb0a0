import { sameDot, type Dot } from '../clocks/dot.js';
import { emptyVector, includes } from '../clocks/version-vector.js';
import { openConflicts, registerWritesAt, sidesOf } from '../conflicts/conflicts.js';
import { attemptsOf, canonicalDotOf } from '../crdt/attempts.js';
import { policyOf } from '../crdt/field-key.js';
import { storedNumber, storedObject } from '../crdt/state-codec.js';
import type { Json, JsonObject } from '../encoding/json.js';
import { decodeEntity, emptyEntity, encodeEntity, type EntityState } from '../entity/entity-state.js';
import type { TypeOptions } from '../events/event.js';

/*
 * Compaction deletes the old events of an entity, and stores the state after them in their place. A replay
 * begins with that state. But conflicts refer to events by their ids (dots), and users can still ask for the
 * values that lost. So a few old events must stay.
 */

/** The state after the events that were compacted. The log of its entity begins with it (PROTOCOL §16). */
export interface BaseSnapshot {
  readonly state: EntityState;
  /**
   * No event of the state has a later timestamp, in milliseconds since 1970. No earlier state can be
   * computed.
   */
  readonly untilMillis: number;
}

/** The base snapshot of an entity that has all its events. */
export const emptyBaseSnapshot: BaseSnapshot = { state: emptyEntity, untilMillis: 0 };

export function encodeBaseSnapshot({ state, untilMillis }: BaseSnapshot): JsonObject {
  return { state: encodeEntity(state), untilMillis };
}

/** Decodes a base snapshot that a region encoded. Malformed data throws an `InvariantViolation`. */
export function decodeBaseSnapshot(json: Json): BaseSnapshot {
  const { state, untilMillis } = storedObject(json);
  return { state: decodeEntity(storedObject(state)), untilMillis: storedNumber(untilMillis) };
}

/**
 * The events of a base snapshot that stay in the log, each with all its attempts (PROTOCOL §16):
 * - the sides of open and past conflicts, because only the events have the values that lost,
 * - the values of multi-value fields, which a write that has not read them turns into sides,
 * - the last erasures, with which the history begins. No other erased event stays.
 *
 * If several edits in a row lose against a delete, only the last is a side. So only that edit can be restored
 * after `historyDays`.
 *
 * @param met the dots that the events above the base snapshot name in `met`
 */
export function keptEvents(
  type: TypeOptions,
  { state }: BaseSnapshot,
  present: EntityState,
  met: Iterable<Dot>,
): readonly Dot[] {
  const erasures = [...(state.erased?.by ?? [])].map(([actor, seq]) => ({ actor, seq }));
  const open = openConflicts(type, present).flatMap(sidesOf);
  const values = [...state.fields].flatMap(([fieldKey, field]) => {
    const policy = policyOf(fieldKey);
    const siblings = policy.replacesObserved ? (policy.siblings?.(field) ?? []) : [];
    return siblings.map(({ dot }) => dot);
  });
  const erased = present.erased?.events ?? emptyVector;
  const sides = [...open, ...met, ...values].flatMap((dot) => attemptsOf(dot, present.attempts));
  return [...erasures, ...sides.filter((dot) => includes(state.seen, dot) && !includes(erased, dot))];
}

/**
 * The sides of open conflicts whose events must be in the log. Compaction keeps all sides. But an unread
 * value of a register becomes a side only through a later write, and its event may be compacted by then.
 */
export function requiredSides(type: TypeOptions, present: EntityState): readonly Dot[] {
  return openConflicts(type, present).flatMap((conflict) => {
    const unread = registerWritesAt(present, conflict)
      .filter(({ isUnread }) => isUnread)
      .map(({ dot }) => canonicalDotOf(dot, present.attempts));
    return sidesOf(conflict).filter((side) => !unread.some((dot) => sameDot(dot, side)));
  });
}
