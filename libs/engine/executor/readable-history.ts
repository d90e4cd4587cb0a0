import type { Checkpoint } from '@atoll/core/entity/checkpoint.js';
import type { EntityState } from '@atoll/core/entity/entity-state.js';
import { isErased } from '@atoll/core/entity/erasure.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';

/** A field of an applied event is unknown after a custom policy, which this release does not have, has replaced its policy. */
export function hasUnreadable(
  type: EntityType | undefined,
  applied: readonly Event[],
  { erased }: EntityState,
): boolean {
  return applied.some(
    (event) =>
      event.isUnreadable === true ||
      (!isErased(event, erased?.by) && event.changes.some(({ field }) => !type?.fields.has(field))),
  );
}

/**
 * Prevents the rebuild of an entity from applied events that this release cannot read: their effect would be lost.
 *
 * @throws OperatingError entity_quarantined
 */
export function checkReadable(
  type: EntityType,
  entity: EntityRef,
  applied: readonly Event[],
  present: EntityState,
): void {
  if (hasUnreadable(type, applied, present)) throw unreadable(entity);
}

/** The same for the events in a base snapshot. @throws OperatingError entity_quarantined */
export function checkReadableBaseSnapshot(entity: EntityRef, baseSnapshot: Checkpoint): void {
  if (baseSnapshot.state.isOutdated) throw unreadable(entity);
}

function unreadable({ type, id }: EntityRef): OperatingError {
  const detail = `${type}/${id} has changes that only a later release can read; deploy that release again`;
  return new OperatingError('entity_quarantined', detail);
}
