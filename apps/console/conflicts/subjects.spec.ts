import { describe, expect, it } from 'vitest';
import type { Conflict, ConflictSide, EntityTypeDescription, Json } from '@atoll/api/types.js';
import { operationsToRestore, operationToConfirm } from './restore.js';
import { describeReason, describeSide, groupConflicts, operationsOf, sidesOf } from './subjects.js';

function side(dot: string, change: Json, more: Partial<ConflictSide> = {}): ConflictSide {
  const time = { wallMillis: 0, counter: 0 };
  return {
    dot,
    region: dot.slice(0, 2),
    time,
    caller: null,
    note: null,
    kept: true,
    change: { kind: 'update', changes: [change] },
    ...more,
  };
}

function conflict(low: ConflictSide, high: ConflictSide, more: Partial<Conflict> = {}): Conflict {
  return {
    id: `${low.dot} ${high.dot}`,
    type: 'meeting',
    entityId: '1',
    field: 'slot',
    policy: 'multi-value',
    low,
    high,
    resolvedBy: null,
    detectedMillis: 1,
    ...more,
  };
}

const slot = (dot: string, value: string): ConflictSide => side(dot, { value });
const regions = ['us', 'eu', 'ap'];

describe('the conflicts of a field', () => {
  it('are one decision, with each value once, in the order of the regions', () => {
    const [eu, us, ap] = [slot('eu~1:0:1', 'B'), slot('us~1:0:1', 'A'), slot('ap~1:0:1', 'B')];
    const other = conflict(eu, us, { entityId: '2' });
    const subjects = groupConflicts([conflict(eu, us), other, conflict(ap, us), conflict(ap, eu)]);
    expect(subjects.map(({ id, conflicts }) => [id, conflicts.length])).toEqual([
      ['1', 3],
      ['2', 1],
    ]);
    expect(sidesOf(subjects[0]!, regions).map((one) => describeSide(one, 'slot'))).toEqual(['A', 'B']);
  });

  it('leave out what a writer has replaced itself', () => {
    const [eu, first, second] = [slot('eu~1:0:1', 'B'), slot('us~1:0:9', 'A'), slot('us~1:0:10', 'C')];
    const [subject] = groupConflicts([conflict(eu, first), conflict(eu, second)]);
    expect(sidesOf(subject!, regions)).toEqual([second, eu]);
  });

  it('keep changes of one writer to several keys', () => {
    const [tea, cup] = [side('us~1:0:1', { remove: 'tea' }), side('us~1:0:2', { remove: 'cup' })];
    const added = side('eu~1:0:1', { at: 'tea', then: { by: 3 } });
    const [subject] = groupConflicts([
      conflict(tea, added, { field: 'lines' }),
      conflict(cup, added, { field: 'lines' }),
    ]);
    expect(sidesOf(subject!, regions).map((one) => describeSide(one, 'lines'))).toEqual([
      ...['tea removed', 'cup removed', 'tea +3'],
    ]);
  });
});

it.each([
  [{ value: 'A' }, 'last-writer-wins', { op: 'set', value: 'A' }],
  ['disable', 'flag', { op: 'disable' }],
  [{ add: 'x' }, 'add-wins-set', { op: 'add', element: 'x' }],
  [{ remove: 'x' }, 'add-wins-set', { op: 'remove', element: 'x' }],
  [{ remove: 'tea' }, 'add-wins-map', { op: 'remove', key: 'tea' }],
  [{ at: 'a', then: { value: 1 } }, 'add-wins-map', { op: 'at', key: 'a', then: { op: 'set', value: 1 } }],
  [{ at: 'tea', then: { by: 3 } }, 'add-wins-map', undefined],
  [{ by: 3 }, 'counter', undefined],
])('writes the change %j of a %s again by %j', (change, policy, operation) => {
  const expected = operation && [{ field: 'f', ...operation }];
  expect(operationsOf(side('us~1:0:1', change), { field: 'f', policy })).toEqual(expected);
});

it('says why a rule kept a change', () => {
  const lost = side(
    'us~1:0:1',
    { value: 'SPRING' },
    { kept: false, time: { wallMillis: 1_000, counter: 0 } },
  );
  const kept = side('eu~1:0:1', { value: 'AUTUMN' }, { time: { wallMillis: 4_000, counter: 0 } });
  const policy = { policy: 'last-writer-wins', field: 'coupon' };
  expect(describeReason(conflict(kept, lost, policy))).toBe('AUTUMN was written 3 s later');
});

describe('after a delete', () => {
  const policies = {
    name: 'last-writer-wins',
    sold: 'counter',
    tags: 'add-wins-set',
    best: 'max-register',
    on: 'flag',
  };
  const fields = Object.fromEntries(
    Object.entries(policies).map(([field, name]) => [field, { policy: { name }, fallback: null }]),
  );
  const lines = { policy: { name: 'add-wins-map', of: { name: 'counter' } }, fallback: {} };
  const description: EntityTypeDescription = {
    name: 'cart',
    schemaVersion: 1,
    consistency: 'eventual',
    fields: { ...fields, lines },
    indexes: {},
  };

  it('adds what was removed to what was written since', () => {
    const removed = { name: 'Ada', sold: 5, tags: ['x'], best: 7, on: true, lines: { tea: 2 } };
    const present = { name: 'Bo', sold: 1, tags: [], best: null, on: false, lines: { tea: 1 } };
    expect(operationsToRestore(description, removed, present)).toEqual([
      { field: 'sold', op: 'increment', by: 5 },
      { field: 'tags', op: 'add', element: 'x' },
      { field: 'best', op: 'raise', value: 7 },
      { field: 'on', op: 'enable' },
      { field: 'lines', op: 'at', key: 'tea', then: { op: 'increment', by: 2 } },
    ]);
    expect(operationsToRestore(description, { name: 'Ada' }, { name: null })).toEqual([
      { field: 'name', op: 'set', value: 'Ada' },
    ]);
  });

  it('confirms the present value without changing it', () => {
    const { name } = fields;
    const onlyLines = { ...description, fields: { lines } };
    expect(operationToConfirm(onlyLines, { lines: { tea: 1 } })).toEqual({
      field: 'lines',
      op: 'at',
      key: 'tea',
      then: { op: 'increment', by: 0 },
    });
    expect(operationToConfirm({ ...description, fields: { name: name! } }, { name: 'Bo' })).toEqual({
      field: 'name',
      op: 'set',
      value: 'Bo',
    });
  });
});
