import { expect, test } from 'vitest';
import { eventOf, inEventOrder, vectorOf } from '@atoll/test/properties/make-event.js';
import type { Json } from '../encoding/json.js';
import { advanceTo, hybridCounterMax, tick } from '../clocks/hybrid-timestamp.js';
import {
  decodeEvent,
  decodeStoredEvent,
  encodeEvent,
  eventDepthMax,
  findUnreadablePart,
} from './event-codec.js';
import { callerLengthMax, noteLengthMax, type Event, type TypeOptions } from './event.js';

const event = eventOf('us:2', { context: 'us:1', wallMillis: 1_000 });
const at = (counter: number): string => encodeEvent({ ...event, time: { ...event.time, counter } });

test('decodes an event to what was encoded', () => {
  const dependencies = new Map([[10, vectorOf('eu:4')]]);
  expect(decodeEvent(encodeEvent({ ...event, dependencies }))).toEqual({ ...event, dependencies });
});

test('decodes the caller of an event, and rejects a name that is too long', () => {
  const written = { ...event, caller: 'cart "1"' };
  expect(decodeEvent(encodeEvent(written))).toEqual(written);
  expect(decodeEvent(encodeEvent({ ...event, caller: 'a'.repeat(callerLengthMax + 1) }))).toBeUndefined();
});

test('decodes the note of an event, and rejects one that is too long', () => {
  const written = { ...event, note: 'customer called: "wrong size"' };
  expect(decodeEvent(encodeEvent(written))).toEqual(written);
  expect(decodeEvent(encodeEvent({ ...event, note: 'a'.repeat(noteLengthMax + 1) }))).toBeUndefined();
});

test.each<Partial<Event>>([
  { deleteCount: 3 },
  { kind: 'delete', carried: { 'likes:counter': { 'eu~1': [4, -7] } } },
  { changes: [{ fieldKey: 'likes:counter', change: { by: 1 }, carried: [1, 2] }] },
  { changes: [{ fieldKey: 'best:max', change: { value: 1 }, carried: 'spare' }] },
  { changes: [0, null].map((carried) => ({ fieldKey: 'tags:rwset', change: { add: 1 }, carried })) },
])('decodes the carried numbers %j, which it encodes in a fixed order', (numbers) => {
  const written = { ...event, caller: 'shop', dependencies: new Map([[1, vectorOf('eu:4')]]), ...numbers };
  const text = encodeEvent(written);
  expect(decodeEvent(text)).toEqual(written);
  expect(text).toBe(inEventOrder(text));
});

const tooDeep = '['.repeat(eventDepthMax + 1) + ']'.repeat(eventDepthMax + 1);

test.each([
  ...['0', '-1', '1.5', '"1"', 'null', '[1]', '9007199254740992'].map((count) => [
    '"deleteCount":1',
    `"deleteCount":${count}`,
  ]),
  ...['1', 'null', '[]', '{"a":1e999}', `{"a":${tooDeep}}`].map((totals) => [
    '"carried":{}',
    `"carried":${totals}`,
  ]),
  ...['"total",1', '1e999', tooDeep].map((rest) => ['"total"', rest]),
])('INV-14: an event in which %s is replaced by %s is rejected', (part, forgedPart) => {
  const changes = [{ fieldKey: 'a:counter', change: { by: 1 }, carried: 'total' }] as const;
  const text = encodeEvent({ ...event, changes, carried: {}, deleteCount: 1 });
  expect(decodeEvent(text)).toBeDefined();
  const forged = text.replace(part, forgedPart);
  expect(decodeEvent(forged)).toBeUndefined();
});

test.each<TypeOptions>([
  { onDelete: 'delete-wins', consistency: 'eventual' },
  { onDelete: 'update-wins', consistency: 'strong' },
  { onDelete: 'delete-wins', consistency: 'strong', partitionBy: { idBefore: '"/' } },
])('decodes the options %j, which it encodes in a fixed order', (options) => {
  const text = encodeEvent({ ...event, options });
  expect(decodeEvent(text)).toEqual({ ...event, options });
  expect(text).toBe(inEventOrder(text));
});

