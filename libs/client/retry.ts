import { setTimeout as sleep } from 'node:timers/promises';
import { NoResponse, RequestRejected, type AtollError } from './errors.js';
import type { WriteResult } from '@atoll/api/types.js';

/** Result of `retryWrite`. */
export type RetryOutcome =
  | { readonly kind: 'ok'; readonly write: WriteResult; readonly tries: number }
  /** Rejected, and certainly not executed. */
  | { readonly kind: 'fail'; readonly error: Error; readonly tries: number }
  /** No attempt succeeded, but one of them may have been executed. */
  | { readonly kind: 'unknown'; readonly error: Error; readonly tries: number };

export interface RetryOptions {
  /** No new attempt starts after this time. */
  readonly timeoutMillis: number;
  /** Failed attempts in one region before the next region is used. Default 3. */
  readonly triesPerRegion?: number;
  readonly signal?: AbortSignal;
}

/** Retryable codes that guarantee that the command was not executed. */
const notExecuted: ReadonlySet<string> = new Set(['not_caught_up', 'not_yet_stable', 'overloaded']);

const triesPerRegionDefault = 3;
const pauseMillisFirst = 20;
const pauseMillisMax = 1_000;

/**
 * Sends a command until its outcome is known, first to the first region, then to the others in turn. For checkers, which choose
 * the regions and record each attempt. A session retries its writes by itself.
 *
 * @param send must use the same mutation id in every attempt, so that the command is executed at most once
 */
export async function retryWrite<Region>(
  regions: readonly Region[],
  send: (region: Region) => Promise<WriteResult>,
  { timeoutMillis, triesPerRegion = triesPerRegionDefault, signal }: RetryOptions,
): Promise<RetryOutcome> {
  const deadline = performance.now() + timeoutMillis;
  let mayHaveExecuted = false;
  for (let tries = 1; ; tries += 1) {
    const region = regions[Math.floor((tries - 1) / triesPerRegion) % regions.length];
    if (region === undefined) throw new Error('retryWrite needs at least one region');
    try {
      return { kind: 'ok', write: await send(region), tries };
    } catch (error) {
      const failure = classifyFailure(error);
      mayHaveExecuted ||= failure.mayHaveExecuted;
      if (!failure.retryable)
        return { kind: mayHaveExecuted ? 'unknown' : 'fail', error: failure.error, tries };
      const pause = backoffMillis(tries);
      if (signal?.aborted === true || performance.now() + pause > deadline) {
        return { kind: mayHaveExecuted ? 'unknown' : 'fail', error: failure.error, tries };
      }
      await sleep(pause);
    }
  }
}

/** Whether a failed attempt can be retried, and whether it may have been executed. Rethrows other errors. */
export function classifyFailure(error: unknown): {
  readonly error: AtollError;
  readonly retryable: boolean;
  readonly mayHaveExecuted: boolean;
} {
  if (error instanceof NoResponse) return { error, retryable: true, mayHaveExecuted: error.wasSent };
  if (error instanceof RequestRejected) {
    return {
      error,
      retryable: error.retryable,
      mayHaveExecuted: error.code === 'internal' || (error.retryable && !notExecuted.has(error.code)),
    };
  }
  throw error;
}

/** Exponential backoff. Half of the pause is random, so that clients do not retry in step. */
export function backoffMillis(tries: number, millisMax = pauseMillisMax, fraction = Math.random()): number {
  const whole = Math.min(millisMax, pauseMillisFirst * 2 ** (tries - 1));
  return whole / 2 + (fraction * whole) / 2;
}

/** Longer than a region takes to restart. */
const readTimeoutMillisDefault = 30_000;

/**
 * Retries a call while it fails with a transient error. Only for calls that may be executed more than once.
 *
 * @throws RequestRejected, NoResponse if the error is permanent, or after the timeout
 */
export async function retryRead<T>(
  call: () => Promise<T>,
  timeoutMillis = readTimeoutMillisDefault,
): Promise<T> {
  const deadline = performance.now() + timeoutMillis;
  for (let tries = 1; ; tries += 1) {
    try {
      return await call();
    } catch (error) {
      const failure = classifyFailure(error);
      if (!failure.retryable || performance.now() > deadline) throw failure.error;
      await sleep(backoffMillis(tries));
    }
  }
}
