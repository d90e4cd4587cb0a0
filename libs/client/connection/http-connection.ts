import {
  Agent,
  request as httpRequest,
  validateHeaderValue,
  type ClientRequest,
  type IncomingMessage,
  type RequestOptions,
} from 'node:http';
import { Agent as TlsAgent, request as httpsRequest } from 'node:https';
import { isIP, type LookupFunction, type Socket } from 'node:net';
import { checkServerIdentity, TLSSocket, type ConnectionOptions } from 'node:tls';
import { HostNameError, HostNames, systemNameService } from '@atoll/api/host-names.js';
import { slowestBytesPerMillis } from '@atoll/api/limits.js';
import { renewed } from '@atoll/core/encoding/collections.js';
import { notSent } from './api-call.js';
import { startStopwatch, startTimeLimit, systemClock } from '../base/clock.js';
import { NoResponse, RequestRejected } from '../base/errors.js';
import { ConnectionFailed } from './process-failed.js';
import { withoutHttpSpan } from '../base/tracing.js';

/** One request over an `HttpConnection`. */
export interface HttpRequest {
  /** Calls share sockets. A health request and a feed each get a new one. */
  readonly kind: 'call' | 'health' | 'feed';
  readonly method: 'GET' | 'POST' | 'PATCH' | 'DELETE';
  /** The path, including the query. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>> | undefined;
  readonly json: string | undefined;
  readonly token: string | undefined;
  readonly signal: AbortSignal | undefined;
  /** The process has begun to read a large body, which takes this time on the slowest link. */
  onUpload(millis: number): void;
  /**
   * The headers have arrived. Later failures end the stream.
   *
   * @param wasConnected the request did not have to open its socket
   */
  onResponse(response: HttpStream, wasConnected: boolean): void;
  /**
   * @param error NoResponse, which is a ConnectionFailed if the socket had served an earlier request; or
   *   RequestRejected if another region has responded
   */
  onError(error: Error): void;
}

/** A response whose body is not read yet. */
export interface HttpStream
  extends
    AsyncIterable<Buffer>,
    Pick<IncomingMessage, 'statusCode' | 'headers' | 'complete' | 'destroyed' | 'errored'> {
  /** Calls use events, which cost less than the iterator. */
  on(event: 'data', listener: (chunk: Buffer) => void): this;
  on(event: 'end' | 'error', listener: (error?: Error) => void): this;
  /** Drops the body, and keeps the socket. */
  resume(): void;
  destroy(error?: Error): void;
}

/** A request that has no response yet. */
export interface PendingRequest {
  /** Ends the request, which then gets `onError`. */
  destroy(cause: Error): void;
  /** Calls `onError`. The request continues, but does not keep the process running. */
  abandon(cause: Error): void;
}

/**
 * Keep-alive sockets to one address of a region. `TimedConnection` adds the time limits. The simulation of
 * the client replaces this interface, and runs everything above it.
 */
export interface HttpConnection {
  /** @throws RequestRejected if a header value cannot be sent */
  send(request: HttpRequest): PendingRequest;
  closeIdleSockets(): void;
  /** Requests and feeds in progress fail. A later request opens a new socket. */
  close(): void;
}

/** Where a connection leads, and who must respond there. */
export interface HttpAddress {
  /** The base URL, for example `http://127.0.0.1:7410`. A path in it is a prefix of all requests. */
  readonly url: string;
  /** The name of the connection in error messages. */
  readonly name: string;
  readonly expected?: ExpectedRegion | undefined;
  /** Gets the requests in place of the URL. */
  readonly target?: ProcessTarget | undefined;
}

/**
 * The deployment of several regions. All their connections share this object. Without a name, the first
 * response sets it.
 */
export interface ExpectedDeployment {
  name?: string | undefined;
}

/** Whom the requests of a connection are for. Any other region rejects them with `wrong_region`. */
export interface ExpectedRegion {
  readonly region: string;
  readonly deployment: ExpectedDeployment;
}

/** One of the processes behind a URL. */
export interface ProcessTarget {
  /**
   * `host:port`. The scheme stays that of the URL, and the certificate must be valid for the host of the URL.
   */
  readonly address: string;
  /** Time for each new connection. */
  readonly connectMillis: number;
  /** Called at least once when a connection ends, for any reason. */
  readonly onDisconnect?: () => void;
}

/** The HTTP status of `wrong_region`. */
export const misdirectedStatus = 421;

/**
 * A NAT or a firewall forgets an idle connection, and then resets it or drops its packets. So a socket is not
 * used again after this time. It counts from the start of the last request, because the process may have been
 * frozen before it read the response.
 *
 * If a firewall drops the packets of a socket that was used more recently, its call waits 10 s for the retry
 * in the same region. If that region passes its health checks but hangs all calls, the retry uses up the
 * deadline, and only later calls fail over.
 */
export const idleMillisMax = 4_000;

/** The timeouts have room for an upload that is shorter than this on the slowest link. */
const uploadMillisMin = 1_000;

/**
 * All clients of a process share its threads for lookups. The application's own lookups do not pass through
 * here.
 */
