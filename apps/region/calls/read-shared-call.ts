import { bodyBytesMax, headerBytesMax, sharedCallsMax } from '@atoll/api/limits.js';
import { requestHeaders } from '@atoll/api/operations/request-headers.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { ApiRequest } from '../http/pipeline/request.js';
import type { Call } from '../operations/call.js';

export type SentCall = Call<'ReadCalls'>['body']['calls'][number];

const headersOfCalls = Object.keys(requestHeaders).map((name) => name.toLowerCase());
const headersOfRequest = ['authorization', 'atoll-expect-region', 'atoll-expect-deployment'];

const routeKey = Buffer.from('"route":');

/** The number of calls in a frame that is not parsed yet. Inside a string, the quotes would be escaped. */
export function countCalls(body: unknown): number {
  let count = 0;
  if (body instanceof Buffer)
    for (let at = -1; count < sharedCallsMax && (at = body.indexOf(routeKey, at + 1)) >= 0;) count += 1;
  return Math.max(1, count);
}

/**
 * A header that has no effect must not be ignored, for example an `Atoll-User` that a gateway has added.
 *
 * @throws OperatingError invalid_request
 */
export function checkSharedHeaders({ headers }: ApiRequest): void {
  const misplaced = headersOfCalls.find((name) => name in headers);
  if (misplaced !== undefined)
    throw new OperatingError('invalid_request', `Set the header '${misplaced}' on each call that needs it.`);
}

/**
 * Applies the limits of a single request to a call.
 *
 * @returns its size in bytes
 * @throws OperatingError too_large
 */
export function checkSize({ path, query, headers, body }: SentCall): number {
  let headBytes = 0;
  for (const strings of [path, query, headers])
    for (const name in strings) headBytes += name.length + (strings[name]?.length ?? 0);
  if (headBytes > headerBytesMax)
    throw new OperatingError('too_large', `The headers must not exceed ${headerBytesMax} bytes in total.`);
  const bodyBytes = Buffer.byteLength(body);
  if (bodyBytes > bodyBytesMax)
    throw new OperatingError('too_large', `The body must not exceed ${bodyBytesMax} bytes.`);
  return headBytes + bodyBytes;
}

/**
 * The headers of a call by their names in lower case, as HTTP would deliver them.
 *
 * @throws OperatingError invalid_request
 */
export function readHeaders({ headers }: SentCall): ReadonlyMap<string, string> {
  const read = new Map<string, string>();
  for (const [sentName, value] of Object.entries(headers)) {
    const name = sentName.toLowerCase();
    if (headersOfRequest.includes(name))
      throw new OperatingError('invalid_request', `Set the header '${name}' on the request, not on a call.`);
    if (read.has(name)) throw new OperatingError('invalid_request', `The call repeats the header '${name}'.`);
    read.set(name, value.trim());
  }
  return read;
}
