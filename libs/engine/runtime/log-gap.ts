import { OperatingError } from '@atoll/core/errors.js';
import type { Telemetry } from '../ports/telemetry.js';

/** The log is missing an event that the region had stored. */
export class EventsMissing extends OperatingError {
  /** @param what such as `event us~1:3:17` */
  constructor(what: string) {
    const remedy = 'The database of this region is damaged: use another region, and tell an operator.';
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
