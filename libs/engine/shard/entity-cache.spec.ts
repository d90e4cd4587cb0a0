import { expect, test } from 'vitest';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Event } from '@atoll/core/events/event.js';
import { lastWriterWins } from '@atoll/core/crdt/policies.js';
import { encodeEntity } from '@atoll/core/entity/entity-state.js';
import { eventOf, entityTypeOf, vectorOf } from '@atoll/test/properties/make-event.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { EntityCache, type CachedEntity } from './entity-cache.js';

const type = entityTypeOf({ name: lastWriterWins() }, 'update-wins');
const first: Event = eventOf('us:1', { changes: [['name:lww', { value: 'tea' }]] });
const second: Event = eventOf('us:2', { context: 'us:1', changes: [['name:lww', { value: 'rum' }]] });
const state = replayLog(type, [first, second]);
const text = canonicalText(encodeEntity(state));

function cached(id: string, changes: Partial<CachedEntity> = {}): CachedEntity {
  return { entity: { type: type.name, id }, shard: 0, state, text, ...changes };
}

/** Has room for a few decoded entities and about a hundred encoded ones. */
function small(): EntityCache {
  return new EntityCache({ bytesMax: 16 * 4_000, largeEntityBytes: 1_000 });
}

function fill(cache: EntityCache, from: number, to: number): void {
  for (let at = from; at < to; at += 1) cache.set(`filler ${at}`, cached(String(at)));
}

test('decodes an entity again that was encoded after a while without use', () => {
  const cache = small();
  const before = cached('a', { shard: 3 });
  cache.set('a', before);
  fill(cache, 0, 20);
  const after = cache.get('a');
  expect(after?.state).not.toBe(state);
  expect(after).toMatchObject({ entity: before.entity, shard: 3 });
  expect(canonicalText(encodeEntity(after?.state ?? state))).toBe(text);
  expect(cache.get('a')).toBe(after);
});

test('replaces an encoded entity when it is set again', () => {
  const cache = small();
  cache.set('a', cached('a'));
  fill(cache, 0, 20);
  const older = replayLog(type, [first]);
  cache.set('a', cached('a', { state: older, text: canonicalText(encodeEntity(older)) }));
  fill(cache, 20, 40);
  expect(cache.get('a')?.state.seen).toEqual(vectorOf('us:1'));
});

test('drops the least recently used entities at the limit', () => {
  const cache = small();
  cache.set('old', cached('old'));
  cache.set('used', cached('used'));
  for (let at = 0; at < 1000; at += 20) {
    fill(cache, at, at + 20);
    expect(cache.get('used')).toBeDefined();
    expect(cache.bytes).toBeLessThanOrEqual(16 * 4_000 + 4_000);
  }
  expect(cache.get('old')).toBeUndefined();
});

test('drops decoded and encoded entities of a lost shard', () => {
  const cache = small();
  cache.set('encoded', cached('encoded', { shard: 1 }));
  cache.set('other', cached('other'));
  fill(cache, 0, 20);
  cache.set('decoded', cached('decoded', { shard: 1 }));
  cache.lost(1);
  expect([cache.get('encoded'), cache.get('decoded')]).toEqual([undefined, undefined]);
  expect(cache.get('other')).toBeDefined();
});

test('has a size of 0 when it is empty again', () => {
  const cache = small();
  cache.set('a', cached('a', { shard: 1 }));
  fill(cache, 0, 50);
  cache.lost(0);
  cache.lost(1);
  expect(cache.bytes).toBe(0);
});

test('keeps large entities decoded, in the memory of encoded ones', () => {
  const cache = small();
  fill(cache, 0, 500);
  const large = cache.set('large', cached('large', { text: text.padEnd(8_000) }));
  fill(cache, 500, 1_000);
  expect(cache.get('large')).toBe(large);
  expect(cache.bytes).toBeLessThanOrEqual(16 * 4_000);
});

test('counts the JSON of an entity at its real size, and keeps it only for the same state', () => {
  const cache = small();
  cache.set('a', cached('a'));
  const sizes = ['x', '\u20ac'].map((character) => {
    cache.keepJson('a', state, { type, json: character.repeat(500) });
    return cache.bytes;
  });
  expect(sizes[1]! - sizes[0]!).toBe(500);
  cache.setChanged('a', cached('a', { state: replayLog(type, [first]) }));
  cache.keepJson('a', state, { type, json: 'of the state before' });
  expect(cache.get('a')?.kept).toBeUndefined();
});

test('keeps an entity decoded that is in use, during a scan of encoded ones', () => {
  const cache = small();
  for (let at = 0; at < 16; at += 1) cache.setChanged(`scanned ${at}`, cached(String(at)));
  cache.set('a', cached('a'));
  for (let at = 0; at < 16; at += 1) expect(cache.get(`scanned ${at}`)?.text).toBe(text);
  expect(cache.get('a')?.state).toBe(state);
});
