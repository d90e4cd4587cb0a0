import { misdirectedStatus } from './wire.js';

/** An HTTP status other than 200; 0 if no response of the service has arrived. */
export interface HttpFailure {
  readonly status: number;
}

/** A guard of the service responds with 401 or 403. */
export function isDenial({ status }: HttpFailure): boolean {
  return status === 401 || status === 403;
}

/**
 * True if the same request may always get this status, because of its size or content. Firewalls use many
 * statuses for that.
 */
export function mayBeBlocked({ status }: HttpFailure): boolean {
  return status >= 400 && status < 500 && ![401, 408, misdirectedStatus, 429].includes(status);
}
