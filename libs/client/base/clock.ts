/** Time, and the jitter of pauses. The simulation has its own. */
export interface Clock {
  /** Milliseconds since 1970. */
  wallMillis(): number;
  /** The time for measuring durations. It never goes back. */
  monotonicMillis(): number;
  /** The total time in which the event loop of this process has had nothing to do. */
  idleMillis(): number;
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
  // The fake timers of a test have no `nodeTiming`.
  idleMillis: () => (performance as { nodeTiming?: { idleTime: number } }).nodeTiming?.idleTime ?? 0,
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

export function sleep(clock: Clock, millis: number): Promise<void> {
  return new Promise((resolve) => void clock.after(millis, resolve));
}

/** A response needs at most this many turns of the event loop: for a lookup, TCP, TLS, and the request. */
const slicesOfLimit = 10;

/**
 * As `clock.after`, for a limit on the time that another party may take. While this process computes or is
 * frozen, it neither sends requests nor reads responses, and afterwards its timers run first. So the limit
 * passes in slices, and a stall of any length uses up only one.
 */
export function startTimeLimit(
  clock: Clock,
  millis: number,
  onLate: () => void,
  isBackground?: boolean,
): () => void {
  let cancel: () => void;
  const wait = (leftMillis: number, slices: number): void => {
    const sliceMillis = Math.ceil(leftMillis / slices);
    const next = sliceMillis < leftMillis ? () => wait(leftMillis - sliceMillis, slices - 1) : onLate;
    cancel = clock.after(sliceMillis, next, isBackground);
  };
  wait(millis, slicesOfLimit);
  return () => cancel();
}

const pauseMillisFirst = 20;
const pauseMillisMax = 1_000;

/** Exponential backoff. Half of the pause is random, so that clients do not retry in step. */
export function backoffMillis(
  tries: number,
  millisMax = pauseMillisMax,
  fraction = systemClock.fraction(),
): number {
  const whole = Math.min(millisMax, pauseMillisFirst * 2 ** (tries - 1));
  return whole / 2 + (fraction * whole) / 2;
}
