import type { Json } from './encoding/json.js';

/**
 * All public error codes. `libs/api` maps each to an HTTP status, a gRPC status and a section of the
 * documentation.
 */
export const errorCodes = [
  'invalid_request',
  'unknown_type',
  'unknown_field',
  'unknown_index',
  'unknown_operation',
  'invalid_value',
  'out_of_range',
  'observed_required',
  'precondition_failed',
  'cross_partition',
  'duplicate_entity',
  'insufficient_escrow',
  'not_yet_stable',
  'reservation_not_found',
  'reservation_in_other_region',
  'too_large',
  'too_deep',
  'not_found',
  'event_not_found',
  'history_compacted',
  'position_expired',
  'page_of_other_region',
  'write_not_found',
  'barrier_not_found',
  'mutation_reused',
  'mutation_expired',
  'invalid_mutation_id',
  'invalid_session',
  'session_lost_writes',
  'not_caught_up',
  'index_not_ready',
  'entity_quarantined',
  'entity_damaged',
  'too_stale',
  'read_redirected',
  'no_quorum',
  'acks_incomplete',
  'level_not_available',
  'acks_not_available',
  'owner_moved',
  'not_leader',
  'type_moving',
  'no_majority',
  'overloaded',
  'deadline_exceeded',
  'unavailable',
  'database_replaced',
  'clock_out_of_bounds',
  'unauthenticated',
  'permission_denied',
  'route_not_found',
  'wrong_region',
  'internal',
] as const;

export type ErrorCode = (typeof errorCodes)[number];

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
    this.retryable = retryableCodes.has(code);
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
    retryable: retryableCodes.has(code),
    fields: [],
    properties,
  };
  return Object.assign(Object.create(OperatingError.prototype) as OperatingError, facts);
}

const retryableCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'not_caught_up',
  'index_not_ready',
  'too_stale',
  'no_quorum',
  'acks_incomplete',
  'not_yet_stable',
  'owner_moved',
  'not_leader',
  'type_moving',
  'no_majority',
  'overloaded',
  'deadline_exceeded',
  'unavailable',
  'database_replaced',
  'clock_out_of_bounds',
]);

/** The message of a thrown value. JavaScript can throw any value, not only an `Error`. */
export function messageOf(thrown: unknown): string {
  try {
    return thrown instanceof Error ? thrown.message : String(thrown);
  } catch {
    return 'a value without a string form was thrown';
  }
}
