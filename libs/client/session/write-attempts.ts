import { codeSays } from '@atoll/core/error-codes.js';
import { AtollError } from '../base/errors.js';
import { classifyFailure, cutOffLeaderOf } from '../base/outcome.js';

/** The failed attempts of one command. */
export class WriteAttempts {
  private readonly mayHaveStored = new Set<string>();
  /** The first error that is not retryable, or else the last error. */
  ownError: AtollError | undefined;
  /** The error of the last attempt that may have stored the command. */
  private uncertainError: AtollError | undefined;

  /** Includes `no_majority`: a leader can still commit that write. */
  private mayHaveExecuted = false;

  constructor(private readonly canBeRetried: boolean) {}

  failed(region: string, thrown: unknown): void {
    const { error, retryable, mayHaveExecuted } = classifyFailure(thrown);
    this.mayHaveExecuted ||= mayHaveExecuted;
    if (mayHaveExecuted && error.code !== 'no_majority') {
      this.mayHaveStored.add(region);
      this.uncertainError = error;
    } else if (!retryable && !codeSays(error.code, 'precedesLookup')) this.mayHaveStored.delete(region);
    if (this.ownError?.retryable !== false) this.ownError = error;
  }

  /**
   * The error for the caller: `unavailable` if a region rejected the command, but another region may have
   * stored it.
   */
  errorFor(error: AtollError): AtollError {
    const advice = this.canBeRetried
      ? 'Retry it with the same idempotency key to find out.'
      : 'It had no idempotency key, so read the entity to find out.';
    if (error.code === 'client_closed' && this.mayHaveExecuted) {
      const detail = `the client was closed, and the write may be stored. ${advice}`;
      return new AtollError('unavailable', detail, { retryable: true });
    }
    // `overloaded` would say that nothing was stored.
    if (error.code === 'overloaded' && this.mayHaveStored.size > 0) return this.uncertainError ?? error;
    const isRejection =
      !error.retryable || error.code === 'no_majority' || cutOffLeaderOf(error) !== undefined;
    if (!isRejection || this.mayHaveStored.size === 0) return error;
    const { message, requestId, region } = error;
    const others = [...this.mayHaveStored].join(' or ');
    const detail = `it is unknown whether ${others} executed the request. ${advice} The last error came from ${region}: ${message}`;
    return new AtollError('unavailable', detail, { retryable: true, requestId, region, cause: error });
  }
}
