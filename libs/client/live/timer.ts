import type { Environment } from './environment.js';

const backoffMillisMin = 200;
const backoffMillisMax = 30_000;

/** A timer of the environment. Starting it again replaces the time that was left. */
export interface Timer {
  readonly isRunning: boolean;
  start(millis: number): void;
  stop(): void;
}

export function createTimer(environment: Environment, onEnd: () => void): Timer {
  let cancel: (() => void) | undefined;

  function start(millis: number): void {
    stop();
    cancel = environment.after(millis, () => {
      cancel = undefined;
      onEnd();
    });
  }

  function stop(): void {
    cancel?.();
    cancel = undefined;
  }

  return {
    start,
    stop,
    get isRunning(): boolean {
      return cancel !== undefined;
    },
  };
}

/**
 * Exponential backoff: 200 to 400 ms after the first attempt, and at most 30 s.
 *
 * @param jitter random, from 0 to 1
 */
export function backoffMillis(attempts: number, jitter: number): number {
  return Math.min(backoffMillisMax, backoffMillisMin * 2 ** attempts) * (0.5 + jitter / 2);
}
