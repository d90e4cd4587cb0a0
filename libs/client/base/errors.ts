import type { IncompleteWrite, Problem } from '@atoll/api/types.js';
import { codeSays, type ErrorCode, type errorRows } from '@atoll/core/error-codes.js';

/** Codes of a region, which docs/reference/errors.md explains, and of the client itself. */
export type ClientErrorCode =
  | ErrorCode
  /** `close` was called. A write that may be stored fails with `unavailable` instead. */
  | 'client_closed'
  /** An earlier attempt of the same request failed, and its units were given back. The message says how. */
  | 'earlier_attempt_failed'
  /** A region has not received in time what others have stored. */
  | 'not_converged'
  /** Another entity has a unique value: see `ValueTaken`. */
  | 'value_taken'
  /** The schema does not declare the fields of `session.unique`, or their claims have another secret. */
  | 'unique_misconfigured'
  /** An earlier attempt of the same request made the transaction, and an erasure has removed its result. */
  | 'result_erased';

/** The details that an `AtollError` has besides its code and message. */
export interface AtollErrorOptions extends ErrorOptions {
  /** True if the same request can succeed later. Retry a write with the same idempotency key. */
  readonly retryable: boolean;
  /** Names the request in the logs of the region. */
  readonly requestId?: string | undefined;
  /** The region that responded. */
  readonly region?: string | undefined;
}

/**
 * Every error of this package. `code` says what happened.
 *
 * @example
 * ```ts
 * import { AtollError } from '@atoll/client';
 *
 * try {
 *   await session.stock.update('tea', { units: { spend: 2 } });
 * } catch (error) {
 *   if (!(error instanceof AtollError) || error.code !== 'insufficient_escrow') throw error;
 *   console.log('Not enough tea is available.');
 * }
 * ```
 */
export class AtollError extends Error {
  /**
   * Identifies a class in all copies of this package. A process can load several, such as the ES module and
   * the CommonJS bundle. It starts with the value of the parent class.
   */
  protected static readonly brand: string = 'atoll/';

  static override [Symbol.hasInstance](value: unknown): boolean {
    // A subclass of the application has no brand of its own.
    if (!Object.hasOwn(this, 'brand')) return super[Symbol.hasInstance](value);
    return (
      value instanceof Error && String((value.constructor as typeof AtollError).brand).startsWith(this.brand)
    );
  }

  override readonly name = 'AtollError';
  readonly code: ClientErrorCode;
  readonly retryable: boolean;
  readonly requestId?: string | undefined;
  readonly region?: string | undefined;

  constructor(
    code: ClientErrorCode,
    message: string,
    { retryable, requestId, region, ...options }: AtollErrorOptions,
  ) {
    super(message, options);
    this.code = code satisfies keyof typeof errorRows;
    this.retryable = retryable;
    this.requestId = requestId;
    this.region = region;
  }
}

/** Creates the error for a call that the client rejects without asking a region. */
export function invalidRequest(message: string): AtollError {
  return new AtollError('invalid_request', message, { retryable: false });
}

export function clientClosed(): AtollError {
  const message =
    'the client was closed, and this call has stored nothing; call close() after the last call and feed have ended';
  return new AtollError('client_closed', message, { retryable: false });
}

/**
 * The region responded with an error. If it is `retryable`, a write may be stored, and after
 * `acks_incomplete` it is: retry with the same idempotency key, and never with a new one. Otherwise this
 * attempt stored nothing.
 */
export class RequestRejected extends AtollError {
  protected static override readonly brand: string = 'atoll/RequestRejected/';

  constructor(readonly problem: Problem) {
    const { code, detail, retryable, requestId, region } = problem;
    super(code as ErrorCode, `${code}: ${detail}`, { retryable, requestId, region });
  }
}

/** No response arrived. If `wasSent` is true, a write may have been executed. */
export class NoResponse extends AtollError {
  protected static override readonly brand: string = 'atoll/NoResponse/';

  /** The HTTP status with which a load balancer or a proxy has responded in place of the region. */
  readonly proxyStatus: number | undefined;

  constructor(
    message: string,
    /** False if the request certainly did not reach the region. */
    readonly wasSent: boolean,
    { proxyStatus, ...options }: ErrorOptions & { readonly proxyStatus?: number } = {},
  ) {
    super('unavailable', message, { ...options, retryable: true });
    this.proxyStatus = proxyStatus;
  }
}

/**
 * A call to another service, or the work of `take` or `withReservation`, failed with an error that is no
 * declared rejection. So this or another attempt may have taken effect. The code is `unavailable`, and it is
 * `retryable`. `cause` has the original error, which the message leaves out.
 */
export class OutcomeUnknown extends AtollError {
  protected static override readonly brand: string = 'atoll/OutcomeUnknown/';

  /** The message for the caller of your service: it has no advice for developers. */
  readonly detail: string;

  constructor(purpose: string, cause?: unknown, advice?: string) {
    const detail = `it is unknown whether the call for "${purpose}" took effect; retry with the same idempotency key`;
    super('unavailable', advice ? `${detail}. ${advice}` : detail, { retryable: true, cause });
    this.detail = detail;
  }
}

/**
 * True for a retryable `AtollError` and for `client_closed` and `result_erased`, also inside other errors: as
 * the `cause` of an `HttpException` of Nest, or in an `AggregateError` or a `SuppressedError`.
 */
export function mayHaveTakenEffect(thrown: unknown): boolean {
  // The loop also visits the values that it adds, each once.
  const found = new Set([thrown]);
  for (const value of found) {
    if (value instanceof AtollError && (value.retryable || codeSays(value.code, 'mayFollowEffect')))
      return true;
    const { cause, errors, error, suppressed } = (value ?? {}) as Record<string, unknown>;
    for (const inner of [cause, errors, error, suppressed].flat()) found.add(inner);
  }
  return false;
}

/** Returns the details of the stored write if the error is `acks_incomplete`, and otherwise `undefined`. */
export function incompleteWrite(error: unknown): IncompleteWrite | undefined {
  if (!(error instanceof RequestRejected) || error.code !== 'acks_incomplete') return undefined;
  return error.problem as Problem & IncompleteWrite;
}

/**
 * Whether a load balancer has responded that it has no process for the request, or has lost the connection to
 * it.
 */
export function isBadGateway({ proxyStatus }: NoResponse): boolean {
  return proxyStatus === 502 || proxyStatus === 503;
}

/** A wrong argument for a message. Without quotes, the string "20" would look like a valid number. */
export function describeArgument(given: unknown): string {
  return typeof given === 'string'
    ? `the string ${JSON.stringify(given)}`
    : `${String(given)}${typeof given === 'bigint' ? 'n' : ''}`;
}
