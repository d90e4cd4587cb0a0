import { failFastPreference, parseTraceparent, sentPathHeader } from '@atoll/api/header-values.js';
import { maxWaitMillisDefault, maxWaitMillisMax } from '@atoll/api/limits.js';
import type { OperationName, Operations, RequestOf, ResponseOf } from '@atoll/api/operations.js';
import { splitRoute, type HttpMethod } from '@atoll/api/operations/definition.js';
import type { CallKind } from '@atoll/api/shared-calls.js';
import type { EntityRef, JsonObject, Problem } from '@atoll/api/types.js';
import { getOrPut } from '@atoll/core/encoding/collections.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { describeArgument, NoResponse, RequestRejected } from '../base/errors.js';

/**
 * A client names an operation by its route. So it needs only the types of the table of operations, and does
 * not load zod.
 */
type NameByRoute = { readonly [Name in OperationName as Operations[Name]['route']]: Name };
type Route = keyof NameByRoute;
export type JsonRoute = Exclude<Operations[OperationName], { mediaType: string }>['route'];
export type RequestAt<R extends Route> = RequestOf<NameByRoute[R]>;
export type ResponseAt<R extends Route> = ResponseOf<NameByRoute[R]>;

/** The options that reads and writes of a `RegionClient` share. */
export interface CallOptions {
  /**
   * Session token of the last response. The region waits until it has applied everything that the token
   * covers.
   */
  readonly session?: string | undefined;
  /** Maximum wait in the region. Default: that of the region, 5 s. */
  readonly maxWaitMillis?: number | undefined;
  /** The call does not wait for a region that is known to be out of reach, even with `maxWaitMillis`. */
  readonly failsFast?: boolean | undefined;
  /** Ends the call, which then fails with NoResponse. */
  readonly signal?: AbortSignal | undefined;
  /**
   * `Atoll-Consistency`, for example `bounded;max=2000ms;else=reject`. Default: `session` with a token, else
   * `eventual`.
   */
  readonly consistency?: string | undefined;
}

/** The options of a call that can wait until other regions have its writes. */
export interface AcksOptions extends CallOptions {
  /**
   * `Atoll-Acks`: `local`, `1`, `majority` or `all`. Default: `local`, and `majority` for strong types. If
   * the acknowledgements do not arrive in time, the call fails with `acks_incomplete` (see
   * `incompleteWrite`).
   */
  readonly acks?: string | undefined;
  /** The W3C trace context. Events keep it. A malformed one is ignored. */
  readonly traceparent?: string | undefined;
  /** `Atoll-User`: the opaque id of the user for whom the write is made. */
  readonly user?: string | undefined;
  /** `Idempotency-Numbers`: the place of each write among those of its request. */
  readonly writeNumbers?: string | undefined;
}

/** The options of a write through a `RegionClient`: its mutation id and its conditions. */
export interface WriteOptions extends AcksOptions {
  /** The idempotency key of the write. Create it once per command, and send it with every attempt. */
  readonly mutationId: string;
  /** The write fails unless the entity has this version, or with `*` unless it exists. */
  readonly ifMatch?: string | undefined;
  /** `*`: the write fails if the entity exists. */
  readonly ifNoneMatch?: '*' | undefined;
  /** `Atoll-Conditions`: further conditions of a write of one entity. */
  readonly conditions?: JsonObject | undefined;
}

/** The HTTP request for an operation. */
export interface ApiCall extends Pick<CallOptions, 'signal'> {
  readonly method: HttpMethod;
  /** The path, including the query. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  /** The body, which is sent as JSON. */
  readonly body?: unknown;
}

type Strings = Readonly<Record<string, string>>;
type UrlValues = Readonly<Record<string, string | number | boolean | undefined>>;

/** A call as plain data. It gets a URL only if it needs a request of its own. */
export interface RouteCall extends Pick<ApiCall, 'headers' | 'body' | 'signal'> {
  readonly route: Route;
  readonly path: Strings | undefined;
  readonly query: Strings | undefined;
  /** The characters of the values in `path`, `query` and `headers`. */
  readonly length: number;
  readonly maxWaitMillis: number;
  /** The owner of this entity serves the call best. */
  readonly entity: EntityRef | undefined;
  /** True if the call cannot succeed without other regions. */
  readonly waitsForRegions: boolean;
  /** Makes a result of the problem `not_found`. Without it, the call fails. */
  ifNotFound: ((problem: Problem) => unknown) | undefined;
}

