import { setTimeout as sleep } from 'node:timers/promises';

/** Limits a rate: each call waits for its turn. */
export interface Pace {
  take(count: number): Promise<void>;
}

/** @param perSecond units per second. Unused capacity is kept for at most 100 ms. */
export function paceOf(perSecond: number): Pace {
  const burstMillis = 100;
  let freeAt = performance.now();
  return {
    async take(count) {
      const now = performance.now();
      freeAt = Math.max(freeAt, now - burstMillis);
      const wait = freeAt - now;
      freeAt += (count * 1000) / perSecond;
      if (wait > 0) await sleep(wait);
    },
  };
}
