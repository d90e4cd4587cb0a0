import { errorCatalogue } from '@atoll/api/error-catalogue.js';
import { RequestRejected, type AtollError } from '@atoll/client';
import { misdirectedStatus } from '@atoll/client/internal';

const statuses = {
  invalid_request: 400,
  unauthenticated: 401,
  misdirected: misdirectedStatus,
  overloaded: 429,
  unavailable: 503,
} as const;

/** Ends a whole request of a browser. Only after `unavailable` may some of its changes be stored. */
export class LiveError extends Error {
  override readonly name = 'LiveError';
  readonly status: number;

  /** @param message is sent to the browser, and `cause` is not */
  constructor(
    readonly code: keyof typeof statuses,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
    this.status = statuses[code];
  }
}

/**
 * The details of these errors concern only the input and its entity. Others can name regions, or other types.
 */
const codesWithPublicDetail: ReadonlySet<string> = new Set([
  'invalid_request',
  'invalid_value',
  'observed_required',
  'out_of_range',
  'precondition_failed',
  'too_large',
]);

/** The text that a user may see of an error of the client. */
export function reasonOf(error: AtollError): string {
  if (codesWithPublicDetail.has(error.code))
    return error instanceof RequestRejected ? error.problem.detail : error.message;
  return `${errorCatalogue[error.code as keyof typeof errorCatalogue]?.title ?? 'The request is rejected'}.`;
}

/**
 * These errors end without a change of the input: when an operator has corrected a token or a release, or
 * with a new session.
 */
const codesOfDeployment: ReadonlySet<string> = new Set([
  'entity_damaged',
  'entity_quarantined',
  'internal',
  'invalid_session',
  'permission_denied',
  'route_not_found',
  'session_lost_writes',
  'unauthenticated',
]);

/** Whether the same input fails again, so that the browser has to give it up. */
export function isAboutInput({ code, retryable }: AtollError): boolean {
  return !retryable && !codesOfDeployment.has(code);
}
