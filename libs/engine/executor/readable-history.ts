import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef, Event } from '@atoll/core/events/event.js';

/** A field of an applied event is unknown after a custom policy that this release lacks has replaced its policy. */
export function hasUnreadable(type: EntityType | undefined, applied: readonly Event[]): boolean {
  return applied.some(
    ({ isUnreadable, changes }) =>
      isUnreadable === true || changes.some(({ field }) => !type?.fields.has(field)),
  );
}

/**
 * Refuses to rebuild an entity from applied events that this release cannot read: their effect would be lost.
 *
 * @throws OperatingError entity_quarantined
 */
export function checkReadable(type: EntityType, { id }: EntityRef, applied: readonly Event[]): void {
  if (!hasUnreadable(type, applied)) return;
  const detail = `${type.name}/${id} has changes that only a later release can read; deploy that release again`;
  throw new OperatingError('entity_quarantined', detail);
}
