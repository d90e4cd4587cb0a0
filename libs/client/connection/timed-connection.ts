import { linesMediaType } from '@atoll/api/shared-calls.js';
import { exactJson } from '@atoll/core/encoding/exact-json.js';
import { notSent } from './api-call.js';
import { startTimeLimit, systemClock, type Clock } from '../base/clock.js';
import { clientClosed, NoResponse } from '../base/errors.js';
import { ConnectionFailed } from './process-failed.js';
import { HangDetector, lateHealthMillisMax } from './hang-detector.js';
import { HealthTimeout } from './health-timeout.js';
import {
  connectHttp,
  type ExpectedRegion,
  type HttpAddress,
  type HttpConnection,
  type HttpRequest,
  type HttpStream,
} from './http-connection.js';
import { sendWithToken, type TokenSource } from './token-source.js';

/** The time and the sockets of a client. The simulation has its own. */
export interface Network {
  readonly clock: Clock;
  readonly connect: (address: HttpAddress) => HttpConnection;
  /** After it, each request fails with `client_closed`. */
  readonly closed?: AbortSignal;
}

export const systemNetwork: Network = { clock: systemClock, connect: connectHttp };

/** One request over a `TimedConnection`. */
export interface HttpCall {
  readonly method: HttpRequest['method'];
  /** The path, including the query. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** The body, which is sent as JSON. */
  readonly body?: unknown;
  /** In place of `body`: its JSON. */
  readonly json?: string;
  /**
   * Gets each line of a response in the format NDJSON when it arrives. `text` of the response is then empty.
   */
  readonly onLine?: (line: string) => void;
  /** Called when the response begins. */
  readonly onHeaders?: (headers: HttpResponse['headers']) => void;
  /**
   * Maximum wait for the start of the response, and between two of its parts. A large body gets further time
   * when the process begins to read it.
   */
  readonly timeoutMillis: number;
  /** Replaces `timeoutMillis` if it is shorter. A call that is silent for so long closes the idle sockets. */
  readonly silenceMillis?: number | undefined;
  /** Called for each part of a response that arrives in several. */
  readonly onProgress?: (() => void) | undefined;
  readonly signal?: AbortSignal | undefined;
  /**
   * A health request does not wait for a token, and gets more than `timeoutMillis` if the address is distant.
   */
  readonly isHealthRequest?: boolean;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: HttpStream['headers'];
  readonly text: string;
}

/** An `HttpConnection` with an access token, time limits and hang detection. */
export interface TimedConnection {
  /** The name of the connection in error messages. */
  readonly name: string;
  /**
   * @throws NoResponse; RequestRejected if the body or a header value cannot be sent, or another region has
   *   responded
   */
  call(call: HttpCall): Promise<HttpResponse>;
  /**
   * Resolves when the headers have arrived. The body has no timeout; the caller reads it.
   *
   * @throws as `call`
   */
  open(call: HttpCall): Promise<HttpStream>;
  /** See `HangDetector`. */
  hangs(): number;
  /** Calls in progress fail. */
  close(): void;
}

