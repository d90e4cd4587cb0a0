/// <reference lib="dom" />
import { parseTrustedJson } from '@atoll/core/encoding/parse-json.js';
import { createIndexedStore, createNotes, requestPersistence } from './browser-storage.js';
import { createMemoryStore, type Environment, type TabMessage } from './environment.js';
import { keyOf } from './entity/record.js';
import type { BrowserSchema } from './types.js';
import { heartbeatMillis, type SyncResponse, type WatchEvent } from './wire.js';

type HeaderValues = Readonly<Record<string, string>>;

/** The options of `connectLive`. */
export interface LiveOptions<S = unknown> {
  /** The path or URL of the service's `LiveController`, for example `/live`. */
  readonly url: string;
  /** The id of the user who is signed in. The service compares it with the authenticated one. */
  readonly user: string | number;
  /**
   * The JSON file that `atoll schema browser` writes. With it, each value has the fields that the code
   * expects. Without it, a release that is first opened while its service or region is unreachable gets the
   * stored values of the last release.
   */
  readonly schema?: BrowserSchema<S>;
  /** Called for each request, for example to add `Authorization`. */
  readonly headers?: () => HeaderValues | Promise<HeaderValues>;
  /**
   * The option `credentials` of `fetch`. Default: `same-origin`. Cookies for another origin need `include`.
   */
  readonly credentials?: 'omit' | 'same-origin' | 'include';
}

/**
 * The environment of a tab. Without IndexedDB or Web Locks, as in server-side rendering, it shares nothing
 * and opens nothing.
 */
export function createBrowserEnvironment({
  url,
  user,
  headers,
  credentials,
}: Omit<LiveOptions, 'schema'>): Environment {
  const base = url.replace(/\/+$/, '');
  const name = `atoll-live ${base} ${user}`;
  const channel = openChannel(name);
  const askUser = (event: Event): void => event.preventDefault();
  let onStoreClosed: (() => void) | undefined;
  let hasChanges = false;

  async function post(route: string, body: unknown, signal: AbortSignal): Promise<Response> {
    const aborted = new Promise<never>((_, reject) => signal.addEventListener('abort', reject));
    const own = await Promise.race([aborted, (async () => headers?.())()]);
    const all = new Headers(own);
    all.set('content-type', 'application/json');
    const request = { method: 'POST', headers: all, body: JSON.stringify(body), credentials, signal };
    return fetch(`${base}/${route}`, request);
  }

  return {
    async sync(request, signal, onProgress) {
      const stopActivity = channel && showActivity(`${name} ${keyOf(request)}`);
      try {
        const response = await post('sync', request, signal);
        let text = '';
        await readBody(response.body, onProgress, (part) => (text += part));
        if (!response.ok) return { status: response.status };
        const body = parseTrustedJson(text) as SyncResponse;
        // A gateway can answer with 200 and JSON of its own.
        return 'outcomes' in body || 'denied' in body || 'erased' in body ? body : { status: 0 };
      } finally {
        stopActivity?.();
      }
    },
    async watch(request, onEvent, signal, onProgress) {
      const { ok, status, body } = await post('watch', request, signal);
      if (!ok || body === null) return { status };
      await readBody(body, onProgress, eventParser(onEvent));
      return undefined;
    },
    store: channel ? createIndexedStore(name, () => onStoreClosed?.()) : createMemoryStore(),
    // A new version of the first database would close it in the tabs of earlier releases.
    listStore: channel ? createIndexedStore(`atoll-lists ${base} ${user}`) : createMemoryStore(),
    notes: createNotes(name, channel !== undefined),
    askBeforeLeaving: (isOn) =>
      globalThis[isOn ? 'addEventListener' : 'removeEventListener']?.('beforeunload', askUser),
    keepData() {
      if (channel && !hasChanges) requestPersistence();
      hasChanges = true;
    },
    lock: async (key, stealAfterMillis) => (channel ? lock(`${name} ${key}`, stealAfterMillis) : () => {}),
    broadcast: (message) => channel?.postMessage(message),
    listen(onMessage, onWake, onStoreLost) {
      onStoreClosed = onStoreLost;
      const listening = new AbortController();
      const options = { signal: listening.signal };
      channel?.addEventListener('message', ({ data }) => onMessage(data as TabMessage));
      globalThis.document?.addEventListener('visibilitychange', onWake, options);
      for (const event of ['online', 'offline']) globalThis.addEventListener?.(event, onWake, options);
      return () => {
        onStoreClosed = undefined;
        listening.abort();
        channel?.close();
      };
    },
    isVisible: () => globalThis.document?.visibilityState !== 'hidden',
    wallMillis: () => Date.now(),
    after(millis, callback) {
      const timer = setTimeout(callback, millis);
      return () => clearTimeout(timer);
    },
    random: () => (crypto.getRandomValues(new Uint32Array(1))[0] ?? 0) / 2 ** 32,
    report: (error) => console.error(error),
  };
}

/** `undefined` if the tabs cannot share their records. */
function openChannel(name: string): BroadcastChannel | undefined {
  try {
    return indexedDB && navigator.locks && new BroadcastChannel(name);
  } catch {
    // A server has no `indexedDB`. Firefox denies access to the channel if cookies are blocked.
    return undefined;
  }
}

async function readBody(
  body: Response['body'],
  onProgress: () => void,
  onPart: (text: string) => void,
): Promise<void> {
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let read = await reader?.read(); read && !read.done; read = await reader?.read()) {
    onProgress();
    onPart(read.value);
  }
}

function eventParser(onEvent: (event: WatchEvent) => void): (text: string) => void {
  let rest = '';
  return (text) => {
    const lines = text.split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? '';
    for (const line of lines)
      if (line.startsWith('data:')) onEvent(parseTrustedJson(line.slice(5)) as WatchEvent);
  };
}

/**
 * Shows other tabs that the holder of a lock is not frozen. They would otherwise take turns at discarding
 * each other's slow responses.
 */
function showActivity(lockName: string): () => void {
  const channel = new BroadcastChannel(lockName);
  const timer = setInterval(() => channel.postMessage(null), heartbeatMillis);
  return () => {
    clearInterval(timer);
    channel.close();
  };
}

function lock(name: string, stealAfterMillis: number): Promise<() => void> {
  const request = (options: LockOptions): Promise<() => void> =>
    new Promise((granted, failed) => {
      // A stolen lock rejects too. That has no effect, because it was granted before.
      navigator.locks.request(name, options, () => new Promise<void>(granted)).catch(failed);
    });
  const silence = new AbortController();
  const startTimer = () => setTimeout(() => silence.abort(), stealAfterMillis);
  let timer = startTimer();
  const activity = new BroadcastChannel(name);
  activity.onmessage = () => {
    clearTimeout(timer);
    timer = startTimer();
  };
  // A browser that blocks cookies rejects all locks. A record stays correct without one: only its latest
  // request counts.
  return request({ signal: silence.signal })
    .finally(() => {
      clearTimeout(timer);
      activity.close();
    })
    .catch(() => request({ steal: true }))
    .catch(() => () => {});
}
