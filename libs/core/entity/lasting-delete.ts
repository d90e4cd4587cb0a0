import { policyOf } from '../crdt/field-key.js';
import type { EntityState } from './entity-state.js';
import type { EntityType } from './entity-type.js';

/**
 * Why an ordinary update must not bring back an absent entity; `undefined` if it may, or if the entity
 * exists. Only the deciding region asks this: a stored update that has seen the delete creates the entity
 * (PROTOCOL §11).
 */
export function findLastingDelete(
  { onDelete }: Pick<EntityType, 'onDelete'>,
  { exists, erased, deletes, deleteCount, fields }: EntityState,
): 'deleted' | 'erased' | undefined {
  if (exists || deletes.length === 0) return undefined;
  // An entity that was created again after its erasure, and then deleted, follows the rule of its type. A
  // bounded counter does not show that, because a region claims its escrow before a write is accepted.
  const wasCreatedAgain =
    deleteCount > 0 && [...fields.keys()].some((key) => policyOf(key).alwaysLosesToDeletes !== true);
  if (onDelete === 'delete-wins') return deleteCount > 0 ? 'deleted' : 'erased';
  return erased && !wasCreatedAgain ? 'erased' : undefined;
}
