import { expect, test } from 'vitest';
import { dotOf, eventOf, entityTypeOf, vectorOf } from '@atoll/test/properties/make-event.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import type { DeleteRule, Event } from '../events/event.js';
import { evolve } from './evolve.js';
import { entityValue } from './declared-fields.js';
import { type EntityState, emptyEntity } from './entity-state.js';
import type { EntityType } from './entity-type.js';
import { addWinsSet, counter, lastWriterWins } from '../crdt/policies.js';

const cart = (onDelete: DeleteRule): EntityType =>
  entityTypeOf({ name: lastWriterWins(), likes: counter(), tags: addWinsSet() }, onDelete);
const updateWins = cart('update-wins');
const deleteWins = cart('delete-wins');

const set = (value: string) => ['name:lww', { value }] as const;
const like = (by: number) => ['likes:counter', { by }] as const;
const tag = (op: 'add' | 'remove', value: string) => ['tags:awset', { [op]: value }] as const;

function applied(type: EntityType, events: readonly Event[]): EntityState {
  return events.reduce((state, event, at) => evolve(type, state, event, events.slice(0, at)), emptyEntity);
}

test('an update creates the entity and is added to seen', () => {
  const state = applied(updateWins, [eventOf('us:4', { changes: [set('tea'), like(2)] })]);
  expect(entityValue(updateWins, state)).toEqual({ name: 'tea', likes: 2, tags: [] });
  expect(state.seen).toEqual(vectorOf('us:4'));
});

test('an update without changes creates the entity', () => {
  expect(entityValue(updateWins, applied(updateWins, [eventOf('us:1')]))).toEqual({
    name: null,
    likes: 0,
    tags: [],
  });
});

test('an event that was applied before returns the same state object', () => {
  const event = eventOf('us:1', { changes: [like(2)] });
  const state = applied(updateWins, [event]);
  expect(evolve(updateWins, state, event)).toBe(state);
});

test('does not mutate its inputs', () => {
  const before = applied(updateWins, [eventOf('us:1', { changes: [like(2), tag('add', 'a')] })]);
  const copy = structuredClone(before);
  evolve(updateWins, before, eventOf('eu:1', { changes: [like(1)] }));
  evolve(updateWins, before, eventOf('eu:1', { kind: 'delete', context: 'us:1' }));
  expect(before).toEqual(copy);
});

test('several changes of one event to one field are applied in order', () => {
  const event = eventOf('us:1', {
    changes: [set('tea'), set('coffee'), tag('add', 'a'), tag('remove', 'a')],
  });
  for (const state of [applied(updateWins, [event]), replayLog(updateWins, [event])]) {
    expect(entityValue(updateWins, state)).toEqual({ name: 'coffee', likes: 0, tags: [] });
  }
});

test('update-wins: a delete removes what it had seen and keeps a concurrent update', () => {
  const seen = eventOf('us:1', { changes: [set('tea'), tag('add', 'a')] });
  const concurrent = eventOf('eu:1', { changes: [tag('add', 'b')] });
  const removal = eventOf('us:2', { kind: 'delete', context: 'us:1' });
  for (const order of [
    [seen, concurrent, removal],
    [concurrent, seen, removal],
    [seen, removal, concurrent],
  ]) {
    expect(entityValue(updateWins, applied(updateWins, order))).toEqual({
      name: null,
      likes: 0,
      tags: ['b'],
    });
  }
  expect(entityValue(updateWins, applied(updateWins, [seen, removal]))).toBeUndefined();
});

test('delete-wins: an update has an effect only if it has seen every delete', () => {
  const before = [
    eventOf('us:1', { changes: [set('tea')] }),
    eventOf('eu:1', { kind: 'delete', context: 'us:1' }),
  ];
  const unaware = eventOf('us:2', { context: 'us:1', changes: [set('coffee')] });
  expect(entityValue(deleteWins, applied(deleteWins, [...before, unaware]))).toBeUndefined();
  const other = eventOf('ap:1', { kind: 'delete', context: 'us:1' });
  const halfAware = eventOf('us:3', { context: 'us:2 eu:1', changes: [set('water')] });
  expect(
    entityValue(deleteWins, applied(deleteWins, [...before, unaware, halfAware, other])),
  ).toBeUndefined();
  const later = eventOf('us:4', { context: 'us:3 eu:1 ap:1', changes: [like(1)] });
  const state = applied(deleteWins, [...before, unaware, halfAware, other, later]);
  expect(entityValue(deleteWins, state)).toEqual({ name: null, likes: 1, tags: [] });
  expect(state.deletes).toEqual([dotOf('ap:1'), dotOf('eu:1')]);
});

test('an event before its context fails an assertion', () => {
  expect(() => applied(updateWins, [eventOf('us:2', { context: 'us:1' })])).toThrow('INV-6');
});

test('an attempt that is not applied fails an assertion', () => {
  const [here, there] = [eventOf('eu:1', { mutation: 'm' }), eventOf('us:1', { mutation: 'm' })];
  expect(() => evolve(updateWins, emptyEntity, here, [there])).toThrow('INV-4');
});

test('both attempts of a command are in the version, and one counts', () => {
  const attempts = ['eu:1', 'us:1'].map((dot) => eventOf(dot, { mutation: 'm', changes: [like(2)] }));
  const state = applied(updateWins, attempts);
  expect(entityValue(updateWins, state)).toMatchObject({ likes: 2 });
  expect(state.seen).toEqual(vectorOf('us:1 eu:1'));
});

test.for(['eu', 'us'])(
  'a retried update without changes creates the entity if one attempt did (id of %s)',
  (region) => {
    const mutation = `${region}.01900000-0000-7000-8000-000000000001`;
    const created = eventOf('ap:1', { changes: [like(1)] });
    const deleted = eventOf('us:1', { kind: 'delete', context: 'ap:1' });
    const noop: Event = { ...eventOf('eu:1', { mutation, context: 'ap:1' }), noop: true };
    const retry = eventOf('us:2', { mutation, context: 'ap:1 us:1' });
    for (const type of [updateWins, deleteWins]) {
      const shown = entityValue(type, applied(type, [created, deleted, retry]));
      expect(shown).toMatchObject({ likes: 0 });
      expect(entityValue(type, replayLog(type, [created, deleted, noop, retry]))).toEqual(shown);
    }
  },
);

test('two retried writes that each saw an attempt of the other are concurrent', () => {
  const x = { mutation: 'x', changes: [set('x')] };
  const y = { mutation: 'y', changes: [set('y')] };
  const events = [
    eventOf('us:1', { ...x, wallMillis: 1 }),
    eventOf('us:2', { ...y, wallMillis: 2, context: 'us:1' }),
    eventOf('eu:1', { ...y, wallMillis: 3 }),
    eventOf('eu:2', { ...x, wallMillis: 4, context: 'eu:1' }),
  ];
  expect(entityValue(updateWins, replayLog(updateWins, events))).toMatchObject({ name: 'x' });
});
