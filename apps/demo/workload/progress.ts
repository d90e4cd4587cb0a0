import { setTimeout as sleep } from 'node:timers/promises';

/** Progress of a task. */
export interface Progress {
  readonly total: number;
  done(): number;
  add(count: number): void;
  /** Resolves when this share (0 to 1) is done. */
  reached(share: number): Promise<void>;
}

export function trackProgress(total: number): Progress {
  let done = 0;
  let waiting: { readonly count: number; readonly resolve: () => void }[] = [];
  return {
    total,
    done: () => done,
    add(count) {
      done += count;
      const ready = waiting.filter((one) => one.count <= done);
      waiting = waiting.filter((one) => one.count > done);
      for (const { resolve } of ready) resolve();
    },
    reached(share) {
      const count = Math.ceil(total * share);
      if (done >= count) return Promise.resolve();
      const { promise, resolve } = Promise.withResolvers<void>();
      waiting.push({ count, resolve });
      return promise;
    },
  };
}

/** Limits a rate: each call waits for its turn. */
export interface Pace {
  take(count: number): Promise<void>;
}

/** @param perSecond units per second, read at each call. Unused capacity is kept for at most 100 ms. */
export function paceOf(perSecond: number | (() => number)): Pace {
  const burstMillis = 100;
  let freeAt = performance.now();
  return {
    async take(count) {
      const now = performance.now();
      freeAt = Math.max(freeAt, now - burstMillis);
      const wait = freeAt - now;
      freeAt += (count * 1000) / (typeof perSecond === 'number' ? perSecond : perSecond());
      if (wait > 0) await sleep(wait);
    },
  };
}
