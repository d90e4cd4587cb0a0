/** Time, and the jitter of pauses. The simulation has its own. */
export interface Clock {
  /** Milliseconds since 1970. */
  wallMillis(): number;
  /** The time for measuring durations. It never goes back. */
  monotonicMillis(): number;
  /**
   * Runs `action` once, unless the returned function is called first.
   *
   * @param isBackground the timer does not keep the process running
   */
  after(millis: number, action: () => void, isBackground?: boolean): () => void;
  /** Runs `action` after this turn of the event loop, in which the sockets are read. */
  afterTurn(action: () => void): void;
  /** Uniform in [0, 1). */
  fraction(): number;
}

/** The real time, timers and randomness of the process. */
export const systemClock: Clock = {
  wallMillis: () => Date.now(),
  monotonicMillis: () => performance.now(),
  after(millis, action, isBackground = false) {
    const timer = setTimeout(action, millis);
    if (isBackground) timer.unref();
    return () => clearTimeout(timer);
  },
  afterTurn: (action) => void setImmediate(action),
  fraction: () => Math.random(),
};

/**
 * Returns a function for the milliseconds since now. The monotonic clock can stand still while a machine is
 * suspended, and the wall clock can be set back. So the longer of their times counts.
 */
export function startStopwatch(clock: Clock): () => number {
  const monotonicMillis = clock.monotonicMillis();
  const wallMillis = clock.wallMillis();
  return () => Math.max(clock.monotonicMillis() - monotonicMillis, clock.wallMillis() - wallMillis);
}

export function sleep(clock: Clock, millis: number, isBackground?: boolean): Promise<void> {
  return new Promise((resolve) => void clock.after(millis, resolve, isBackground));
}
