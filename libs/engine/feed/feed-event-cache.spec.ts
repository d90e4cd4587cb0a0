import { describe, expect, test } from 'vitest';
import type { StoredEvent } from '@atoll/core/events/event.js';
import { eventOf } from '@atoll/test/properties/make-event.js';
import { FeedEventCache } from './feed-event-cache.js';

const event = (actor: string, seq: number, bytes = 10): StoredEvent => ({
  event: { ...eventOf('us:1'), dot: { actor, seq } },
  bytes: new Uint8Array(bytes),
  hash: '',
});
const seqsOf = (events: readonly StoredEvent[] | undefined): readonly number[] | undefined =>
  events?.map(({ event: { dot } }) => dot.seq);

describe('FeedEventCache', () => {
  test('keeps events per shard and actor while there is a feed', () => {
    const cache = new FeedEventCache(100_000);
    cache.committed(0, [event('eu~1', 1)]);
    expect(cache.range(0, 'eu~1', { from: 1, to: 1 })).toBeUndefined();

    const removeFeed = cache.addFeed(() => 0);
    cache.committed(0, [event('eu~1', 2), event('us~1', 7), event('eu~1', 3)]);
    expect(seqsOf(cache.range(0, 'eu~1', { from: 2, to: 3 }))).toEqual([2, 3]);
    expect(seqsOf(cache.range(0, 'us~1', { from: 7, to: 7 }))).toEqual([7]);
    expect(cache.range(1, 'eu~1', { from: 2, to: 3 })).toBeUndefined();

    removeFeed();
    expect(cache.range(0, 'eu~1', { from: 2, to: 3 })).toBeUndefined();
  });

  test('returns nothing for events that are older, of a lost shard, or beyond the limit', () => {
    const cache = new FeedEventCache(10_000);
    cache.addFeed(() => 0);
    cache.committed(0, [event('eu~1', 5)]);
    expect(cache.range(0, 'eu~1', { from: 4, to: 5 })).toBeUndefined();
    for (let seq = 6; seq < 40; seq += 1) cache.committed(0, [event('eu~1', seq)]);
    expect(cache.range(0, 'eu~1', { from: 5, to: 39 })).toBeUndefined();
    expect(seqsOf(cache.range(0, 'eu~1', { from: 38, to: 39 }))).toEqual([38, 39]);
    cache.lost(0);
    expect(cache.range(0, 'eu~1', { from: 38, to: 39 })).toBeUndefined();
  });

  test('drops events that all feeds have delivered', () => {
    const cache = new FeedEventCache(100_000);
    let fast = 0;
    let slow = 0;
    cache.addFeed(() => fast);
    const removeFeed = cache.addFeed((shard) => (shard === 0 ? slow : Infinity));
    const commit = (from: number, to: number): void => {
      for (let seq = from; seq <= to; seq += 1) cache.committed(0, [event('eu~1', seq)]);
    };
    commit(1, 20);
    [fast, slow] = [20, 10];
    commit(21, 40);
    expect(cache.range(0, 'eu~1', { from: 10, to: 40 })).toBeUndefined();
    expect(seqsOf(cache.range(0, 'eu~1', { from: 11, to: 40 }))).toHaveLength(30);

    removeFeed();
    commit(41, 48);
    expect(cache.range(0, 'eu~1', { from: 20, to: 48 })).toBeUndefined();
    expect(seqsOf(cache.range(0, 'eu~1', { from: 21, to: 48 }))).toHaveLength(28);
  });

  test('drops older events if a new one does not follow them', () => {
    const cache = new FeedEventCache(100_000);
    cache.addFeed(() => 0);
    cache.committed(0, [event('eu~1', 1), event('eu~1', 2)]);
    cache.committed(0, [event('eu~1', 9)]);
    expect(cache.range(0, 'eu~1', { from: 2, to: 9 })).toBeUndefined();
    expect(seqsOf(cache.range(0, 'eu~1', { from: 9, to: 9 }))).toEqual([9]);
  });
});
