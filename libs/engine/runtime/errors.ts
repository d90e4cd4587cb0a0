import { OperatingError } from '@atoll/core/errors.js';
import { CommitUnknown, LogUnavailable, ServerUnchecked } from '../ports/event-log.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { Telemetry } from '../ports/telemetry.js';

/** True if the database does not respond or the outcome of a commit is unknown. Retry later. */
export function isStorageError(error: unknown): error is LogUnavailable | CommitUnknown {
  return error instanceof LogUnavailable || error instanceof CommitUnknown;
}

/** True for operating errors that may disappear by themselves. Retry later; anything else is a bug. */
export function isTransient(error: unknown): error is Error {
  return isStorageError(error) || error instanceof PeerUnavailable || error instanceof OperatingError;
}

/** Runs `work`, and ignores a failure of the database. The caller must retry by itself. */
export async function ignoreStorageErrors(work: () => Promise<unknown>): Promise<void> {
  try {
    await work();
  } catch (error) {
    if (!isStorageError(error)) throw error;
  }
}

/** The error for a client: a storage error gets a code. */
export function toClientError(error: unknown): unknown {
  if (!isStorageError(error)) return error;
  const detail =
    error instanceof ServerUnchecked ? error.message : 'the database of this region does not respond';
  return new OperatingError('unavailable', detail, { cause: error });
}

/**
 * Runs `work` for a client request, whose error must have a code.
 *
 * @throws OperatingError unavailable
 */
export async function mapStorageErrors<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw toClientError(error);
  }
}

/** The log is missing an event that the region had stored. */
export class EventsMissing extends OperatingError {
  /** @param what such as `event us~1:3:17` */
  constructor(what: string) {
    const remedy = 'The database of this region is damaged: use another region, and notify an operator.';
    super('internal', `The log is missing ${what}. ${remedy}`);
  }
}

/**
 * Logs and counts a gap in the log that no compaction explains.
 *
 * @returns the error
 */
export function reportGap(telemetry: Telemetry, error: EventsMissing): EventsMissing {
  telemetry.count('log_gaps_total');
  telemetry.log('error', 'the log is missing an event', { detail: error.message });
  return error;
}
