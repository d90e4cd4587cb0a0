import { expect, test } from 'vitest';
import { eventOf, entityTypeOf } from '@atoll/test/properties/make-event.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { canonicalText } from '../encoding/canonical-json.js';
import { entityValue } from './declared-fields.js';
import { decodeEntity, encodeEntity, isSuperseded, emptyEntity, storedValue } from './entity-state.js';
import {
  addWinsSet,
  counter,
  flag,
  lastWriterWins,
  maxRegister,
  multiValue,
  orderedStatus,
} from '../crdt/policies.js';
import type { Event, FieldKey } from '../events/event.js';
import type { Json } from '../encoding/json.js';

const type = entityTypeOf({ name: lastWriterWins(), likes: counter(), tags: addWinsSet() }, 'update-wins', {
  name: 'unnamed',
});
const events = [
  eventOf('us:1', { changes: [['likes:counter', { by: 2 }]], mutation: 'm' }),
  eventOf('eu:1', { changes: [['likes:counter', { by: 2 }]], mutation: 'm' }),
  eventOf('eu:2', { changes: [['tags:awset', { add: 'a' }]], context: 'eu:1' }),
  eventOf('ap:1', { kind: 'delete' }),
  eventOf('ap:2', { context: 'ap:1', changes: [['tags:awset', { add: 'b' }]] }),
];

test('an entity without events has no value', () => {
  expect(entityValue(type, emptyEntity)).toBeUndefined();
});

test('the value has every declared field, or its default', () => {
  expect(entityValue(type, replayLog(type, [eventOf('us:1')]))).toEqual({
    name: 'unnamed',
    likes: 0,
    tags: [],
  });
  const named = eventOf('us:1', { changes: [['name:lww', { value: 'tea' }]] });
  expect(entityValue(type, replayLog(type, [named]))).toMatchObject({ name: 'tea' });
});

test('the stored value has no defaults, and no field without changes', () => {
  const liked = eventOf('us:1', {
    changes: [
      ['likes:counter', { by: 2 }],
      ['name:lww', { value: 'tea' }],
    ],
  });
  const cleared = eventOf('us:2', { context: 'us:1', changes: [['name:lww', { value: null }]] });
  expect(storedValue(replayLog(type, [liked]))).toEqual({ 'likes:counter': 2, 'name:lww': 'tea' });
  expect(storedValue(replayLog(type, [liked, cleared]))).toEqual({ 'likes:counter': 2 });
  expect(storedValue(emptyEntity)).toBeUndefined();
});

test('a field that the release does not declare, or declares with another policy, is stored and not shown', () => {
  const set = { 'shares:counter': { by: 1 }, 'likes:max': { value: 7 }, 'likes:counter': { by: 2 } };
  const state = replayLog(type, [eventOf('us:1', { set })]);
  expect(storedValue(state)).toEqual({ 'shares:counter': 1, 'likes:max': 7, 'likes:counter': 2 });
  expect(entityValue(type, state)).toEqual({ name: 'unnamed', likes: 2, tags: [] });
});

test('a state is decoded to itself, and equal states have equal bytes', () => {
  const state = replayLog(type, events);
  const text = canonicalText(encodeEntity(state));
  expect(decodeEntity(JSON.parse(text))).toEqual(state);
  expect(canonicalText(encodeEntity(replayLog(type, events.toReversed())))).toBe(text);
  expect(state.attempts.size).toBe(2);
  expect(state.deletes).toHaveLength(1);
});

test('the state of an entity that was never deleted has no properties about deletes', () => {
  const plain = encodeEntity(replayLog(type, [eventOf('us:1'), eventOf('eu:1')]));
  expect(Object.keys(plain)).toEqual(['attempts', 'deletes', 'events', 'fields', 'heads', 'seen']);

  const deletes = ['us:1', 'eu:1'].map((dot) => eventOf(dot, { kind: 'delete', mutation: 'm' }));
  const deleted = replayLog(type, deletes);
  expect(encodeEntity(deleted)).toMatchObject({ exists: false, deleteCount: 1, hasRetriedDelete: true });
  expect(decodeEntity(encodeEntity(deleted))).toEqual(deleted);
});

test('an empty entity is decoded to itself', () => {
  expect(decodeEntity(encodeEntity(emptyEntity))).toEqual(emptyEntity);
});

test('malformed stored state violates an invariant', () => {
  for (const json of [null, [], { ...encodeEntity(emptyEntity), seen: { 'us~1': 0 } }]) {
    expect(() => decodeEntity(json)).toThrow(/stored/);
  }
});

const registers = entityTypeOf(
  {
    name: lastWriterWins(),
    slot: multiValue(),
    furthest: maxRegister(),
    status: orderedStatus(['new', 'paid', 'sent']),
    open: flag({ concurrent: 'enable-wins' }),
    likes: counter(),
  },
  'update-wins',
);

function written(dot: string, field: FieldKey, change: Json, context?: string): Event {
  return eventOf(dot, { changes: [[field, change]], ...(context !== undefined && { context }) });
}

/** Whether the first event is superseded after the others are applied. */
function superseded(first: Event, ...others: readonly Event[]): boolean {
  return isSuperseded(replayLog(registers, [first, ...others]), first.changes);
}

test.each<[FieldKey, Json, Json]>([
  ['name:lww', { value: 'tea' }, { value: 'mate' }],
  ['slot:mv', { value: 9 }, { value: 10 }],
  ['furthest:max', { value: 3 }, { value: 5 }],
  ['status:status', { rank: 1, to: 'paid' }, { rank: 2, to: 'sent' }],
  ['open:flag(enable)', 'enable', 'disable'],
])('a write of %s is superseded by a later one with another value', (field, one, other) => {
  const first = written('us:1', field, one);
  expect(superseded(first)).toBe(false);
  expect(superseded(first, written('eu:1', field, one))).toBe(false);
  expect(superseded(first, written('us:2', field, other, 'us:1'))).toBe(true);
});

test('a value that is shown beside siblings is not superseded', () => {
  const first = written('us:1', 'slot:mv', { value: 9 });
  expect(superseded(first, written('eu:1', 'slot:mv', { value: 10 }))).toBe(false);
});

test('an event is not superseded while one of its fields is shown', () => {
  const both = eventOf('us:1', {
    changes: [
      ['name:lww', { value: 'tea' }],
      ['furthest:max', { value: 3 }],
    ],
  });
  expect(superseded(both, written('us:2', 'name:lww', { value: 'mate' }, 'us:1'))).toBe(false);
  const further = written('us:3', 'furthest:max', { value: 4 }, 'us:2');
  expect(superseded(both, written('us:2', 'name:lww', { value: 'mate' }, 'us:1'), further)).toBe(true);
});

test('a deleted write is superseded, an increment never', () => {
  const first = written('us:1', 'name:lww', { value: 'tea' });
  expect(superseded(first, eventOf('us:2', { kind: 'delete', context: 'us:1' }))).toBe(true);
  expect(
    superseded(
      written('us:1', 'likes:counter', { by: 2 }),
      written('us:2', 'likes:counter', { by: -2 }, 'us:1'),
    ),
  ).toBe(false);
});