/** The lane of each route, except that a GET always reads, and another route of operators writes. */
const kindsByRoute: Record<Exclude<Route, `GET ${string}` | `${string} /v1/admin/${string}`>, CallKind> = {
  'POST /v1/entities/:type/get': 'read',
  'POST /v1/entities/:type/query': 'read',
  'POST /v1/entities/:type/changed': 'read',
  'POST /v1/barriers': 'read',
  'POST /v1/calls/read': 'read',
  'POST /v1/entities/:type/:id/changes': 'write',
  'PATCH /v1/entities/:type/:id': 'write',
  'DELETE /v1/entities/:type/:id': 'write',
  'POST /v1/batch': 'write',
  'POST /v1/dry-run': 'write',
  'POST /v1/transactions': 'write',
  'POST /v1/calls/write': 'write',
};

export function kindOf({ route }: RouteCall): CallKind {
  return route.startsWith('GET ')
    ? 'read'
    : ((kindsByRoute as Partial<Record<Route, CallKind>>)[route] ?? 'write');
}

const parametersByRoute = new Map<Route, readonly string[]>();

function parametersOf(route: Route): readonly string[] {
  return getOrPut(parametersByRoute, route, () =>
    [...route.matchAll(/:(\w+)/g)].map(([, name = '']) => name),
  );
}

/** The call for a route of the API. Throws an `AtollError` if an argument cannot be sent. */
export function buildCall<R extends Route>(
  route: R,
  parts: RequestAt<R>,
  options: Partial<WriteOptions> = {},
  entity?: EntityRef,
): RouteCall {
  const given = parts as { path?: UrlValues; query?: UrlValues; body?: unknown };
  if (!Number.isFinite(options.maxWaitMillis ?? 0))
    throw notSent(
      'invalid_request',
      `maxWaitMillis: expected a number, got ${describeArgument(options.maxWaitMillis)}`,
    );
  let path: Record<string, string> | undefined;
  let query: Record<string, string> | undefined;
  let length = 0;
  // `given.path` may be an entity with further properties.
  for (const name of parametersOf(route))
    length += ((path ??= {})[name] = segmentOf(name, given.path?.[name])).length;
  for (const name in given.query)
    if (given.query[name] !== undefined)
      length += ((query ??= {})[name] = sendableText(name, given.query[name])).length;
  const headers = headersOf(options);
  for (const name in headers) length += String(headers[name]).length;
  return {
    route,
    path,
    query,
    headers,
    length,
    body: given.body,
    // The region rejects other values. They must not distort the time limits of a frame.
    maxWaitMillis: Math.min(Math.max(0, options.maxWaitMillis ?? maxWaitMillisDefault), maxWaitMillisMax),
    signal: options.signal,
    entity,
    waitsForRegions: routesThatWait.has(route) || hasOptionThatWaits(options),
    ifNotFound: undefined,
  };
}

/** The HTTP request that carries this call alone. */
export function requestOf({ route, path, query, headers, body, signal }: RouteCall): ApiCall {
  const { method, pattern } = splitRoute(route);
  const filled = pattern.replace(/:(\w+)/g, (_, name: string) => encodeURIComponent(path?.[name] ?? ''));
  return {
    method,
    path: query ? `${filled}?${new URLSearchParams(query)}` : filled,
    headers: changedByProxies.test(filled) ? { ...headers, [sentPathHeader]: filled } : headers,
    body,
    signal,
  };
}

/** An encoded slash or backslash, or a segment that is one or two dots. */
const changedByProxies = /%2F|%5C|\/\.\.?(\/|$)/;

const routesThatWait: ReadonlySet<Route> = new Set(['POST /v1/transactions', 'GET /v1/barriers/:token']);

/** A read with bounded staleness waits only if its region is too stale, which the client does not know. */
function hasOptionThatWaits({ acks = 'local', consistency }: AcksOptions): boolean {
  return acks !== 'local' || (consistency !== undefined && /^(strong|quorum)/.test(consistency));
}

/**
 * Checks a segment of a path. Without the check, all calls with a missing id would share the entity
 * "undefined".
 *
 * @throws RequestRejected
 */
function segmentOf(name: string, value: unknown): string {
  if (typeof value === 'string' || Number.isInteger(value)) return sendableText(name, value);
  throw notSent(
    'invalid_request',
    `${name}: expected a string, got ${value === null ? 'null' : typeof value}`,
  );
}

/**
 * A lone surrogate has no UTF-8 form. `encodeURIComponent` would throw, and `URLSearchParams` would replace
 * it, and so address another entity.
 *
 * @throws RequestRejected
 */
function sendableText(name: string, value: unknown): string {
  const text = String(value);
  if (text.isWellFormed()) return text;
  throw notSent('invalid_request', `${name}: the string has a lone surrogate, such as half of an emoji`);
}

