import { OperatingError } from '@atoll/core/errors.js';
import { InvariantViolation } from '@atoll/core/encoding/assert.js';
import { PeerUnavailable } from '@atoll/engine/ports/peers.js';
import { toClientError } from '@atoll/engine/runtime/errors.js';

/** Logs an error that the client sees only as `internal`. */
export type ReportError = (error: unknown) => void;

/**
 * Converts any thrown value to an error of the catalogue. The text of an unexpected error goes only to the
 * log, because it may contain internals.
 */
export function toAtollError(thrown: unknown, report: ReportError): OperatingError {
  const error = toClientError(thrown);
  if (error instanceof OperatingError) return error;
  if (thrown instanceof PeerUnavailable)
    return new OperatingError('unavailable', 'The process that owns the shard is unreachable.');
  report(thrown);
  const detail =
    thrown instanceof InvariantViolation ? 'An invariant was violated.' : 'The log has the details.';
  return new OperatingError('internal', detail);
}
