import { OperatingError } from '@atoll/core/errors.js';
import { requestReceiveMillisMax, slowestBytesPerMillis } from './limits.js';

/**
 * Limits the time of a request by its progress, so a large one can cross a slow link.
 *
 * @param receivedBytes a count that grows with the request
 * @param onTooSlow called after the first period in which less has arrived than the slowest link carries
 * @returns the timer, to clear when the request is complete
 */
export function watchArrival(receivedBytes: () => number, onTooSlow: () => void): NodeJS.Timeout {
  let before = receivedBytes();
  const timer = setTimeout(() => {
    const now = receivedBytes();
    if (now - before < requestReceiveMillisMax * slowestBytesPerMillis) return onTooSlow();
    before = now;
    timer.refresh();
  }, requestReceiveMillisMax);
  return timer;
}

/** Retryable: a valid request is late too if the network or the kernel drops its packets. */
export function tooSlow(): OperatingError {
  return new OperatingError(
    'deadline_exceeded',
    `The request did not arrive within ${requestReceiveMillisMax} ms. The upload has stalled or is too slow.`,
  );
}
