import type { Environment } from './environment.js';

const backoffMillisMin = 200;
const backoffMillisMax = 30_000;

/** A timer of the environment. Starting it again replaces the time that was left. */
export class Timer {
  private cancel: (() => void) | undefined;

  constructor(
    private readonly environment: Environment,
    private readonly onEnd: () => void,
  ) {}

  get isRunning(): boolean {
    return this.cancel !== undefined;
  }

  start(millis: number): void {
    this.stop();
    this.cancel = this.environment.after(millis, () => {
      this.cancel = undefined;
      this.onEnd();
    });
  }

  stop(): void {
    this.cancel?.();
    this.cancel = undefined;
  }
}

/**
 * Exponential backoff: 200 to 400 ms after the first attempt, and at most 30 s.
 *
 * @param jitter random, from 0 to 1
 */
export function backoffMillis(attempts: number, jitter: number): number {
  return Math.min(backoffMillisMax, backoffMillisMin * 2 ** attempts) * (0.5 + jitter / 2);
}
