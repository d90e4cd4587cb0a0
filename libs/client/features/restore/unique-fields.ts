/**
 * A restore and an undo write with `restoring`, for which a region requires no claims. Another entity may
 * have taken an earlier value meanwhile, so neither of them writes a unique field.
 */
import type { EntityTypeDescription } from '@atoll/api/types.js';

/** The reason why a field is left. */
export const isUnique = 'it is unique, so only session.unique can write it';

/** The reason why a deleted entity cannot come back without its unique fields, if there is one. */
export function findUniqueObstacle({ fields }: EntityTypeDescription): string | undefined {
  const [name] = Object.entries(fields).find(([, { claims, required }]) => claims && required) ?? [];
  return name && `field "${name}" is required and unique; create the entity again with session.unique`;
}
