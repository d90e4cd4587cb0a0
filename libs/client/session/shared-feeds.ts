import type { Notice } from '@atoll/api/types.js';
import type { Failover } from '../failover.js';
import type { RegionClient } from '../region-client.js';
import { followChanges } from './follow-changes.js';

/** Its methods must not wait or throw: all listeners of a type share one connection. */
export interface FeedListener {
  /** Notices now come from this region, for all that it applies from now on. Earlier changes may have had no notice. */
  onOpen(region: RegionClient): void;
  onNotice(notice: Notice): void;
  /** No further call follows. @param error absent if the client was closed */
  onEnd(error?: unknown): void;
}

interface SharedFeed {
  readonly notices: AsyncIterableIterator<Notice>;
  readonly listeners: Set<FeedListener>;
  /** Of the latest connection. */
  region?: RegionClient;
}

/** One feed per type for all listeners of a client, while there are any. A region allows few feeds, and each reads all events. */
export class SharedFeeds {
  private readonly feeds = new Map<string, SharedFeed>();

  constructor(private readonly failover: Failover) {}

  /** @returns a function that removes the listener */
  listen(type: string, listener: FeedListener): () => void {
    const feed = this.feeds.get(type) ?? this.open(type);
    feed.listeners.add(listener);
    if (feed.region !== undefined) listener.onOpen(feed.region);
    return () => {
      if (feed.listeners.delete(listener) && feed.listeners.size === 0) this.end(type, feed);
    };
  }

  close(): void {
    for (const [type, feed] of this.feeds) this.end(type, feed);
  }

  private open(type: string): SharedFeed {
    const feed: SharedFeed = {
      listeners: new Set(),
      notices: followChanges(this.failover, {
        // Not after the last notice: a region that is behind would send nothing for the changes before it.
        queryAfter: () => ({ type }),
        convert: (notice) => notice,
        onOpen: (region) => {
          feed.region = region;
          for (const listener of feed.listeners) listener.onOpen(region);
        },
      }),
    };
    this.feeds.set(type, feed);
    this.distribute(feed).catch((error: unknown) => this.end(type, feed, error));
    return feed;
  }

  private async distribute({ notices, listeners }: SharedFeed): Promise<void> {
    for await (const notice of notices) for (const listener of listeners) listener.onNotice(notice);
  }

  private end(type: string, feed: SharedFeed, error?: unknown): void {
    if (this.feeds.get(type) !== feed) return;
    this.feeds.delete(type);
    void feed.notices.return?.();
    for (const listener of feed.listeners) listener.onEnd(error);
    feed.listeners.clear();
  }
}
