import { AsyncResource } from 'node:async_hooks';
import type { ChangeNotification } from '@atoll/api/types.js';
import type { Failover } from '../failover/failover.js';
import type { RegionClient } from '../region/region-client.js';
import { followChanges } from './follow-changes.js';

/**
 * A receiver of change notifications. Its methods must not wait or throw: all listeners of a type share one
 * connection.
 */
export interface FeedListener {
  /**
   * True if the listener uses values. Until a listener of the type does, the `value` of each notification is
   * `null`.
   */
  readonly needsValues: boolean;
  /**
   * Notifications now come from this region, for all that it applies from now on. Earlier changes may have
   * had no notification.
   */
  onOpen(region: RegionClient): void;
  onChangeNotification(notification: ChangeNotification): void;
  /** The connection has failed. No notifications come until the next `onOpen`. */
  onClose?(): void;
  /**
   * No further call follows.
   *
   * @param error absent if the client was closed
   */
  onEnd(error?: unknown): void;
}

interface SharedFeed {
  notifications?: AsyncIterableIterator<ChangeNotification>;
  hasValues: boolean;
  readonly listeners: Set<FeedListener>;
  /** The region that serves the feed. Absent while there is no connection. */
  region?: RegionClient | undefined;
}

/**
 * One feed per type for all listeners of a client, while there are any. A region allows few feeds, and each
 * reads all events.
 */
export class SharedFeeds {
  private readonly feeds = new Map<string, SharedFeed>();
  /** A feed serves all requests, so it must not run in the async context of the first one. */
  private readonly asyncContext = new AsyncResource('atoll.feeds');

  constructor(private readonly failover: Failover) {}

  /** @returns a function that removes the listener */
  listen(type: string, listener: FeedListener): () => void {
    const feed = this.feeds.get(type) ?? { listeners: new Set(), hasValues: false };
    this.feeds.set(type, feed);
    if (feed.notifications === undefined || (listener.needsValues && !feed.hasValues))
      this.asyncContext.runInAsyncScope(() => this.open(type, feed, listener.needsValues));
    feed.listeners.add(listener);
    if (feed.region !== undefined) listener.onOpen(feed.region);
    return () => {
      if (feed.listeners.delete(listener) && feed.listeners.size === 0) this.end(type, feed);
    };
  }

  close(): void {
    for (const [type, feed] of this.feeds) this.end(type, feed);
  }

  /** Replaces the connection, if there is one. */
  private open(type: string, feed: SharedFeed, hasValues: boolean): void {
    void feed.notifications?.return?.();
    feed.region = undefined;
    const notifications = followChanges(this.failover, {
      // Not after the last notification: a region that is behind would send nothing for the changes before
      // it.
      queryAfter: () => ({ type, values: hasValues }),
      convert: (notification) => notification,
      onOpen: (region) => {
        feed.region = region;
        for (const listener of feed.listeners) listener.onOpen(region);
      },
      onClose: () => {
        feed.region = undefined;
        for (const listener of feed.listeners) listener.onClose?.();
      },
    });
    feed.notifications = notifications;
    feed.hasValues = hasValues;
    this.distribute(notifications, feed).catch((error: unknown) => {
      if (feed.notifications === notifications) this.end(type, feed, error);
    });
  }

  private async distribute(
    notifications: AsyncIterable<ChangeNotification>,
    { listeners }: SharedFeed,
  ): Promise<void> {
    for await (const notification of notifications)
      for (const listener of listeners) listener.onChangeNotification(notification);
  }

  private end(type: string, feed: SharedFeed, error?: unknown): void {
    if (this.feeds.get(type) !== feed) return;
    this.feeds.delete(type);
    void feed.notifications?.return?.();
    for (const listener of feed.listeners) listener.onEnd(error);
    feed.listeners.clear();
  }
}
