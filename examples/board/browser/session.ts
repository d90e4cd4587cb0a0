import { useSyncExternalStore } from 'react';
import { connectLive, type Subscribable } from '@atoll/client/live';
import { findUser, type Boards, type Card } from '../model.js';
import schema from './live-schema.json' with { type: 'json' };

// The address has the user, so an offline reload needs no request to find out who is signed in.
export const me = findUser(new URLSearchParams(location.search).get('user'))!;
export const token = { Authorization: `Bearer ${me.id}` };

export const live = connectLive<Boards>({ url: '/live', user: me.id, schema, headers: () => token });
export const useLive = <T>(source: Subscribable<T>) => useSyncExternalStore(source.subscribe, source.current);
export const newId = () => `${me.team}:${crypto.randomUUID()}`;

const pause = (millis: number) => new Promise((resolve) => setTimeout(resolve, millis));

/** The cards with a request that has not ended. Unlike pending changes, requests do not survive a reload. */
let busyCards: readonly string[] = [];
const listeners = new Set<() => void>();
export const requests: Subscribable<readonly string[]> = {
  current: () => busyCards,
  subscribe(listener) {
    listeners.add(listener);
    return () => listeners.delete(listener);
  },
};
function setBusyCards(ids: readonly string[]) {
  busyCards = ids;
  for (const listener of listeners) listener();
}
addEventListener('beforeunload', (event) => busyCards.length > 0 && event.preventDefault());

/** Calls a route of the service for one card. Returns the reason for a rejection. */
export async function post(id: string, action: Action, values = {}): Promise<string | undefined> {
  if (live.current().state === 'offline') return 'Adding, deleting and restoring a card need a connection.';
  if (busyCards.includes(id)) return undefined;
  setBusyCards([...busyCards, id]);
  try {
    return await postUntilDecided(action === 'add' ? '/cards' : `/cards/${id}/${action}`, { id, ...values });
  } catch (error) {
    return (error as Error).message; // another tab has signed out
  } finally {
    setBusyCards(busyCards.filter((other) => other !== id));
  }
}

/** Retries the request while it can still succeed. */
async function postUntilDecided(path: string, values: object): Promise<string | undefined> {
  await live.saved();
  const headers = { ...token, 'Content-Type': 'application/json', 'Idempotency-Key': crypto.randomUUID() };
  const request = { method: 'POST', headers, body: JSON.stringify(values) };
  for (;;) {
    const response = await fetch(path, { ...request, signal: AbortSignal.timeout(30_000) }).catch(() => null);
    if (response?.ok) return undefined;
    const problem = await response?.json().catch(() => ({ message: response.statusText }));
    if (response && !(problem.retryable ?? response.status > 500)) return explain(problem);
    await pause(1_000);
  }
}

function explain({ code, message }: { code?: string; message: string }): string {
  // The service writes its messages for users. Those of Atoll, which have a code, are for developers.
  if (code === undefined) return message;
  if (code === 'mutation_reused' || code === 'precondition_failed')
    return 'Another user has changed this card in the meantime. Check it, and try again.';
  if (code !== 'insufficient_escrow') return 'The service has rejected this. Reload the page, and try again.';
  return live.team(me.team).current().value?.cardsLeft.value === 0
    ? 'Your team has used its quota of cards. Delete a card first.'
    : 'This region has used its share of the quota. Any rest is available while the regions are connected.';
}

/**
 * Sends a request like `post`, but shows the reason of a failure, and returns whether the request has
 * succeeded.
 */
export type Send = (id: string, action: Action, values?: Partial<Card>) => Promise<boolean>;
type Action = 'add' | 'delete' | 'restore' | 'erase';

const otherTabs = new BroadcastChannel(`sign-out ${me.id}`);
otherTabs.onmessage = forgetUser;

function forgetUser() {
  sessionStorage.clear();
  setBusyCards([]);
  location.replace('/');
}

export async function signOut() {
  // Ask before `clear`: a user who stays needs the stored boards.
  if (live.current().state !== 'offline') await Promise.race([live.saved(), pause(3_000)]);
  const discard = live.current().pending + busyCards.length > 0;
  if (discard && !confirm('Discard the changes that are not saved?')) return;
  await live.clear({ discard });
  // End the session on your server here. `clear` needs it to save the last changes.
  otherTabs.postMessage(null);
  forgetUser();
}