/** Connects to one address, with the access token and the time limits of each call. */
export function connectTimed(
  address: HttpAddress,
  tokenSource?: TokenSource,
  network = systemNetwork,
): TimedConnection {
  const { clock, connect, closed } = network;
  const { name } = address;
  const connection = connect(address);
  const healthTimeout = new HealthTimeout();
  const hangDetector = new HangDetector();

  const silent = ({ silenceMillis = Infinity, timeoutMillis }: HttpCall, message: string): Error => {
    // Behind a load balancer, idle sockets may lead to the same process.
    if (silenceMillis <= timeoutMillis) connection.closeIdleSockets();
    return new Error(message);
  };

  const send = (call: HttpCall, kind: HttpRequest['kind'], token: string | undefined): Promise<HttpStream> =>
    new Promise((resolve, reject) => {
      if (closed?.aborted) throw clientClosed();
      let limitMillis = kind === 'health' ? healthTimeout.atLeast(call.timeoutMillis) : limitMillisOf(call);
      const request = { beganMillis: clock.monotonicMillis() };
      let isAbandoned = false;
      const pending = connection.send({
        kind,
        method: call.method,
        path: call.path,
        headers: call.headers,
        json: call.body === undefined ? call.json : encodeBody(call.body),
        token,
        signal: call.signal,
        // The kernel and proxies take megabytes at once, so the progress of an upload is not visible.
        onUpload(millis) {
          cancel();
          cancel = startTimeLimit(clock, (limitMillis += millis), late);
        },
        onResponse(response, wasConnected) {
          cancel();
          // A load balancer that responds by itself may be nearer than the region.
          if ('atoll-region' in response.headers) {
            if (!wasConnected) healthTimeout.noteResponse(clock.monotonicMillis() - request.beganMillis);
            if (kind === 'health') hangDetector.noteResponse(request);
          }
          if (isAbandoned) response.destroy();
          else resolve(response);
        },
        onError(error) {
          cancel();
          reject(error);
        },
      });
      const late = (): void => {
        const error = silent(call, `no response within ${limitMillis} ms`);
        if (kind !== 'health') return pending.destroy(error);
        // The caller does not wait, but the request continues: its response shows the distance, and that its
        // process does not hang.
        isAbandoned = true;
        pending.abandon(error);
        hangDetector.noteLate(request);
        cancel = clock.after(lateHealthMillisMax, () => pending.destroy(error), true);
      };
      let cancel = startTimeLimit(clock, limitMillis, late);
    });

  const open = (call: HttpCall, kind: HttpRequest['kind']): Promise<HttpStream> => {
    if (typeof tokenSource !== 'function') return send(call, kind, tokenSource);
    if (kind === 'health' || closed?.aborted) return send(call, kind, undefined);
    return sendWithToken(network, tokenSource, (token) => send(call, kind, token));
  };

  const readAll = async (response: HttpStream, call: HttpCall): Promise<string> => {
    const { headers } = response;
    const { onProgress, onLine } = call;
    const chunks: Buffer[] = [];
    const readLines = (chunk: Buffer): void => {
      const end = chunk.lastIndexOf('\n');
      if (end < 0) return void chunks.push(chunk);
      const text = Buffer.concat([...chunks.splice(0), chunk.subarray(0, end)]).toString('utf8');
      chunks.push(chunk.subarray(end + 1));
      for (const line of text.split('\n')) onLine?.(line);
    };
    const hasLines = onLine !== undefined && headers['content-type']?.startsWith(linesMediaType) === true;
    const limitMillis = limitMillisOf(call);
    const stopped = () => response.destroy(silent(call, `the response stalled for ${limitMillis} ms`));
    // Most responses arrive together with their headers.
    const watch = () => (response.complete ? undefined : startTimeLimit(clock, limitMillis, stopped));
    let cancel = watch();
    const receive = (chunk: Buffer): void => {
      try {
        if (hasLines) readLines(chunk);
        else chunks.push(chunk);
      } catch (error) {
        return response.destroy(error as Error);
      }
      cancel?.();
      cancel = watch();
      if (!response.complete) onProgress?.();
    };
    try {
      await new Promise((resolve, reject) => {
        if (response.destroyed) reject(response.errored ?? new Error('the response has ended early'));
        else response.on('error', reject).on('end', resolve).on('data', receive);
      });
    } finally {
      cancel?.();
    }
    return Buffer.concat(chunks).toString('utf8');
  };

  return {
    name,
    hangs: () => hangDetector.hangs,
    open: (call) => open(call, call.isHealthRequest === true ? 'health' : 'feed'),
    async call(call) {
      const response = await open(call, 'call');
      call.onHeaders?.(response.headers);
      try {
        const text = await readAll(response, call);
        return { status: response.statusCode ?? 0, headers: response.headers, text };
      } catch (error) {
        const { code, message } = error as NodeJS.ErrnoException;
        const Failure = code === 'ECONNRESET' && !call.signal?.aborted ? ConnectionFailed : NoResponse;
        throw new Failure(`${name}: ${message}`, true, { cause: error });
      }
    },
    close: () => connection.close(),
  };
}

function limitMillisOf({ timeoutMillis, silenceMillis = Infinity }: HttpCall): number {
  return Math.min(timeoutMillis, silenceMillis);
}

/** Several addresses of one region. After a call without a response, the next address gets the calls. */
export function connectAny(
  {
    url,
    otherUrls = [],
    token,
  }: {
    readonly url: string;
    readonly otherUrls?: readonly string[] | undefined;
    readonly token?: TokenSource | undefined;
  },
  expected: ExpectedRegion,
  network = systemNetwork,
): TimedConnection {
  const connect = (one: string) =>
    connectTimed({ url: one, name: `${expected.region} at ${one}`, expected }, token, network);
  let current = connect(url);
  if (otherUrls.length === 0) return current;
  const others = otherUrls.map(connect);
  const use = async <T>(send: (connection: TimedConnection) => Promise<T>): Promise<T> => {
    const used = current;
    try {
      return await send(used);
    } catch (error) {
      if (error instanceof NoResponse && used === current) {
        others.push(used);
        current = others.shift() ?? used;
      }
      throw error;
    }
  };
  return {
    get name() {
      return current.name;
    },
    call: (call) => use((connection) => connection.call(call)),
    open: (call) => use((connection) => connection.open(call)),
    hangs: () => others.reduce((sum, other) => sum + other.hangs(), current.hangs()),
    close: () => [current, ...others].forEach((connection) => connection.close()),
  };
}

/** @throws RequestRejected */
export function encodeBody(body: unknown): string {
  try {
    return exactJson(body);
  } catch (error) {
    const { message } = error as Error;
    const advice = message.endsWith('Symbol')
      ? '; serverTime() cannot be a part of a value: give it a field of its own'
      : '';
    throw notSent('invalid_value', `expected JSON: ${message}${advice}`);
  }
}
