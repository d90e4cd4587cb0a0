import type { EntityType } from '../entity/entity-type.js';
import { everyField } from './footprints.js';

/**
 * The fields whose conflicts no rule can decide: those that keep concurrent values, and `*` if an edit brings a deleted entity
 * back, because the result does not have what the delete removed.
 */
export function fieldsLeftToUsers({ fields, onDelete }: EntityType): readonly string[] {
  const keeping = [...fields]
    .filter(([, { policy, isRemoved }]) => policy.replacesObserved && !isRemoved)
    .map(([name]) => name);
  return onDelete === 'update-wins' ? [everyField, ...keeping] : keeping;
}