const hostNames = new HostNames(systemNameService());
/** The time limit of a request ends its wait for a lookup. This limit would also count a stall. */
const lookupMillisMax = 3_600_000;

export function connectHttp({ url, name, expected, target }: HttpAddress): HttpConnection {
  const named = new URL(url);
  const base = target ? new URL(`${named.protocol}//${target.address}`) : named;
  const host = hostOf(base);
  const prefix = base.pathname.replace(/\/+$/, '');
  const secure = base.protocol === 'https:';
  // Without a limit, so that no call waits behind a slow one. Region clients limit their requests: see
  // `call-queue.ts`.
  const pool = { keepAlive: true, scheduling: 'lifo' } as const;
  const agent = secure
    ? new TlsAgent({ ...pool, ...(target && certifiedAs(hostOf(named))) })
    : new Agent(pool);
  const start = (options: RequestOptions) =>
    withoutHttpSpan(() => (secure ? httpsRequest : httpRequest)(options));
  let inProgress = new Set<ClientRequest>();
  const idleMillisOf = new WeakMap<Socket, () => number>();

  /** The agent takes the last of its free sockets. A timer would not do: a frozen process runs none. */
  const closeIdleSockets = (keptMillis = -Infinity): void => {
    for (const sockets of Object.values(agent.freeSockets)) {
      const kept = sockets?.findLastIndex(
        (socket) => !socket.destroyed && (idleMillisOf.get(socket)?.() ?? 0) <= keptMillis,
      );
      for (const socket of sockets?.slice((kept ?? -1) + 1) ?? []) socket.destroy();
    }
  };

  const send = (request: HttpRequest): PendingRequest => {
    const { kind, json, token, signal } = request;
    const bodyBytes = json === undefined ? 0 : Buffer.byteLength(json);
    const uploadMillis = Math.floor(bodyBytes / slowestBytesPerMillis);
    const headers = {
      accept: 'application/json, application/problem+json, text/event-stream',
      ...(json !== undefined && { 'content-type': 'application/json', 'content-length': String(bodyBytes) }),
      ...(uploadMillis >= uploadMillisMin && { expect: '100-continue' }),
      ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
      ...(expected && { 'atoll-expect-region': expected.region }),
      ...(expected?.deployment.name !== undefined && { 'atoll-expect-deployment': expected.deployment.name }),
      ...request.headers,
    };
    checkHeaders(headers);
    const resolver = createRequestResolver();
    closeIdleSockets(idleMillisMax);
    const idleMillis = startStopwatch(systemClock);
    const outgoing = start({
      agent: kind === 'call' ? agent : false,
      host,
      lookup: resolver.lookup,
      port: base.port,
      method: request.method,
      path: prefix + request.path,
      headers,
    });
    let hasConnected = false;
    const fail = (error: Error): void => {
      const { code } = error as NodeJS.ErrnoException;
      const isUntrusted = outgoing.socket instanceof TLSSocket && !outgoing.socket.authorized;
      // `close` has ended the request before its socket could connect.
      const wasCutShort = !hasConnected && !inProgress.has(outgoing);
      const wasSent =
        outgoing.socket !== null &&
        !wasCutShort &&
        !isUntrusted &&
        !resolver.isWaiting() &&
        !(error instanceof HostNameError) &&
        code !== 'ECONNREFUSED' &&
        code !== 'EHOSTUNREACH';
      const message = signal?.aborted === true ? (signal.reason as Error).message : describeFailure(error);
      const cause = resolver.isWaiting() ? `: the host name ${host} has not resolved yet` : '';
      const hasLostSocket = outgoing.reusedSocket && inProgress.has(outgoing) && signal?.aborted !== true;
      // The other sockets have probably had the same fate, and the retry needs one that works.
      if (hasLostSocket) closeIdleSockets();
      const Failure = hasLostSocket ? ConnectionFailed : NoResponse;
      request.onError(new Failure(`${name}: ${message}${cause}`, wasSent, { cause: error }));
    };
    // A process that hangs sends no `100 Continue`. The body does not wait for that.
    outgoing.once('continue', () => request.onUpload(uploadMillis));
    outgoing.on('error', fail);
    inProgress = renewed(inProgress).add(outgoing);
    // The option `signal` of Node would add a sixth to the cost of a request.
    const abort = () => outgoing.destroy(new Error('the request was aborted', { cause: signal?.reason }));
    if (signal?.aborted) abort();
    else signal?.addEventListener('abort', abort);
    outgoing.on('close', () => {
      inProgress.delete(outgoing);
      signal?.removeEventListener('abort', abort);
    });
    let wasConnected = false;
    outgoing.once('socket', (socket) => {
      wasConnected = hasConnected = !socket.connecting;
      if (!wasConnected) socket.once('connect', () => (hasConnected = true));
      idleMillisOf.set(socket, idleMillis);
      // Node removes its own listener when a response has arrived completely, also if the request was just
      // destroyed with an error.
      if (!outgoing.reusedSocket) socket.on('error', ignoreError);
      if (target) watchSocket(socket, target);
    });
    outgoing.once('response', (response) => {
      const rejection = expected && checkSender(response, expected, name);
      if (rejection === undefined) return request.onResponse(response, wasConnected);
      request.onError(rejection);
      response.destroy();
    });
    outgoing.end(json);
    return {
      destroy: (cause) => void outgoing.destroy(cause),
      abandon(cause) {
        fail(cause);
        outgoing.socket?.unref();
      },
    };
  };

  return {
    send,
    closeIdleSockets,
    close() {
      for (const outgoing of inProgress) outgoing.destroy(new Error('the connection was closed'));
      inProgress.clear();
      agent.destroy();
    },
  };
}

