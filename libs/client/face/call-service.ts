/**
 * Calls to other services. A failed attempt says little: the callee may have written before its 500, and a
 * 401 of a retry says nothing about the first attempt. So each failure has an unknown outcome, unless the
 * caller has listed its status as a rejection.
 */
import { codeSays } from '@atoll/core/error-codes.js';
import { OutcomeUnknown } from '../base/errors.js';
import type { CallHeaders } from '../session/session-context.js';
import { sessionContextOf, type Session } from './session.js';
import { comparableText } from '../request/comparable-text.js';

/** A session of any schema. */
export type CallingSession = Pick<Session<unknown>, 'headersFor' | 'addToken'>;

/** The options of `callHttp`, which include those of `fetch`. */
export interface HttpCallOptions extends RequestInit {
  /**
   * The statuses with which the service says that no attempt of this call has taken effect, for example
   * `[412]`. Default: none. Even a 401 or a 429 proves nothing, because an earlier attempt may have
   * succeeded.
   */
  readonly rejections?: readonly number[];
}

interface ServiceCall<T> {
  readonly purpose: string;
  /** Distinguishes a retry from the next call with the same purpose. */
  readonly content: unknown;
  readonly rejections: readonly number[];
  readonly send: (headers: CallHeaders) => Promise<T>;
}

/** The session token and the failure in the response of another service, over HTTP or gRPC. */
export interface ServiceResponse {
  readonly token: string | null | undefined;
  /** `code` is the code of the callee's `AtollError`, if the response has one. */
  readonly failure?: { readonly status: number; readonly code: unknown; readonly cause: unknown };
}

/**
 * The default timeout of a call to another service. It is longer than the 15 seconds for which the callee
 * retries its own calls.
 */
export const callTimeoutMillis = 30_000;

/**
 * Calls another service with `fetch`. It sends `session.headersFor(purpose)`, and adds the token of the
 * response to the session. Without a `signal`, it waits 30 seconds. It does not retry. In a request with an
 * idempotency key, the next equal call after `OutcomeUnknown` has the same key.
 *
 * @returns the complete response, if its status is 2xx or one of `rejections`
 * @throws OutcomeUnknown after any other status, or without a response
 *
 * @example
 * ```ts
 * import { callHttp } from '@atoll/client';
 *
 * await callHttp(session, 'add gift', 'http://carts/42/gifts', { method: 'POST' });
 * const { value } = await session.cart.read('42', { consistency: 'session' }); // has the gift
 * ```
 */
export async function callHttp(
  session: CallingSession,
  purpose: string,
  url: string | URL,
  // A login page behind a redirect responds with 200, although nothing was written.
  { rejections = [], redirect = 'manual', ...init }: HttpCallOptions = {},
): Promise<Response> {
  // An invalid URL or option throws here, where it is certain that nothing was sent.
  const request = new Request(url, { ...init, redirect });
  const { response } = await callService(session, {
    purpose,
    content: [request.method, request.url, init.body],
    rejections,
    send: async (headers) => {
      for (const [name, value] of Object.entries(headers)) request.headers.set(name, value);
      const signal = init.signal ?? AbortSignal.timeout(callTimeoutMillis);
      // `fetch` uses the DNS lookups of Node, which share a few threads. So names that get no answer can
      // delay the other lookups of the service.
      return readResponse(await fetch(request, { signal }));
    },
  });
  return response;
}

/**
 * Buffers the body. If it broke off later, the caller would get an ordinary error, although the callee has
 * written.
 */
async function readResponse(streamed: Response): Promise<ServiceResponse & { readonly response: Response }> {
  const { ok, status, headers } = streamed;
  const response = new Response(streamed.body && (await streamed.arrayBuffer()), streamed);
  const token = headers.get('atoll-session');
  if (ok) return { response, token };
  const problem = (await response
    .clone()
    .json()
    .catch(() => null)) as { readonly code?: unknown } | null;
  const cause = new Error(`the service responded with status ${status}`, { cause: problem });
  return { response, token, failure: { status, code: problem?.code, cause } };
}

/**
 * One call over any transport.
 *
 * @throws OutcomeUnknown unless the call has succeeded, or was rejected
 */
export async function callService<T extends ServiceResponse>(
  session: CallingSession,
  { purpose, content, rejections, send }: ServiceCall<T>,
): Promise<T> {
  const { steps, sender, calls } = sessionContextOf(session);
  const text = sender.canBeRetried ? comparableText(content) : '';
  const call = async (): Promise<T> => {
    // The key depends on the order of the calls, so it is taken before the wait.
    let headers = session.headersFor(purpose);
    const given = headers['atoll-session'];
    if (given) headers = { ...headers, 'atoll-session': await calls.fitHeader(given) };
    try {
      const response = await send(headers);
      const { token, failure } = response;
      session.addToken(token, headers);
      if (failure && (!rejections.includes(failure.status) || codeSays(failure.code, 'mimicsRejection')))
        throw failure.cause;
      return response;
    } catch (cause) {
      throw new OutcomeUnknown(purpose, cause);
    }
  };
  return steps.run({ kind: 'call', purpose: String(purpose), content: text }, () => calls.runCall(call));
}
