import { once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { MessageEvent } from '@nestjs/common';
import { Observable } from 'rxjs';
import { currentScope } from './request-scope.js';

/**
 * The idle time before TCP keep-alive probes. Without them, a browser that has lost its network would hold an
 * idle feed for ever.
 */
const keepAliveMillis = 30_000;

/**
 * Sends each item to a browser: `@Sse() live() { return sse(session.order.follow(id)); }`. The next item is
 * taken when the browser has room for it, and none after it has left.
 *
 * The `position` of an item becomes the id of its event. A browser that connects again sends the last one as
 * `Last-Event-ID`, with which a session continues there: `session({ token: lastEventId, detached: true })`.
 */
export function sse<T extends object>(items: AsyncIterable<T>): Observable<MessageEvent> {
  // An observable cannot tell whether its events are being read.
  const response = currentScope.getStore()?.source.response;
  response?.socket?.setKeepAlive(true, keepAliveMillis);
  return new Observable((subscriber) => {
    const iterator = items[Symbol.asyncIterator]();
    const left = new AbortController();
    const read = async (): Promise<void> => {
      for (;;) {
        const { done, value } = await iterator.next();
        if (done === true || subscriber.closed) return subscriber.complete();
        const { position } = value as { readonly position?: string };
        subscriber.next({ data: value as T, ...(position !== undefined && { id: position }) });
        // The event is written in the next turn of the event loop.
        await nextTurn();
        if (response?.writableNeedDrain === true) await once(response, 'drain', { signal: left.signal });
      }
    };
    read().catch((error: unknown) => subscriber.error(error));
    return () => {
      left.abort();
      void iterator.return?.();
    };
  });
}
