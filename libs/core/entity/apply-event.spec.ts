import { expect, test } from 'vitest';
import { dotOf, eventOf, entityTypeOf, vectorOf } from '@atoll/test/properties/make-event.js';
import type { Dot } from '../clocks/dot.js';
import type { DeleteRule, Event } from '../events/event.js';
import { applyEvent } from './apply-event.js';
import { entityValue } from './declared-fields.js';
import { type EntityState, emptyEntity } from './entity-state.js';
import type { EntityType } from './entity-type.js';
import { rebuildFromLog } from './rebuild-from-log.js';
import { addWinsSet, counter, lastWriterWins } from '../crdt/policies.js';

const cart = (onDelete: DeleteRule): EntityType =>
  entityTypeOf({ name: lastWriterWins(), likes: counter(), tags: addWinsSet() }, onDelete);
const updateWins = cart('update-wins');
const deleteWins = cart('delete-wins');

const set = (value: string) => ['name:lww', { value }] as const;
const like = (by: number) => ['likes:counter', { by }] as const;
const tag = (op: 'add' | 'remove', value: string) => ['tags:awset', { [op]: value }] as const;

function applied(type: EntityType, events: readonly Event[]): EntityState {
  let state = emptyEntity;
  for (const event of events) {
    const result = applyEvent(type, state, event, []);
    if (result.kind === 'rebuild') throw new Error(`rebuild at ${event.dot.actor}:${event.dot.seq}`);
    state = result.state;
  }
  return state;
}

const outcome = (
  type: EntityType,
  before: readonly Event[],
  event: Event,
  attempts: readonly Dot[] = [],
): string => {
  const result = applyEvent(type, applied(type, before), event, attempts);
  return result.kind === 'applied' ? 'applied' : result.reason;
};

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
  expect(applyEvent(updateWins, state, event, [])).toEqual({ kind: 'applied', state });
});

test('does not mutate its inputs', () => {
  const before = applied(updateWins, [eventOf('us:1', { changes: [like(2), tag('add', 'a')] })]);
  const copy = structuredClone(before);
  applyEvent(updateWins, before, eventOf('eu:1', { changes: [like(1)] }), []);
  applyEvent(updateWins, before, eventOf('eu:1', { kind: 'delete', context: 'us:1' }), []);
  expect(before).toEqual(copy);
});

test('several changes of one event to one field are applied in order', () => {
  const event = eventOf('us:1', {
    changes: [set('tea'), set('coffee'), tag('add', 'a'), tag('remove', 'a')],
  });
  for (const state of [applied(updateWins, [event]), rebuildFromLog(updateWins, [event])]) {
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

test('a delete between two increments of one actor needs a rebuild', () => {
  const first = eventOf('us:1', { changes: [like(2)] });
  const second = eventOf('us:2', { context: 'us:1', changes: [like(3)] });
  const between = eventOf('eu:1', { kind: 'delete', context: 'us:1' });
  expect(outcome(updateWins, [first, second], between)).toBe('missing-detail');
  expect(entityValue(updateWins, rebuildFromLog(updateWins, [between, second, first]))).toMatchObject({
    likes: 3,
  });
});

test('a duplicate of a command needs a rebuild, in which only the canonical event counts', () => {
  const mutation = 'us.01900000-0000-7000-8000-000000000001';
  const here = eventOf('eu:1', { mutation, changes: [like(2)] });
  const there = eventOf('us:1', { mutation, changes: [like(2)] });
  expect(outcome(updateWins, [here], there, [here.dot])).toBe('duplicate');
  const state = rebuildFromLog(updateWins, [here, there]);
  expect(entityValue(updateWins, state)).toMatchObject({ likes: 2 });
  expect(state.liveUpdates).toEqual(vectorOf('us:1'));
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
      expect(entityValue(type, rebuildFromLog(type, [created, deleted, noop, retry]))).toEqual(shown);
    }
  },
);

test('a duplicate that is stored but not applied needs no rebuild', () => {
  expect(outcome(updateWins, [], eventOf('us:1', { changes: [like(2)] }), [dotOf('eu:1')])).toBe('applied');
});

test('after a retried command, deletes and removals need a rebuild unless they have seen everything', () => {
  const mutation = 'a retried command';
  const attempts = [
    eventOf('us:1', { mutation, changes: [tag('add', 'a')] }),
    eventOf('eu:1', { mutation, changes: [tag('add', 'a')] }),
  ];
  const state = rebuildFromLog(updateWins, attempts);
  const kindsWith = (context: string): readonly string[] =>
    [
      eventOf('us:2', { context, changes: [like(1), set('tea'), tag('add', 'a')] }),
      eventOf('us:2', { context, changes: [tag('remove', 'a')] }),
      eventOf('us:2', { context, kind: 'delete' }),
    ].map((event) => applyEvent(updateWins, state, event, []).kind);
  expect(kindsWith('us:1')).toEqual(['applied', 'rebuild', 'rebuild']);
  expect(kindsWith('us:1 eu:1')).toEqual(['applied', 'applied', 'applied']);
});

test('two retried writes that each saw an attempt of the other are concurrent', () => {
  const x = { mutation: 'x', changes: [set('x')] };
  const y = { mutation: 'y', changes: [set('y')] };
  const events = [
    eventOf('us:1', { ...x, wallMillis: 1 }),
    eventOf('us:2', { ...y, wallMillis: 2, context: 'us:1' }),
    eventOf('eu:1', { ...y, wallMillis: 3 }),
    eventOf('eu:2', { ...x, wallMillis: 4, context: 'eu:1' }),
  ];
  expect(entityValue(updateWins, rebuildFromLog(updateWins, events))).toMatchObject({ name: 'x' });
});
