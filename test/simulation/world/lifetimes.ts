import type { EntityType } from '@atoll/core/entity/entity-type.js';

/** How an eventual type ends in a run with `expiry`. The duration is three times its history. */
export function lifetimeOf(type: string): Pick<EntityType, 'expires' | 'lifetimeHours' | 'purge'> {
  if (type === 'cart' || type === 'viewing') return { lifetimeHours: 21 * 24 };
  return type === 'slot' ? { purge: true } : { expires: true };
}
