/**
 * Each error code, and what it says about a write that has failed with it. The questions look alike, but
 * differ, so each is a column. A row lists the columns that are true for its code.
 */
type Column =
  /** The same request can succeed later. Unless `wasNotExecuted`, this attempt may be stored. */
  | 'isRetryable'
  /** Although the error is retryable, this attempt was certainly not executed. */
  | 'wasNotExecuted'
  /** A region gives the error before it looks for an earlier attempt, so such an attempt may be stored. */
  | 'precedesLookup'
  /** The error has the status of an ordinary rejection, but can follow an attempt that has taken effect. */
  | 'mimicsRejection'
  /** Although the error is not retryable, the work of `take` or `withReservation` may have taken effect. */
  | 'mayFollowEffect'
  /**
   * The error does not claim that a command has no effect, so it may follow an attempt without a response.
   */
  | 'leavesCommandOpen'
  /** The audit log cannot say whether the action of an operator has taken effect. */
  | 'leavesActionOpen';

/** `libs/api` maps each of these to an HTTP status, a gRPC status and a section of the documentation. */
const regionRows = {
  invalid_request: [],
  unknown_type: [],
  unknown_field: [],
  unknown_index: [],
  unknown_operation: [],
  invalid_value: [],
  out_of_range: [],
  observed_required: [],
  precondition_failed: [],
  cross_partition: [],
  duplicate_entity: [],
  insufficient_escrow: [],
  not_yet_stable: ['isRetryable', 'wasNotExecuted'],
  reservation_not_found: [],
  reservation_in_other_region: [],
  too_large: [],
  too_deep: [],
  not_found: [],
  event_not_found: [],
  history_compacted: [],
  position_expired: [],
  page_of_other_region: [],
  write_not_found: [],
  barrier_not_found: [],
  mutation_reused: ['mimicsRejection', 'leavesCommandOpen'],
  mutation_expired: ['precedesLookup', 'mimicsRejection'],
  invalid_mutation_id: [],
  invalid_session: ['mimicsRejection'],
  session_lost_writes: ['mimicsRejection'],
  not_caught_up: ['isRetryable', 'wasNotExecuted'],
  index_not_ready: ['isRetryable'],
  entity_quarantined: ['mimicsRejection'],
  entity_damaged: [],
  too_stale: ['isRetryable'],
  read_redirected: [],
  no_quorum: ['isRetryable'],
  acks_incomplete: ['isRetryable'],
  level_not_available: [],
  acks_not_available: [],
  owner_moved: ['isRetryable'],
  not_leader: ['isRetryable'],
  type_moving: ['isRetryable'],
  no_majority: ['isRetryable'],
  overloaded: ['isRetryable', 'wasNotExecuted'],
  deadline_exceeded: ['isRetryable', 'leavesCommandOpen', 'leavesActionOpen'],
  unavailable: ['isRetryable', 'leavesCommandOpen', 'leavesActionOpen'],
  database_replaced: ['isRetryable'],
  clock_out_of_bounds: ['isRetryable'],
  unauthenticated: ['precedesLookup'],
  permission_denied: ['precedesLookup'],
  route_not_found: [],
  wrong_region: ['precedesLookup', 'mimicsRejection'],
  internal: ['leavesCommandOpen', 'leavesActionOpen'],
} satisfies Record<string, readonly Column[]>;

const clientRows = {
  client_closed: ['mayFollowEffect'],
  earlier_attempt_failed: [],
  not_converged: [],
  value_taken: [],
  unique_misconfigured: [],
  result_erased: ['mimicsRejection', 'mayFollowEffect'],
} satisfies Record<string, readonly Column[]>;

/** The table of all codes. The annotations let a bundler leave it out of a browser's code. */
export const errorRows = /* @__PURE__ */ Object.assign({}, regionRows, clientRows);

export type ErrorCode = keyof typeof regionRows;

/** All error codes of a region. */
export const errorCodes = /* @__PURE__ */ Object.keys(regionRows) as readonly ErrorCode[];

/** False for an unknown code, such as that of a later release or of another service. */
export function codeSays(code: unknown, column: Column): boolean {
  const rows: Readonly<Record<string, readonly Column[]>> = errorRows;
  return typeof code === 'string' && Object.hasOwn(rows, code) && rows[code]?.includes(column) === true;
}
