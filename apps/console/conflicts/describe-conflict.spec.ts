import { expect, it } from 'vitest';
import type { Conflict, ConflictSide, Json } from '@atoll/api/types.js';
import { addressOf, describeReason, describeSide, placeIn, sidesOf } from './describe-conflict.js';

function side(region: string, change: Json, kept: boolean): ConflictSide {
  const time = { wallMillis: kept ? 4_000 : 1_000, counter: 0 };
  return {
    dot: `${region}~1:0:1`,
    region,
    kept,
    time,
    caller: null,
    note: null,
    kind: 'update',
    changes: [{ field: 'f', change }],
  };
}

function conflictOf(...sides: readonly ConflictSide[]): Conflict {
  return {
    type: 'cart',
    entityId: '1',
    field: 'f',
    path: [],
    policy: 'add-wins-map',
    decision: 'rule',
    sides,
    metBy: null,
    version: 'v',
  };
}

it.each([
  [{ value: 'A' }, { value: 'B' }, ['A', 'B'], 'The last write wins, by 3 s'],
  [{ to: 0 }, { to: 21 }, ['set to 0', 'set to 21'], 'The last write wins, by 3 s'],
  [{ add: 'x' }, { remove: 'x' }, ['x added', 'x removed'], 'A removal wins over an add'],
  ['enable', 'disable', ['enabled', 'disabled'], 'Off wins over on'],
])('says why %j lost against %j at a key of a map', (lost, kept, texts, reason) => {
  const conflict = conflictOf(
    side('eu', { at: 'k', then: kept }, true),
    side('us', { at: 'k', then: lost }, false),
  );
  expect(sidesOf(conflict, ['us', 'eu']).map((one) => describeSide(one, conflict))).toEqual(texts);
  expect(describeReason(conflict)).toBe(reason);
});

it('shows the value that a side has set a counter to, and not its later increment', () => {
  const changes: ConflictSide['changes'] = [
    { field: 'f', change: { to: 5 } },
    { field: 'f', change: { by: 1 } },
  ];
  expect(describeSide({ ...side('us', null, true), changes }, conflictOf())).toBe('set to 5');
});

it('names no time difference if a past conflict has only its lost side', () => {
  expect(describeReason(conflictOf(side('us', { value: 'A' }, false)))).toBe('The last write wins');
});

it('finds a place by its address, whatever characters it has', () => {
  const place = { type: 'cart', entityId: '50% a/b?#', field: 'names', path: ['a&path=b', ''] };
  expect(placeIn(new URL(addressOf(place), 'http://console').search)).toEqual(place);
  expect(placeIn('')).toBeUndefined();
});
