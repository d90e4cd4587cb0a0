import type { Clock } from '@atoll/engine/ports/clock.js';
import type { ManualClock } from '../harness/manual-clock.js';

/**
 * Clock and lifetime of one simulated process. All its timers and I/O pass through here, so that it can die
 * or pause between any two steps.
 */
export class ProcessLife implements Clock {
  private alive = true;
  private paused = false;
  private held: (() => void)[] = [];
  private setAheadMillis = 0;

  constructor(
    private readonly clock: ManualClock,
    private readonly skewMillis: number,
    /** Reading of its monotonic clock at the start of the simulation; different for each process. */
    private readonly originMillis: number,
    /** Speed of its clocks relative to simulated time. */
    private readonly rate = 1,
  ) {}

  wallMillis(): number {
    return this.clock.wallMillis() + this.skewMillis + this.setAheadMillis;
  }

  /** Sets the wall clock `aheadMillis` ahead of simulated time; negative values set it back. */
  setWall(aheadMillis: number): void {
    this.setAheadMillis = aheadMillis;
  }

  monotonicMillis(): number {
    return this.clock.monotonicMillis() * this.rate + this.originMillis;
  }

  after(millis: number, action: () => void): () => void {
    let cancelled = false;
    const cancel = this.clock.after(millis / this.rate, () => {
      this.runWhenActive(() => {
        if (!cancelled) action();
      });
    });
    return () => {
      cancelled = true;
      cancel();
    };
  }

  /** Runs the step now, after the pause if the process is paused, or never if it is dead. */
  runWhenActive(step: () => void): void {
    if (!this.alive) return;
    if (this.paused) this.held.push(step);
    else step();
  }

  /** The same promise, settled only while the process is active. */
  whenActive<T>(promise: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      promise.then(
        (value) => this.runWhenActive(() => resolve(value)),
        (error: unknown) =>
          this.runWhenActive(() => reject(error instanceof Error ? error : new Error(String(error)))),
      );
    });
  }

  get isAlive(): boolean {
    return this.alive;
  }

  get isPaused(): boolean {
    return this.paused;
  }

  die(): void {
    this.alive = false;
    this.held = [];
  }

  pause(): void {
    this.paused = true;
  }

  resume(): void {
    this.paused = false;
    for (const step of this.held.splice(0)) this.clock.after(0, () => this.runWhenActive(step));
  }
}
