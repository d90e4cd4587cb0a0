import { setMaxListeners } from 'node:events';
import type { Permission, Role } from '@atoll/api/operations/definition.js';
import type { Grant } from '../config/access-settings.js';

/** The sender of a request, and what its entry in the settings allows. */
export interface Caller {
  readonly name: string;
  readonly role: Role;
  /** Absent: the role applies to all types. */
  readonly types?: ReadonlyMap<string, Permission> | undefined;
  /** The user of a JWT, from the claim that its entry in the settings names. */
  readonly user?: string | undefined;
  /** Aborts when the token has to be checked again, because settings or keys have changed. */
  readonly revoked: AbortSignal;
  /** Wall time. Absent: the token does not expire. */
  readonly expiresMillis?: number;
}

export interface RevocableCaller {
  readonly caller: Caller;
  readonly revoke: () => void;
}

export function revocableCaller({ name, role, types }: Grant): RevocableCaller {
  const revocation = new AbortController();
  // Each feed listens.
  setMaxListeners(0, revocation.signal);
  return {
    caller: { name, role, types: types && new Map(Object.entries(types)), revoked: revocation.signal },
    revoke: () => revocation.abort(),
  };
}

export function hasAccessEnded({ revoked, expiresMillis = Infinity }: Caller): boolean {
  return revoked.aborted || Date.now() >= expiresMillis;
}

/** Node runs a longer timer at once. */
const timerMillisMax = 2 ** 31 - 1;

/**
 * Calls `end` when the token expires or is revoked, also if that has happened already.
 *
 * @returns a function that cancels this
 */
export function onAccessEnd({ revoked, expiresMillis }: Caller, end: () => void): () => void {
  if (revoked.aborted) end();
  revoked.addEventListener('abort', end);
  const timer =
    expiresMillis === undefined
      ? undefined
      : setTimeout(end, Math.min(Math.max(0, expiresMillis - Date.now()), timerMillisMax));
  return () => {
    clearTimeout(timer);
    revoked.removeEventListener('abort', end);
  };
}
