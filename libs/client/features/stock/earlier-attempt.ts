/**
 * How a request that takes or reserves units learns what its earlier attempts did: from their writes, and the
 * notes of these.
 */
import type { WriteStatus } from '@atoll/api/types.js';
import { messageOf } from '@atoll/core/errors.js';
import { originOf } from '@atoll/core/events/mutation-id.js';
import { startTimeLimit } from '../../base/clock.js';
import { AtollError } from '../../base/errors.js';
import type { Failover } from '../../failover/failover.js';
import { retryCall } from '../../failover/retry.js';

/**
 * Regions reject a mutation id 24 hours after the time in it, at the earliest. The last hour is for the steps
 * of a request.
 */
const firstAttemptAgeMillisMax = 23 * 3_600_000;

/**
 * Users choose their keys. With one that expires after the units are taken, the work would fail, and the
 * units could never be given back.
 *
 * @param mutationId the id of the first write that takes units
 * @throws AtollError `mutation_expired` if the id expires soon, and no earlier attempt has used it
 */
export async function checkKeyAge(failover: Failover, mutationId: string): Promise<void> {
  const ageMillis = failover.clock.wallMillis() - (originOf(mutationId)?.createdMillis ?? Infinity);
  if (ageMillis <= firstAttemptAgeMillisMax) return;
  if ((await findWrite(failover, mutationId)).earlier !== undefined) return;
  const detail =
    'the idempotency key is older than 23 hours, so no units were taken; use a new key. If the key is new, correct the clock of this process; a test that fakes Date can use a key without a time, such as randomUUID()';
  throw new AtollError('mutation_expired', detail, { retryable: false });
}

export function otherUnits(purpose: string, cause?: AtollError): AtollError {
  const detail = `an earlier attempt of the request took other units for ${purpose}; these were not taken`;
  return new AtollError('mutation_reused', detail, { retryable: false, cause });
}

/** The note of an event has at most 500 characters. */
const purposeLengthMax = 200;

export function checkPurpose(purpose: string): void {
  if (typeof purpose === 'string' && purpose !== '' && purpose.length <= purposeLengthMax) return;
  const detail = `the purpose of units must have 1 to ${purposeLengthMax} characters, for example "order 17"`;
  throw new AtollError('invalid_request', detail, { retryable: false });
}

/** A region that does not respond in this time is not waited for. */
const lookupMillis = 1_000;

/**
 * Asks all regions that serve for a write of an earlier attempt. Another region may have it, and the nearest
 * may not have received it yet.
 *
 * @returns the write, and the regions that did not answer
 */
export async function findWrite(
  failover: Failover,
  mutationId: string,
): Promise<{ readonly earlier: WriteStatus | undefined; readonly silent: readonly string[] }> {
  const silent = failover.down.map(({ region }) => region);
  const found = await Promise.all(
    failover.serving.map(async (region) => {
      const abort = new AbortController();
      const cancel = startTimeLimit(failover.clock, lookupMillis, () => abort.abort());
      try {
        const lookUp = () => region.writeStatus(mutationId, { signal: abort.signal });
        return await retryCall(lookUp, { isFinal: () => true, clock: failover.clock });
      } catch (error) {
        if (!(error instanceof AtollError)) throw error;
        if (error.code === 'write_not_found') return undefined;
        if (!error.retryable) throw error;
        silent.push(region.region);
        return undefined;
      } finally {
        cancel();
      }
    }),
  );
  return { earlier: found.find((status) => status !== undefined && status.state !== 'discarded'), silent };
}

const notePrefix = 'units given back: ';
/** The note of an event has at most 500 characters. */
const messageLengthMax = 400;

export function noteOf(failure: unknown): string {
  const code = failure instanceof AtollError ? failure.code : 'earlier_attempt_failed';
  // A note must not contain half of a character, nor U+0000.
  const message = messageOf(failure).slice(0, messageLengthMax).toWellFormed().replaceAll('\0', '');
  return `${notePrefix}${code}: ${message}`;
}

export function isNoteOfFailure(note: string | null): boolean {
  return note?.startsWith(notePrefix) === true;
}

const replayedFailures = new WeakSet<object>();

/** True for a result of `failureIn`. */
export function isReplayedFailure(error: unknown): boolean {
  return replayedFailures.has(error as object);
}

/** The failure that the first attempt had thrown, from the note of the write that gave its units back. */
export function failureIn(note: string | null): AtollError {
  const [, code = 'earlier_attempt_failed', message = 'an earlier attempt failed'] =
    /^([a-z_]+): (.*)$/s.exec(note?.slice(notePrefix.length) ?? '') ?? [];
  const failure = new AtollError(code as AtollError['code'], message, { retryable: false });
  replayedFailures.add(failure);
  return failure;
}
