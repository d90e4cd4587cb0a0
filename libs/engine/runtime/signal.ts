import type { Clock } from '../ports/clock.js';

/** Wakes one waiting loop. A notification without a waiting loop is kept for the next `wait`. */
export class Signal {
  private waiting: (() => void) | undefined;
  private cancelTimer: (() => void) | undefined;
  private isPending = false;

  notify(): void {
    if (this.waiting) {
      const resume = this.waiting;
      this.waiting = undefined;
      this.cancelTimer?.();
      resume();
    } else this.isPending = true;
  }

  get isAwaited(): boolean {
    return this.waiting !== undefined;
  }

  /** Resolves at the next notification, or after `millis` if given. Only one caller may wait at a time. */
  wait(clock?: Clock, millis?: number): Promise<void> {
    if (this.isPending) {
      this.isPending = false;
      return Promise.resolve();
    }
    return new Promise((resolve) => {
      this.cancelTimer = clock && millis !== undefined ? clock.after(millis, () => this.notify()) : undefined;
      this.waiting = resolve;
    });
  }
}

/** Wakes all callers that wait for progress of cursors. Each then checks its own condition. */
export class ProgressSignal {
  private readonly waiting = new Set<() => void>();

  constructor(private readonly clock: Clock) {}

  notify(): void {
    if (this.waiting.size === 0) return;
    const all = [...this.waiting];
    this.waiting.clear();
    for (const resume of all) resume();
  }

  /** Resolves at the next notification, or after `millis`. */
  next(millis: number): Promise<void> {
    return new Promise((resolve) => {
      const resume = (): void => {
        cancel();
        this.waiting.delete(resume);
        resolve();
      };
      const cancel = this.clock.after(Math.max(0, millis), resume);
      this.waiting.add(resume);
    });
  }

  /**
   * Checks a condition now and after each notification.
   *
   * @returns `false` if the deadline passed first
   */
  async until(isMet: () => boolean, deadlineMillis: number): Promise<boolean> {
    while (!isMet()) {
      const left = deadlineMillis - this.clock.monotonicMillis();
      if (left <= 0) return false;
      await this.next(left);
    }
    return true;
  }
}
