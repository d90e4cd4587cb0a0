import { expect, test } from 'vitest';
import { dotOf, eventOf, entityTypeOf } from '@atoll/test/properties/make-event.js';
import { emptyVector } from '../clocks/version-vector.js';
import { decideChange, type EntityCommand, type EntityStamp } from './decide-change.js';
import { evolve } from './evolve.js';
import { entityValue } from './declared-fields.js';
import { type EntityState, emptyEntity } from './entity-state.js';
import { addWinsSet, counter, lastWriterWins } from '../crdt/policies.js';

const type = entityTypeOf({ name: lastWriterWins(), likes: counter(), tags: addWinsSet() });
const stamp: EntityStamp = {
  dot: dotOf('us:1'),
  time: { wallMillis: 5, counter: 0, actor: 'us~1' },
  context: emptyVector,
};

function decide(operations: EntityCommand['operations'], state: EntityState = emptyEntity) {
  return decideChange(type, state, { kind: 'update', operations, hasObserved: false }, stamp);
}

test('an accepted command returns its field changes in order, with their keys', () => {
  const decided = decide([
    { field: 'likes', op: 'increment', by: 2 },
    { field: 'name', op: 'set', value: 'tea' },
  ]);
  expect(decided).toEqual({
    kind: 'accepted',
    changes: [
      { fieldKey: 'likes:counter', change: { by: 2 } },
      { fieldKey: 'name:lww', change: { value: 'tea' } },
    ],
    hasEffect: true,
  });
});

test('an operation sees the effect of earlier operations on its field', () => {
  const most = { field: 'likes', op: 'increment', by: Number.MAX_SAFE_INTEGER };
  expect(decide([most]).kind).toBe('accepted');
  expect(decide([most, most])).toMatchObject({
    kind: 'rejected',
    code: 'out_of_range',
    path: '/operations/1/by',
  });
});

test('a rejection has a JSON pointer into the operation', () => {
  const operations = [
    { field: 'likes', op: 'increment', by: 2 },
    { field: 'likes', op: 'increment', by: 'three' },
  ];
  const where = { code: 'invalid_value', path: '/operations/1/by' };
  expect(decide(operations)).toMatchObject({ kind: 'rejected', ...where });
  const odd = decide([{ field: 'likes', op: 'decrement', by: 2 }]);
  expect(odd).toMatchObject({ kind: 'rejected', code: 'unknown_operation', path: '/operations/0/op' });
});

test('rejects an operation on an undeclared field', () => {
  expect(decide([{ field: 'shares', op: 'increment', by: 2 }])).toMatchObject({
    kind: 'rejected',
    code: 'unknown_field',
    path: '/operations/0/field',
  });
});

test('a delete has no operations and no changes', () => {
  const remove = { kind: 'delete' as const, hasObserved: false };
  expect(decideChange(type, emptyEntity, { ...remove, operations: [] }, stamp)).toEqual({
    kind: 'accepted',
    changes: [],
    hasEffect: false,
  });
  const operations = [{ field: 'likes', op: 'increment', by: 2 }];
  expect(decideChange(type, emptyEntity, { ...remove, operations }, stamp)).toMatchObject({
    code: 'unknown_operation',
    path: '/operations',
  });
});

test('does not change the state, and the resulting event applies as decided', () => {
  const decided = decide([
    { field: 'tags', op: 'add', element: 'a' },
    { field: 'tags', op: 'remove', element: 'a' },
  ]);
  expect(emptyEntity.fields.size).toBe(0);
  if (decided.kind === 'rejected') throw new Error(decided.detail);
  const applied = evolve(type, emptyEntity, { ...eventOf('us:1'), changes: decided.changes });
  expect(entityValue(type, applied)).toEqual({ name: null, likes: 0, tags: [] });
});

test.each([
  ['invalid_value', [{ field: 'tags', op: 'set', value: [], basedOn: 7 }]],
  ['invalid_value', [{ field: 'likes', op: 'set', value: 1, basedOn: 'one' }]],
  ['invalid_value', [{ field: 'tags', op: 'set', value: [{}], basedOn: [] }]],
  ['invalid_value', [1, 2].map((value) => ({ field: 'likes', op: 'set', value, basedOn: 0 }))],
  ['too_large', [{ field: 'tags', op: 'set', value: [...Array(1_001).keys()], basedOn: [] }]],
  // A rule for browsers may have checked the further argument.
  ['unknown_operation', [{ field: 'tags', op: 'set', value: [], basedOn: [], element: 'a' }]],
  ['unknown_operation', [{ field: 'name', op: 'serverTime', value: 'a' }]],
])('rejects a malformed whole value or time with %s (%#)', (code, operations) => {
  const command = { kind: 'update', operations, hasObserved: true } as const;
  expect(decideChange(type, emptyEntity, command, stamp)).toMatchObject({ code });
});

test('rejects a value of a required field that its value schema turns into null', () => {
  const policy = lastWriterWins({ description: null, check: () => ({ kind: 'valid', value: null }) });
  const fields = new Map([['name', { policy, isRequired: true } as const]]);
  const operations = [{ field: 'name', op: 'set', value: '' }];
  expect(
    decideChange({ ...type, fields }, emptyEntity, { kind: 'update', operations, hasObserved: false }, stamp),
  ).toMatchObject({ code: 'invalid_value' });
});

test('needs the required fields again after a delete', () => {
  const fields = new Map(type.fields).set('name', { policy: lastWriterWins(), isRequired: true });
  const deleted = { ...emptyEntity, events: 2, deletes: [dotOf('eu:2')] };
  const operations = [{ field: 'likes', op: 'increment', by: 1 }];
  expect(
    decideChange({ ...type, fields }, deleted, { kind: 'update', operations, hasObserved: false }, stamp),
  ).toMatchObject({ code: 'invalid_value', path: '/operations' });
});