export function notSent(code: string, reason: string): RequestRejected {
  return new RequestRejected({
    status: 400,
    code,
    title: 'The request was not sent',
    retryable: false,
    detail: `${reason}; nothing was sent`,
    requestId: '',
    region: '',
    errors: [],
  });
}

function headersOf(options: Partial<WriteOptions>): ApiCall['headers'] {
  const { acks, session, consistency, maxWaitMillis, mutationId, ifMatch, ifNoneMatch } = options;
  const headers: Record<string, string> = {};
  // Node sends no header for an empty array.
  if (acks !== undefined) headers['atoll-acks'] = String(acks);
  if (session !== undefined) headers['atoll-session'] = session;
  if (consistency !== undefined) headers['atoll-consistency'] = String(consistency);
  if (maxWaitMillis !== undefined) headers['atoll-max-wait'] = String(maxWaitMillis);
  if (options.failsFast) headers.prefer = failFastPreference;
  if (mutationId !== undefined) headers['idempotency-key'] = mutationId;
  // A service may pass on the header `If-Match` of its own caller, which has its quotes already.
  if (ifMatch !== undefined)
    headers['if-match'] = ifMatch === '*' || ifMatch.includes('"') ? ifMatch : `"${ifMatch}"`;
  if (ifNoneMatch !== undefined) headers['if-none-match'] = ifNoneMatch;
  const traceparent = parseTraceparent(options.traceparent);
  if (traceparent !== undefined) headers.traceparent = traceparent;
  if (options.conditions !== undefined) headers['atoll-conditions'] = asciiJson(options.conditions);
  if (options.writeNumbers !== undefined) headers['idempotency-numbers'] = options.writeNumbers;
  if (options.user) headers['atoll-user'] = encodeURIComponent(sendableText('user', options.user));
  return headers;
}

/** Whether a call belongs to the operators' API. */
export function isAdminCall({ path }: Pick<ApiCall, 'path'>): boolean {
  return path.startsWith('/v1/admin/');
}

/** The end of the error message of a call that was sent, and got no response. Empty if it changes nothing. */
export function noteOfInterruption(call: Pick<ApiCall, 'method' | 'path' | 'body'>): string {
  const { dryRun } = (call.body ?? {}) as { readonly dryRun?: boolean };
  const mayChange = call.method !== 'GET' && (!isAdminCall(call) || dryRun === false);
  return mayChange ? '. The command may have been executed: check its result before you continue' : '';
}

interface ApiResponse {
  readonly status: number;
  readonly text: string;
}

/**
 * Returns the parsed JSON body of a successful response.
 *
 * @param name the name of the sender, for error messages
 * @param ifNotFound see `RouteCall`
 * @throws RequestRejected, NoResponse
 */
export function bodyOf(response: ApiResponse, name: string, ifNotFound?: RouteCall['ifNotFound']): unknown {
  if (response.status >= 400) {
    const problem = ifNotFound && problemIn(response.text);
    if (problem?.code === 'not_found') return ifNotFound?.(problem);
    throw errorOf(response, name);
  }
  try {
    return parseJson(response.text);
  } catch (error) {
    throw new NoResponse(`${name}: the response is not JSON`, true, { cause: error });
  }
}

/**
 * Statuses with which a proxy rejects a request for its size. Those of the other regions would do the same.
 */
const tooLargeStatuses = [413, 414, 431];

/** `undefined` if a proxy has sent the response. */
export function problemIn(text: string): Problem | undefined {
  try {
    const problem = parseJson(text) as Problem;
    // The JSON of a gateway can have a code too.
    const isProblem = typeof problem.code === 'string' && typeof problem.retryable === 'boolean';
    return isProblem ? problem : undefined;
  } catch {
    return undefined;
  }
}

export function errorOf({ status, text }: ApiResponse, name: string): Error {
  const problem = problemIn(text);
  if (problem) return new RequestRejected({ ...problem, status });
  const detail = `${name}: a load balancer or proxy responded with status ${status}`;
  if (tooLargeStatuses.includes(status)) {
    const rejection = { status, code: 'too_large', title: 'The request is too large', retryable: false };
    return new RequestRejected({
      ...rejection,
      detail: `${detail}; raise its limit`,
      requestId: '',
      region: '',
      errors: [],
    });
  }
  return new NoResponse(
    `${detail}: ${text
      .replaceAll(/<[^>]*>|\s+/g, ' ')
      .trim()
      .slice(0, 200)}`,
    true,
    { proxyStatus: status },
  );
}

/** A header cannot carry other characters. */
function asciiJson(value: JsonObject): string {
  const escape = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return JSON.stringify(value).replace(/[^ -~]/g, escape);
}