test.each([
  '{"onDelete":"both"}',
  '{"consistency":"causal"}',
  '{"idBefore":""}',
  '{"idBefore":1}',
  '{"later":1,"onDelete":"delete-wins"}',
  '[]',
  'null',
])('INV-14: an event with the options %s is stored as unreadable', (options) => {
  const text = encodeEvent({ ...event, options: { onDelete: 'delete-wins', consistency: 'eventual' } });
  const forged = text.replace('{"onDelete":"delete-wins"}', options);
  expect(decodeEvent(forged)).toBeUndefined();
  expect(decodeStoredEvent(forged)).toMatchObject({ isUnreadable: true, dot: event.dot });
});

test('INV-14: rejects a clock counter above the maximum', () => {
  expect(decodeEvent(at(hybridCounterMax + 1))).toBeUndefined();
  expect(decodeEvent(at(Number.MAX_SAFE_INTEGER))).toBeUndefined();
});

test('INV-14: an event created after the greatest received counter can be decoded', () => {
  const received = decodeEvent(at(hybridCounterMax));
  expect(received?.time.counter).toBe(hybridCounterMax);
  if (!received) return;
  const clock = tick(advanceTo({ wallMillis: 900, counter: 0 }, received.time, 1_000), 1_000);
  const own = { ...event, time: { ...clock, actor: event.dot.actor } };
  expect(decodeEvent(encodeEvent(own))).toEqual(own);
});

test('INV-14: rejects dependencies that name a shard twice', () => {
  const text = encodeEvent({ ...event, dependencies: new Map([[1, vectorOf('eu:4')]]) });
  const twice = text.replace('"dependencies":{', '"dependencies":{"01":{"eu~1":9},');
  expect(twice).not.toBe(text);
  expect(decodeEvent(twice)).toBeUndefined();
  expect(decodeEvent(text.replace('"dependencies":{"1"', '"dependencies":{"0"'))?.dependencies?.has(0)).toBe(
    true,
  );
});

/** One part of an event with every text around its limits, and every nesting of a change. */
function* candidates(): Generator<Event> {
  for (const length of [0, 1, 63, 64, 65, 128, 129, 196, 197, 256, 257, 500, 501, 512, 513])
    for (const text of ['x'.repeat(length), `${'x'.repeat(length)}\0`, `${'x'.repeat(length)}\ud800`]) {
      const { entity, mutation } = event;
      yield { ...event, entity: { ...entity, type: text } };
      yield { ...event, entity: { ...entity, id: text } };
      yield { ...event, mutation: { ...mutation, id: text } };
      yield { ...event, mutation: { ...mutation, digest: text } };
      yield { ...event, changes: [{ fieldKey: `${text}:lww`, change: 1 }] };
      yield { ...event, epoch: text };
      yield { ...event, trace: text };
      yield { ...event, user: text };
      yield { ...event, caller: text };
      yield { ...event, note: text };
    }
  for (let depth = eventDepthMax - 5; depth <= eventDepthMax; depth += 1) {
    const change = JSON.parse('[{"a":'.repeat(depth / 2) + '1' + '}]'.repeat(depth / 2)) as Json;
    for (const one of [change, [change]]) yield { ...event, changes: [{ fieldKey: 'a:lww', change: one }] };
  }
}

test('a part of an event is rejected exactly when no region could decode it', () => {
  const counts = { rejected: 0, accepted: 0 };
  for (const one of candidates()) {
    const part = findUnreadablePart(one);
    expect(decodeEvent(encodeEvent(one)) === undefined, `${part} ${encodeEvent(one).slice(0, 200)}`).toBe(
      part !== undefined,
    );
    counts[part === undefined ? 'accepted' : 'rejected'] += 1;
  }
  expect(Math.min(counts.rejected, counts.accepted)).toBeGreaterThan(50);
});

test('a number that JSON cannot represent is rejected', () => {
  const changes = [{ fieldKey: 'a:counter', change: { by: Infinity } }] as const;
  expect(findUnreadablePart({ ...event, changes })).toBe('change of a field');
});

test('an event of a later release keeps its place and what identifies its command', () => {
  const later = encodeEvent({ ...event, caller: 'shop' }).replace('{"v":1,', '{"v":2,');
  const { dot, entity, mutation } = event;
  expect(decodeStoredEvent(later)).toMatchObject({
    isUnreadable: true,
    dot,
    entity,
    mutation,
    caller: 'shop',
  });
});
