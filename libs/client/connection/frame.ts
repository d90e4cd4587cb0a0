/** A frame is a request that several calls share. `libs/api/operations/calls.ts` has its format. */
import { linesMediaType, sharedRoutes, type CallKind } from '@atoll/api/shared-calls.js';
import type { RouteCall } from './api-call.js';
import type { HttpCall, HttpResponse } from './timed-connection.js';

/** A larger call gains little from sharing, and would delay the others. */
const sharedLengthMax = 16 * 1024;

/** @param length the characters of the call */
export function fitsFrame(
  { route, path, query, headers }: RouteCall,
  kind: CallKind,
  length: number,
): boolean {
  if (length > sharedLengthMax || !Object.hasOwn(sharedRoutes[kind], route)) return false;
  // A region rejects all JSON with U+0000, and an empty segment gives a URL another route. The request of
  // such a call reports what is wrong with it.
  for (const name in path) if (path[name] === '' || path[name]?.includes('\0')) return false;
  for (const name in query) if (query[name]?.includes('\0')) return false;
  for (const name in headers)
    if (typeof headers[name] !== 'string' || /[^ -~]/.test(headers[name])) return false;
  // A call is sent again if its frame is rejected, perhaps by a proxy after its execution.
  return kind === 'read' || headers['idempotency-key'] !== undefined;
}

/**
 * The HTTP request that carries these calls.
 *
 * @param calls each with the JSON of its body
 */
export function frameOf(
  kind: CallKind,
  calls: readonly { readonly call: RouteCall; readonly json: string | undefined }[],
): Pick<HttpCall, 'method' | 'path' | 'headers' | 'json'> {
  const sent = calls.map(({ call: { route, path = {}, query = {}, headers }, json: body = '' }) => ({
    route,
    path,
    query,
    headers,
    body,
  }));
  const headers = { accept: `${linesMediaType}, application/problem+json` };
  return { method: 'POST', path: `/v1/calls/${kind}`, headers, json: JSON.stringify({ calls: sent }) };
}

/** Whether each call would have got this response to a frame in a request of its own. */
export function concernsEachCall({ status }: HttpResponse): boolean {
  return status >= 500 || status === 401 || status === 421 || status === 429;
}
