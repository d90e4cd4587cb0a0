import { messageOf } from '@atoll/core/errors.js';
import type { Clock } from '../clock.js';
import { NoResponse } from '../errors.js';
import type { HttpStream } from './http-connection.js';

/** An access token, or a function that returns the present one. */
export type TokenSource = string | (() => string | Promise<string>);
type TokenFunction = Exclude<TokenSource, string>;

/** All calls wait for the function, so one that hangs must not block them for ever. */
const tokenMillisMax = 5_000;

/** An application can cause many denials, and the function may call an issuer. */
const renewalMillisMin = 5_000;

/** The time of the last call of `renewToken` that has asked the function. */
const renewals = new WeakMap<TokenFunction, number>();

/** All connections with the same function share its result. */
const tokens = new WeakMap<TokenFunction, Promise<string>>();

/**
 * Sends a request with the last result of the function. After the status 401 it asks the function again, and
 * sends the request once more. A region executes nothing of a request that it rejects with that status.
 *
 * @throws NoResponse if the function fails, so the call is retried
 */
export async function sendWithToken(
  clock: Clock,
  source: TokenFunction,
  send: (token: string) => Promise<HttpStream>,
): Promise<HttpStream> {
  const token = cachedToken(clock, source);
  const response = await send(await token);
  if (response.statusCode !== 401) return response;
  response.resume();
  return send(await cachedToken(clock, source, token));
}

/**
 * Call it after `permission_denied`. The token is valid, so it would stay in use although the function has
 * one with more permissions by now. Calls do not wait for the function, and keep the old token if it fails.
 */
export function renewToken(clock: Clock, source: TokenSource | undefined): void {
  if (typeof source !== 'function') return;
  const now = clock.monotonicMillis();
  if (now - (renewals.get(source) ?? -Infinity) < renewalMillisMin) return;
  renewals.set(source, now);
  const denied = tokens.get(source);
  const asked = ask(clock, source);
  asked.then(
    () => tokens.get(source) === denied && tokens.set(source, asked),
    () => undefined,
  );
}

/** All requests that were rejected with the same token cause one call of the function. */
function cachedToken(clock: Clock, source: TokenFunction, rejected?: Promise<string>): Promise<string> {
  const known = tokens.get(source);
  if (known !== undefined && known !== rejected) return known;
  const asked = ask(clock, source);
  tokens.set(source, asked);
  asked.catch(() => tokens.delete(source));
  return asked;
}

async function ask(clock: Clock, source: TokenFunction): Promise<string> {
  let cancel: (() => void) | undefined;
  const late = new Promise<never>((_, reject) => {
    cancel = clock.after(tokenMillisMax, () => reject(new Error(`no result within ${tokenMillisMax} ms`)));
  });
  try {
    // A file usually ends with a line break.
    return (await Promise.race([source(), late])).trim();
  } catch (cause) {
    throw new NoResponse(`the function for the access token has failed: ${messageOf(cause)}`, false, {
      cause,
    });
  } finally {
    cancel?.();
  }
}