/**
 * A socket keeps its `lookup` while it is open. A closure inside the request would keep the body of that
 * request in memory.
 */
function createRequestResolver(): { lookup: LookupFunction; isWaiting: () => boolean } {
  let isWaiting = false;
  return {
    isWaiting: () => isWaiting,
    lookup(name, options, callback) {
      isWaiting = true;
      hostNames.lookupWithin(lookupMillisMax)(name, options, (...result) => {
        isWaiting = false;
        callback(...result);
      });
    },
  };
}

/** Not a closure, for the same reason. */
function ignoreError(): void {}

function hostOf({ hostname }: URL): string {
  return hostname.replace(/^\[(.*)\]$/, '$1');
}

function certifiedAs(host: string): ConnectionOptions {
  return {
    // TLS does not allow an IP address as the name of a server.
    servername: isIP(host) === 0 ? host : '',
    checkServerIdentity: (_address, certificate) => checkServerIdentity(host, certificate),
  };
}

function watchSocket(socket: Socket, { connectMillis, onDisconnect }: ProcessTarget): void {
  if (!socket.connecting) return;
  const late = () => socket.destroy(new Error(`no connection within ${connectMillis} ms`));
  const cancel = startTimeLimit(systemClock, connectMillis, late);
  socket.once('connect', cancel).once('close', cancel);
  if (onDisconnect) socket.once('end', onDisconnect).once('close', onDisconnect);
}

/**
 * Notices a wrong region that has not rejected the request: the name of the deployment was not known yet, or
 * a proxy has dropped the headers.
 */
function checkSender(
  { statusCode, headers }: IncomingMessage,
  expected: ExpectedRegion,
  name: string,
): RequestRejected | undefined {
  const { 'atoll-region': region, 'atoll-deployment': deployment } = headers;
  if (statusCode === misdirectedStatus || typeof region !== 'string' || typeof deployment !== 'string')
    return undefined;
  if (region === expected.region && deployment === (expected.deployment.name ??= deployment))
    return undefined;
  const other = region === expected.region ? `, not of deployment '${expected.deployment.name}'` : '';
  return new RequestRejected({
    status: misdirectedStatus,
    code: 'wrong_region',
    title: 'Another region has responded',
    retryable: false,
    detail: `${name} is region '${region}' of deployment '${deployment}'${other}. It may have executed the request. Correct the address.`,
    requestId: '',
    region,
    errors: [],
  });
}

/** The usual reasons of a failed connection, by the code of Node. */
const causes: readonly (readonly [code: RegExp, cause: string])[] = [
  [/^ECONNREFUSED$/, 'nothing listens at this address'],
  [/^ERR_TLS_CERT_ALTNAME_INVALID$/, 'its certificate is for another host name'],
  [/^CERT_(HAS_EXPIRED|NOT_YET_VALID)$/, 'its certificate is not valid at this time'],
  [
    /SELF_SIGNED|^UNABLE_TO_/,
    'its certificate is not trusted; set NODE_EXTRA_CA_CERTS to the file of its CA',
  ],
  [/^(EPROTO|ERR_SSL_WRONG_VERSION_NUMBER)$/, 'TLS failed; if the region has no TLS, use http://'],
];

function describeFailure(error: NodeJS.ErrnoException): string {
  // The error for a name with several addresses has no message of its own.
  const { message } = error instanceof AggregateError ? (error.errors[0] as Error) : error;
  const [, cause] = causes.find(([code]) => code.test(error.code ?? '')) ?? [];
  return cause === undefined ? message : `${message.trim()}: ${cause}`;
}

/** The code that a region gives for an invalid value of the header; `invalid_request` for all others. */
const headerErrors: Readonly<Record<string, { readonly code: string; readonly name: string }>> = {
  'atoll-session': { code: 'invalid_session', name: 'the session token' },
  'idempotency-key': { code: 'invalid_mutation_id', name: 'the mutation id' },
  authorization: { code: 'invalid_request', name: 'the bearer token' },
};

/**
 * Rejects header values that HTTP cannot carry. The message does not repeat the value, which may be a secret.
 */
function checkHeaders(headers: Readonly<Record<string, string>>): void {
  for (const [header, value] of Object.entries(headers)) {
    try {
      validateHeaderValue(header, value);
    } catch {
      const { code, name } = headerErrors[header] ?? { code: 'invalid_request', name: header };
      throw notSent(code, `${name} has characters that an HTTP header cannot carry`);
    }
  }
}
