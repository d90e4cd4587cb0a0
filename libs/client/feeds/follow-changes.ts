import type { ChangeNotification, FeedQuery } from '@atoll/api/types.js';
import { AtollError } from '../base/errors.js';
import type { Failover } from '../failover/failover.js';
import type { Feed } from '../region/open-feed.js';
import type { RegionClient } from '../region/region-client.js';
import { missesDeletes } from './relist.js';

/** A region that sends no change for this time is asked whether it still serves. */
const silenceMillis = 1_000;
const reconnectMillis = 100;
/** Ends the attempts to open a feed that has no reader any more. */
const stopped = new Error('the feed was stopped');

interface FollowRules<T> {
  /**
   * The query of each connection.
   *
   * @param position how far the earlier connections have come; absent for the first
   */
  readonly queryAfter: (position: string | undefined) => FeedQuery;
  /** Other notifications are left out. */
  readonly isNew?: (notification: ChangeNotification) => boolean;
  /** Yields the items to deliver before the first connection, and returns the first position. */
  readonly begin?: (() => AsyncGenerator<T, string>) | undefined;
  readonly convert: (notification: ChangeNotification) => T;
  /**
   * Yields the items to deliver when a position has expired, and returns the next position. Default: no
   * items.
   */
  readonly recover?: (expired: string | undefined) => AsyncGenerator<T, string>;
  /** Called before the first notification of each connection. */
  readonly onOpen?: (region: RegionClient) => void;
  /** Called when a connection has ended, or could not be opened. */
  readonly onClose?: () => void;
}

/**
 * The notifications of a feed that moves to another region when its region fails. While no region serves, it
 * waits.
 *
 * @throws AtollError if a region rejects the feed for good
 */
export function followChanges<T>(
  failover: Failover,
  { queryAfter, isNew = () => true, begin, convert, recover, onOpen, onClose }: FollowRules<T>,
): AsyncIterableIterator<T> {
  let running: { readonly region: RegionClient; readonly feed: Feed } | undefined;
  const { clock } = failover;
  let isStopped = false;
  let lastMillis = 0;

  /** Breaks the connection if the region does not serve. It may still send the comments of an idle feed. */
  const watch = async (watched: NonNullable<typeof running>): Promise<void> => {
    const shouldReconnect = failover.watchFeed(watched.region, silenceMillis);
    while (running === watched && !isStopped && !failover.isClosed) {
      await failover.sleep(silenceMillis, true);
      const isSilent = clock.monotonicMillis() - lastMillis >= silenceMillis;
      if (running !== watched || !isSilent) continue;
      if (await shouldReconnect()) watched.feed.stop();
    }
  };

  const items = (async function* (): AsyncGenerator<T> {
    let after: string | undefined;
    let isExpired = false;
    while (!isStopped) {
      try {
        if (begin) after ??= yield* begin();
        if (isExpired) after = recover && (yield* recover(after));
        isExpired = false;
        running = await failover.call(async (region, signal) => {
          if (isStopped) throw stopped;
          return { region, feed: await openOwnFeed(region, queryAfter(after), signal) };
        });
        if (isStopped) return;
        after ??= running.feed.start;
        lastMillis = clock.monotonicMillis();
        void watch(running);
        onOpen?.(running.region);
        for await (const notification of running.feed) {
          if (isStopped) return;
          if (isNew(notification)) yield convert(notification);
          after = notification.position;
          lastMillis = clock.monotonicMillis();
        }
      } catch (error) {
        if (error === stopped) return;
        if (recover && missesDeletes(error)) throw error;
        if (error instanceof AtollError && error.code === 'position_expired') isExpired = true;
        else if (!(error instanceof AtollError && error.retryable)) throw error;
      } finally {
        running?.feed.stop();
        running = undefined;
        if (!isStopped) onClose?.();
      }
      if (!isStopped) await failover.sleep(reconnectMillis);
    }
  })();

  return {
    next: () => items.next(),
    // A generator would wait for its next notification first, which may never come.
    return: async () => {
      isStopped = true;
      running?.feed.stop();
      await items.return(undefined);
      return { done: true, value: undefined };
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}

/** Other calls share the signal of the attempt. If it ends them later, the open feed must continue. */
async function openOwnFeed(region: RegionClient, query: FeedQuery, signal: AbortSignal): Promise<Feed> {
  const opening = new AbortController();
  const abort = (): void => opening.abort(signal.reason);
  signal.addEventListener('abort', abort);
  try {
    return await region.changes(query, { signal: opening.signal });
  } finally {
    signal.removeEventListener('abort', abort);
  }
}
