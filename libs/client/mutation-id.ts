import { v7 } from 'uuid';
import { systemClock } from './clock.js';

/**
 * Creates an idempotency key of the form `<region>.<uuid version 7>`. Send it with every attempt of one
 * request, in any region. Unlike with other keys, a retry that comes too late fails with `mutation_expired`,
 * instead of writing again.
 */
export function newMutationId(region: string): string {
  // Without `msecs`, `v7` remembers its highest time. One wrong date would then be in all later ids of the
  // process.
  return `${region}.${v7({ msecs: systemClock.wallMillis() })}`;
}
