import { expect, test } from 'vitest';
import { collectGarbage } from '@atoll/test/collect-garbage.js';
import { SecondChanceCache } from './second-chance-cache.js';

const sized = (bytes: number) => ({ bytes });

function cacheOf(bytesMax: number) {
  const evicted: string[] = [];
  return {
    map: new SecondChanceCache<{ bytes: number }>(bytesMax, (key) => evicted.push(key)),
    evicted,
  };
}

test('a new entry beyond the limit evicts the oldest one', () => {
  const { map, evicted } = cacheOf(100);
  for (let at = 0; at < 1000; at += 1) {
    map.set(`entry ${at}`, sized(10));
    expect(evicted).toHaveLength(Math.max(0, at - 9));
  }
  expect(evicted).toEqual(Array.from({ length: 990 }, (_, at) => `entry ${at}`));
  expect(map.bytes).toBe(100);
});

test('an entry that is read stays longer than unused ones', () => {
  const { map, evicted } = cacheOf(100);
  map.set('used', sized(10));
  for (let at = 0; at < 1000; at += 1) {
    map.set(`entry ${at}`, sized(10));
    expect(map.get('used')).toBeDefined();
  }
  expect(evicted).not.toContain('used');
});

test('the newest entry stays even if it is larger than the limit', () => {
  const { map, evicted } = cacheOf(100);
  map.set('small', sized(10));
  map.set('large', sized(500));
  expect(evicted).toEqual(['small']);
  expect([map.get('large')?.bytes, map.bytes]).toEqual([500, 500]);
});

test('a replaced or removed entry no longer counts towards the limit', () => {
  const { map, evicted } = cacheOf(100);
  expect(map.set('a', sized(60))).toBe(false);
  expect(map.set('a', sized(20))).toBe(true);
  map.set('b', sized(30));
  map.set('c', sized(40));
  expect(map.remove('b')?.bytes).toBe(30);
  expect(map.remove('b')).toBeUndefined();
  map.removeWhere(({ bytes }) => bytes === 40);
  expect([map.bytes, evicted]).toEqual([20, []]);
});

test.each([
  ['has never reached its limit', 0],
  ['has evicted entries before', 50],
])('a cache that %s keeps no removed entry in memory', async (_history, evictions) => {
  const { map } = cacheOf(1_000);
  for (let at = 0; at < evictions; at += 1) map.set(`large ${at}`, sized(600));
  map.removeWhere(() => true);
  const entries = Array.from({ length: 20_000 }, (_, at) => {
    const entry = sized(1);
    map.remove(`entry ${at % 500}`);
    map.set(`entry ${at % 500}`, entry);
    return new WeakRef(entry);
  });
  await collectGarbage();
  expect(entries.filter((entry) => entry.deref() !== undefined).length).toBe(500);
  expect(map.bytes).toBe(500);
});
