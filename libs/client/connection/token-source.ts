import { messageOf } from '@atoll/core/errors.js';
import { startTimeLimit, type Clock } from '../base/clock.js';
import { NoResponse } from '../base/errors.js';
import type { HttpStream } from './http-connection.js';

/** An access token, or a function that returns the present one. */
export type TokenSource = string | (() => string | Promise<string>);
type TokenFunction = Exclude<TokenSource, string>;

interface Caller {
  readonly clock: Clock;
  /** Ends the wait for the function. */
  readonly closed?: AbortSignal;
}

/** All calls wait for the function, so one that hangs must not block them for ever. */
const tokenMillisMax = 5_000;

/** An application can cause many denials, and the function may call an issuer. */
const renewalMillisMin = 5_000;

/** The time of the last call of `renewToken` that has asked the function. */
const renewals = new WeakMap<TokenFunction, number>();

/** All connections with the same function share its result. */
const tokens = new WeakMap<TokenFunction, Promise<string>>();

const askerClosed = new Error('the client was closed');

/**
 * Sends a request with the last result of the function. After the status 401 it asks the function again, and
 * sends the request once more. A region executes nothing of a request that it rejects with that status.
 *
 * @throws NoResponse if the function fails, so the call is retried
 */
export async function sendWithToken(
  caller: Caller,
  source: TokenFunction,
  send: (token: string) => Promise<HttpStream>,
): Promise<HttpStream> {
  try {
    const token = cachedToken(caller, source);
    const response = await send(await token);
    if (response.statusCode !== 401) return response;
    response.resume();
    return await send(await cachedToken(caller, source, token));
  } catch (error) {
    // Another client has asked the same function, and was closed before the result. No region has failed.
    if ((error as Error).cause !== askerClosed || caller.closed?.aborted) throw error;
    return sendWithToken(caller, source, send);
  }
}

/**
 * Call it after `permission_denied`. The token is valid, so it would stay in use although the function has
 * one with more permissions by now. Calls do not wait for the function, and keep the old token if it fails.
 */
export function renewToken(caller: Caller, source: TokenSource | undefined): void {
  if (typeof source !== 'function') return;
  const now = caller.clock.monotonicMillis();
  if (now - (renewals.get(source) ?? -Infinity) < renewalMillisMin) return;
  renewals.set(source, now);
  const denied = tokens.get(source);
  const asked = ask(caller, source);
  asked.then(
    () => tokens.get(source) === denied && tokens.set(source, asked),
    () => undefined,
  );
}

/** All requests that were rejected with the same token cause one call of the function. */
function cachedToken(caller: Caller, source: TokenFunction, rejected?: Promise<string>): Promise<string> {
  const known = tokens.get(source);
  if (known !== undefined && known !== rejected) return known;
  const asked = ask(caller, source);
  tokens.set(source, asked);
  asked.catch(() => tokens.delete(source));
  return asked;
}

async function ask({ clock, closed }: Caller, source: TokenFunction): Promise<string> {
  let fail: (error: Error) => void;
  const late = new Promise<never>((_, reject) => (fail = reject));
  const cancel = startTimeLimit(clock, tokenMillisMax, () =>
    fail(new Error(`no result within ${tokenMillisMax} ms`)),
  );
  const onClose = () => fail(askerClosed);
  closed?.addEventListener('abort', onClose);
  try {
    // A file usually ends with a line break.
    return (await Promise.race([source(), late])).trim();
  } catch (cause) {
    throw new NoResponse(`the access token function failed: ${messageOf(cause)}`, false, {
      cause,
    });
  } finally {
    cancel();
    closed?.removeEventListener('abort', onClose);
  }
}
