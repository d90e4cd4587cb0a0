import { backoffMillis, sleep, systemClock, type Clock } from '../base/clock.js';
import { NoResponse, type AtollError } from '../base/errors.js';
import { classifyFailure } from '../base/outcome.js';
import { decideRetry, isRetriedInRegion, noAttempts, type Failure } from './retry-decision.js';

/** The regions that can get the attempts of a call. */
interface RegionChoice {
  readonly regions: readonly string[];
  /** Which of the allowed regions gets the next attempt. */
  choose(allowed: readonly string[]): string;
  health(): Pick<Failure, 'down' | 'isBudgetSpent'>;
}

export interface RetryOptions {
  /**
   * An attempt that fails after this time is the last. Default 30 s: longer than a region takes to restart.
   */
  readonly timeoutMillis?: number | undefined;
  /**
   * Whether the caller handles an error that could pass. A `ProcessFailed` is still retried in its region.
   */
  readonly isFinal?: ((error: AtollError) => boolean) | undefined;
  /** A full queue does not end the call. For calls that complete or undo earlier work, such as a refund. */
  readonly waitsForRoom?: boolean | undefined;
  /** For this time, the call does not end when its regions cannot reach a leader that works. Default 0. */
  readonly leaderWaitMillis?: number | undefined;
  /** Receives the error of each attempt that is followed by another attempt. */
  readonly onRetry?: (error: AtollError) => void;
  /**
   * Chooses the region of each attempt. Without it, `send` knows its region, and each failure is followed by
   * a pause, also `no_majority` and a full queue.
   */
  readonly choice?: RegionChoice;
  readonly clock?: Clock;
  readonly pause?: (millis: number) => Promise<void>;
}

/** The first attempt of a call, which has failed. */
interface FirstFailure {
  readonly thrown: unknown;
  readonly region: string;
  /** On the monotonic clock. */
  readonly beganMillis: number;
}

const noChoice: RegionChoice = {
  regions: [''],
  choose: () => '',
  health: () => ({ down: [], isBudgetSpent: false }),
};

const timeoutMillisDefault = 30_000;

/**
 * Sends a call, and retries it as `retryAfter` does. For tools that address one region.
 *
 * @throws AtollError a rejection, or the last error at the deadline
 */
export async function retryCall<T>(
  send: () => Promise<T>,
  options: Omit<RetryOptions, 'choice'> = {},
): Promise<T> {
  const beganMillis = (options.clock ?? systemClock).monotonicMillis();
  try {
    return await send();
  } catch (thrown) {
    return retryAfter({ thrown, region: '', beganMillis }, send, options);
  }
}

/**
 * Retries a call until it succeeds or `decideRetry` ends it. Sessions use it through `Failover`.
 *
 * @param send must have the same effect however often and wherever it is sent
 * @throws AtollError a rejection, or the last error at the deadline
 */
export async function retryAfter<T>(
  { thrown, region, beganMillis }: FirstFailure,
  send: (region: string) => Promise<T>,
  {
    timeoutMillis = timeoutMillisDefault,
    isFinal,
    waitsForRoom = false,
    leaderWaitMillis = 0,
    onRetry,
    choice = noChoice,
    clock = systemClock,
    pause = (millis) => sleep(clock, millis),
  }: RetryOptions,
): Promise<T> {
  const { regions } = choice;
  let attempts = noAttempts;
  const tried = new Set<string>();
  for (let tries = 1; ; tries += 1) {
    const { error } = classifyFailure(thrown);
    const elapsedMillis = clock.monotonicMillis() - beganMillis;
    const failure = {
      error,
      region,
      regions,
      isPastDeadline: elapsedMillis > timeoutMillis,
      waitsForMajority: choice === noChoice,
      waitsForLeader: elapsedMillis < leaderWaitMillis,
      waitsForRoom: waitsForRoom || choice === noChoice,
      ...choice.health(),
    };
    if (!isRetriedInRegion(attempts, failure) && isFinal?.(error) === true) throw error;
    const decision = decideRetry(attempts, failure);
    tried.add(region);
    if (decision.kind === 'fail') {
      if (decision.error instanceof NoResponse && tried.size > 1)
        decision.error.message += ` (tried ${[...tried].join(', ')})`;
      throw decision.error;
    }
    onRetry?.(error);
    if (decision.kind === 'pause') await pause(backoffMillis(tries, undefined, clock.fraction()));
    ({ attempts } = decision);
    region = choice.choose(decision.regions);
    try {
      return await send(region);
    } catch (next) {
      thrown = next;
    }
  }
}
