/** What the error of an attempt says about its write and its region. */
import type { Problem } from '@atoll/api/types.js';
import { codeSays } from '@atoll/core/error-codes.js';
import { NoResponse, RequestRejected, type AtollError } from './errors.js';

/** Whether a failed attempt can be retried, and whether it may have been executed. Rethrows other errors. */
export function classifyFailure(error: unknown): {
  readonly error: AtollError;
  readonly retryable: boolean;
  readonly mayHaveExecuted: boolean;
} {
  if (error instanceof NoResponse) return { error, retryable: true, mayHaveExecuted: error.wasSent };
  if (error instanceof RequestRejected) {
    const isNotExecuted = codeSays(error.code, 'wasNotExecuted') || cutOffLeaderOf(error) !== undefined;
    return {
      error,
      retryable: error.retryable,
      mayHaveExecuted: error.code === 'internal' || (error.retryable && !isNotExecuted),
    };
  }
  throw error;
}

/** Whether the region does not serve at all for the moment. `NoResponse` has the code `unavailable` too. */
export function showsRegionDown({ code }: AtollError): boolean {
  return code === 'unavailable' || code === 'database_replaced';
}

/** The leader that the region cannot reach, although it works. The region has then not executed the call. */
export function cutOffLeaderOf(error: unknown): string | undefined {
  if (!(error instanceof RequestRejected) || error.code !== 'not_leader') return undefined;
  return (error.problem as Problem & { readonly leader?: string }).leader;
}

/** Whether the queue of this client has rejected the call. That does not show that the region is alive. */
export function isOfOwnQueue(error: AtollError): boolean {
  return error instanceof RequestRejected && error.problem.limit === 'queue';
}
