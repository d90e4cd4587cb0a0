import { expect, it } from 'vitest';
import type { Conflict, ConflictSide, EntityTypeDescription, JsonObject } from '@atoll/api/types.js';
import { keepPresent, restoreSide } from './restore-side.js';

const field = (name: string, options: JsonObject = {}) => ({ policy: { name, ...options }, fallback: null });
const type: EntityTypeDescription = {
  name: 'doc',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  indexes: {},
  fields: {
    title: field('last-writer-wins'),
    owner: { ...field('last-writer-wins'), fallback: 'none' },
    slot: field('multi-value'),
    lines: field('add-wins-map', { of: { name: 'counter' } }),
    cups: field('add-wins-map', { of: { name: 'counter', min: 0 } }),
    best: field('max-register'),
    state: field('ordered-status', { statuses: ['open', 'paid'] }),
    body: field('text'),
  },
};

function side(region: string, own: Partial<ConflictSide> = {}): ConflictSide {
  const time = { wallMillis: 0, counter: 0 };
  return {
    dot: `${region}~1:0:1`,
    region,
    kept: true,
    time,
    caller: null,
    note: null,
    kind: 'update',
    changes: [],
    ...own,
  };
}

/** Restores the first of the edits that were concurrent with a delete. */
function restore(
  edits: readonly ConflictSide[],
  removed: Conflict['removed'],
  value: JsonObject | null,
  withoutDelete: JsonObject | null = null,
  declared = type,
) {
  const { kept } = edits[0]!;
  const conflict: Conflict = {
    type: 'doc',
    entityId: '1',
    field: '*',
    path: [],
    policy: kept ? 'update-wins' : 'delete-wins',
    decision: kept ? 'user' : 'rule',
    sides: [...edits, side('us', { kind: 'delete', kept: !kept })],
    metBy: null,
    version: 'v',
    removed,
    withoutDelete,
  };
  return restoreSide(declared, conflict, edits[0]!, { value, version: 'v' });
}

const tea = (by: number) => ({ field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by } });

it('gives the edits of several regions the value that they have without the delete', () => {
  const present = { title: 'ap', owner: 'none', lines: { tea: 3, jam: 2 } };
  const withoutDelete = { title: 'ap', owner: 'Ada', lines: { tea: 8, jam: 2 }, slot: { siblings: [1, 2] } };
  expect(
    restore([side('eu'), side('ap')], { lines: { tea: 5, jam: 5 } }, present, withoutDelete),
  ).toMatchObject({
    operations: [
      { field: 'owner', op: 'set', value: 'Ada' },
      { key: 'tea', then: { op: 'reset', from: 3, to: 8 } },
    ],
    left: [{ field: 'slot' }],
  });
});

it('writes the changes of a lost edit again if its earlier events are compacted', () => {
  const changes: ConflictSide['changes'] = [
    { field: 'lines', change: { at: 'tea', then: { by: 2 } } },
    { field: 'lines', change: { remove: 'milk' } },
    { field: 'best', change: { value: 3 } },
    { field: 'state', change: { to: 'paid' } },
  ];
  expect(restore([side('eu', { kept: false, changes, value: null })], null, null)).toMatchObject({
    operations: [
      tea(2),
      { op: 'remove', key: 'milk' },
      { op: 'raise', value: 3 },
      { op: 'advance', to: 'paid' },
    ],
  });
});

it('says why a side cannot be written again', () => {
  const edit = side('eu', { kept: false, changes: [{ field: 'body', change: { update: '' } }] });
  expect(restore([edit], null, null)).toEqual({
    kind: 'impossible',
    reason: 'field "body": its policy cannot write this change again',
  });
});

it('keeps the present value without choosing a sibling or counting again', () => {
  const value = { slot: { siblings: [1, 2] }, lines: { tea: 3 } };
  expect(keepPresent(type, { value, version: 'v' })).toMatchObject({ operations: [tea(0)] });
});

it('keeps the present value without writing a register that has no value', () => {
  const value = { owner: 'none', slot: null, title: 'Plan' };
  expect(keepPresent(type, { value, version: 'v' })).toMatchObject({ operations: [{ field: 'title' }] });
});

it('rejects a conflict with a delete from a query without the id', () => {
  expect(restore([side('eu')], undefined, { title: 'eu' })).toMatchObject({ kind: 'impossible' });
});

it.each([true, false])('says so if only the edit comes back (kept: %s)', (kept) => {
  const edit = side('eu', { kept, value: null, changes: [{ field: 'title', change: { value: 'eu' } }] });
  expect(restore([edit], null, kept ? { title: 'eu' } : null)).toMatchObject({
    kind: 'update',
    left: [{ field: '*' }],
  });
});

/** A past conflict whose lost side has these changes of `cups`. */
function restoreCups(place: Pick<Conflict, 'field' | 'path'>, ...changes: readonly JsonObject[]) {
  const lost = side('eu', { kept: false, changes: changes.map((change) => ({ field: 'cups', change })) });
  const conflict = { ...place, sides: [side('us'), lost], metBy: { dot: 'us~1:0:2' } } as unknown as Conflict;
  return restoreSide(type, conflict, lost, { value: { cups: { red: 4 } }, version: 'v' });
}

it('does not repeat the removal of a line below 1 that came before an increment', () => {
  const restored = restoreCups({ field: '*', path: [] }, { remove: 'red' }, { at: 'red', then: { by: 1 } });
  expect(restored).toMatchObject({ kind: 'impossible', reason: expect.stringContaining('count twice') });
});

it('restores a side that has set a quantity to 0', () => {
  expect(restoreCups({ field: 'cups', path: ['red'] }, { at: 'red', then: { to: 0 } })).toMatchObject({
    operations: [{ key: 'red', then: { op: 'reset', from: 4, to: 0 } }],
  });
});

it('leaves a unique field, and does not bring back an entity that requires one', () => {
  const withEmail = (required: boolean) => ({
    ...type,
    fields: { ...type.fields, email: { ...field('last-writer-wins'), claims: 'claim', required } },
  });
  const edits = [side('eu', { kept: false, value: { email: 'ada@x.org', title: 'a' } })];
  expect(restore(edits, null, null, null, withEmail(false))).toMatchObject({
    operations: [{ field: 'title' }],
    left: [{ field: 'email', reason: expect.stringContaining('session.unique') }],
  });
  expect(restore(edits, null, null, null, withEmail(true))).toMatchObject({
    kind: 'impossible',
    reason: expect.stringContaining('required and unique'),
  });
});
