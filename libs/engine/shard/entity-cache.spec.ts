import { expect, test } from 'vitest';
import { emptyVector, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Event } from '@atoll/core/events/event.js';
import { lastWriterWins } from '@atoll/core/crdt/policies.js';
import { encodeEntity } from '@atoll/core/entity/entity-state.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import { eventOf, entityTypeOf, vectorOf } from '@atoll/test/properties/make-event.js';
import { EntityCache, type CachedEntity } from './entity-cache.js';

const type = entityTypeOf({ name: lastWriterWins() }, 'update-wins');
const types = new Map([[type.name, type]]);
const first: Event = eventOf('us:1', { changes: [['name', { value: 'tea' }]] });
const second: Event = eventOf('us:2', { context: 'us:1', changes: [['name', { value: 'rum' }]] });
const state = rebuildFromLog(type, [first, second]);
const text = canonicalText(encodeEntity(type, state));

function cached(id: string, changes: Partial<CachedEntity> = {}): CachedEntity {
  return { entity: { type: type.name, id }, shard: 0, state, tailAbove: state.seen, tail: [], ...changes };
}

/** Has room for a few decoded entities and about a hundred encoded ones. */
function small(stable: VersionVector = emptyVector): EntityCache {
  return new EntityCache({ bytesMax: 16 * 4_000, types, stable: () => stable });
}

function fill(cache: EntityCache, from: number, to: number): void {
  for (let at = from; at < to; at += 1) cache.set(`filler ${at}`, cached(String(at)), text);
}

test('decodes an entity again that was encoded after a while without use', () => {
  const cache = small();
  const before = cached('a', { shard: 3 });
  cache.set('a', before, text);
  fill(cache, 0, 20);
  const after = cache.get('a');
  expect(after?.state).not.toBe(state);
  expect(after).toMatchObject({ entity: before.entity, shard: 3, tail: [] });
  expect(canonicalText(encodeEntity(type, after?.state ?? state))).toBe(text);
  expect(after?.tailAbove).toEqual(vectorOf('us:2'));
  expect(cache.get('a')).toBe(after);
});

test('keeps the unstable events of an encoded entity, and drops the stable ones', () => {
  const cache = small(vectorOf('us:1'));
  cache.set('a', cached('a', { tail: [first, second], tailAbove: emptyVector }), text);
  cache.set('b', cached('b', { tail: [first], tailAbove: emptyVector }), text);
  fill(cache, 0, 20);
  expect(cache.get('a')).toMatchObject({ tail: [second], tailAbove: vectorOf('us:1') });
  expect(cache.get('b')).toMatchObject({ tail: [], tailAbove: vectorOf('us:2') });
});

test('keeps the states when unstable events fill their part of the cache', () => {
  const cache = small();
  const unstable = { tail: [first, second], tailAbove: emptyVector, tailBytes: 5_000 };
  for (let at = 0; at < 20; at += 1) cache.set(`${at}`, cached(`${at}`, unstable), text);
  expect(cache.get('18')).toMatchObject({ tail: [first, second], tailAbove: emptyVector });
  expect(cache.get('0')).toMatchObject({ tail: [], tailAbove: state.seen });
});

test('frees the tails of entities that are not written again, when they have become stable', () => {
  const stable = new Map(vectorOf('us:1'));
  const cache = small(stable);
  const unstable = { tail: [first, second], tailAbove: emptyVector, tailBytes: 5_000 };
  for (const id of ['encoded', 'decoded']) cache.set(id, cached(id, unstable), text);
  const { bytes } = cache;
  cache.dropStableTails();
  expect(cache.bytes).toBe(bytes);
  expect(cache.tailBytes).toBeGreaterThan(unstable.tailBytes);
  stable.set(second.dot.actor, second.dot.seq);
  cache.dropStableTails();
  expect(cache.bytes).toBeLessThan(bytes - unstable.tailBytes);
  expect(cache.tailBytes).toBe(0);
  for (const id of ['decoded', 'encoded'])
    expect(cache.get(id)).toMatchObject({ tail: [], tailAbove: state.seen });
});

test('replaces an encoded entity when it is set again', () => {
  const cache = small();
  cache.set('a', cached('a'), text);
  fill(cache, 0, 20);
  const older = rebuildFromLog(type, [first]);
  cache.set('a', cached('a', { state: older }), canonicalText(encodeEntity(type, older)));
  fill(cache, 20, 40);
  expect(cache.get('a')?.state.seen).toEqual(vectorOf('us:1'));
});

test('drops the least recently used entities at the limit', () => {
  const cache = small();
  cache.set('old', cached('old'), text);
  cache.set('used', cached('used'), text);
  for (let at = 0; at < 1000; at += 20) {
    fill(cache, at, at + 20);
    expect(cache.get('used')).toBeDefined();
    expect(cache.bytes).toBeLessThanOrEqual(16 * 4_000 + 4_000);
  }
  expect(cache.get('old')).toBeUndefined();
});

test('drops decoded and encoded entities of a lost shard', () => {
  const cache = small();
  cache.set('encoded', cached('encoded', { shard: 1 }), text);
  cache.set('other', cached('other'), text);
  fill(cache, 0, 20);
  cache.set('decoded', cached('decoded', { shard: 1 }), text);
  cache.lost(1);
  expect([cache.get('encoded'), cache.get('decoded')]).toEqual([undefined, undefined]);
  expect(cache.get('other')).toBeDefined();
});

test('has a size of 0 when it is empty again', () => {
  const cache = small();
  cache.set('a', cached('a', { shard: 1 }), text);
  fill(cache, 0, 50);
  cache.lost(0);
  cache.lost(1);
  expect(cache.bytes).toBe(0);
});
