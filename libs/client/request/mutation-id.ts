import { v7 } from 'uuid';
import { systemClock } from '../base/clock.js';

/** Asking the system for 16 bytes takes as long as asking it for 4,096. */
const pool = new Uint8Array(4_096);
let used = pool.length;

function nextRandom(): Uint8Array {
  if (used === pool.length) {
    crypto.getRandomValues(pool);
    used = 0;
  }
  return pool.subarray(used, (used += 16));
}

/**
 * Creates an idempotency key of the form `<region>.<uuid version 7>`. Send it with every attempt of one
 * request, in any region. Unlike with other keys, a retry that comes too late fails with `mutation_expired`,
 * instead of writing again.
 */
export function newMutationId(region: string): string {
  // Without `msecs`, `v7` remembers its highest time. One wrong date would then be in all later ids of the
  // process.
  return `${region}.${v7({ msecs: systemClock.wallMillis(), random: nextRandom() })}`;
}
