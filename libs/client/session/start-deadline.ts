import { AtollError } from '../base/errors.js';
import type { Failover } from '../failover/failover.js';

/** @throws AtollError `deadline_exceeded` */
export type CheckDeadline = () => void;

/**
 * A region bounds the work of each request, so a call can need many requests to find its matches. An empty
 * page would look like "no match". The call therefore continues, and fails after the client's timeout.
 *
 * @param advice what the caller can do instead
 * @returns the check that precedes each further request
 */
export function startDeadline(
  { clock, timeoutMillis }: Pick<Failover, 'clock' | 'timeoutMillis'>,
  call: string,
  advice: string,
): CheckDeadline {
  const deadlineMillis = clock.monotonicMillis() + timeoutMillis;
  return () => {
    if (clock.monotonicMillis() < deadlineMillis) return;
    const detail = `${call}: the search did not end within the client's timeoutMillis of ${timeoutMillis}; ${advice}`;
    throw new AtollError('deadline_exceeded', detail, { retryable: true });
  };
}
