import type { Json } from './encoding/json.js';
import { codeSays, type ErrorCode } from './error-codes.js';

export type { ErrorCode };

export interface FieldError {
  /** JSON pointer into the request body, for example `/operations/3/value/name`. */
  readonly path: string;
  readonly code: ErrorCode;
  readonly detail: string;
}

/**
 * An operating error: it can occur in production, and clients handle it by its code. Broken invariants throw
 * `InvariantViolation` instead.
 */
export class OperatingError extends Error {
  override readonly name = 'OperatingError';
  readonly code: ErrorCode;
  readonly retryable: boolean;
  readonly fields: readonly FieldError[];
  /** Further properties of the problem that clients receive, such as the version of an entity. */
  readonly properties: Readonly<Record<string, Json>>;

  constructor(
    code: ErrorCode,
    detail: string,
    options: {
      readonly fields?: readonly FieldError[];
      readonly properties?: Readonly<Record<string, Json>>;
      readonly cause?: unknown;
    } = {},
  ) {
    super(detail, options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.retryable = codeSays(code, 'isRetryable');
    this.fields = options.fields ?? [];
    this.properties = options.properties ?? {};
  }
}

/** An `OperatingError` that skips the constructor of `Error`, whose stack trace costs more than a read. */
export function ordinaryOutcome(
  code: ErrorCode,
  message: string,
  properties: OperatingError['properties'],
): OperatingError {
  const facts = {
    name: 'OperatingError',
    code,
    message,
    retryable: codeSays(code, 'isRetryable'),
    fields: [],
    properties,
  };
  return Object.assign(Object.create(OperatingError.prototype) as OperatingError, facts);
}

/** The message of a thrown value. JavaScript can throw any value, not only an `Error`. */
export function messageOf(thrown: unknown): string {
  try {
    return thrown instanceof Error ? thrown.message : String(thrown);
  } catch {
    return 'a value without a string form was thrown';
  }
}
