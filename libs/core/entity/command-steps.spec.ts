import { expect, it, vi } from 'vitest';
import { entityTypeOf, eventOf } from '@atoll/test/properties/make-event.js';
import { scenario } from '@atoll/test/properties/scenario.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { fieldKeyOf, policyOf } from '../crdt/field-key.js';
import { addWinsMap, boundedCounter, lastWriterWins, multiValue, removeWinsSet } from '../crdt/policies.js';
import type { Operation } from '../crdt/policy.js';
import { decideChange } from './decide-change.js';
import { isSuperseded } from './entity-state.js';

const times = (count: number, operation: Operation) => Array<Operation>(count).fill(operation);

it('a change has fewer operations on a field with many siblings', () => {
  const regions = scenario(multiValue());
  for (let value = 0; value < 200; value += 1)
    regions.write('eu', { op: 'set', value }, { observed: 'nothing' });
  for (const count of [1_000, 100])
    regions.write('eu', times(count, { op: 'set', value: 0 }), { observed: 'nothing' });
  expect(
    regions
      .logAt('eu')
      .slice(200)
      .map(({ changes }) => changes.length),
  ).toEqual([100]);
});

it('a large sibling is not encoded again for each operation', () => {
  let reads = 0;
  const value = {
    get large() {
      reads += 1;
      return 1;
    },
  };
  const regions = scenario(multiValue()).write('eu', { op: 'set', value });
  for (const count of [1, 1_000])
    regions.write('eu', times(count, { op: 'set', value: 0 }), { observed: 'nothing' });
  expect(reads).toBeLessThan(10);
});

it('a change has fewer operations on a bounded counter with many reservations', () => {
  const regions = scenario(boundedCounter({ min: 0 })).write('eu', { op: 'increment', by: 1_000 });
  for (const operation of times(1_000, { op: 'reserve', by: 1, forMillis: 60_000 }))
    regions.write('eu', operation);
  for (const count of [1_000, 100]) regions.write('eu', times(count, { op: 'increment', by: 1 }));
  expect(
    regions
      .logAt('eu')
      .slice(1_001)
      .map(({ changes }) => changes.length),
  ).toEqual([100]);
});

it('a change removes a key less often if many tombstones remain under it', () => {
  const tombstones = Array.from({ length: 500 }, (_, element) => ({
    op: 'at',
    key: 'k',
    then: { op: 'remove', element },
  }));
  const regions = scenario(addWinsMap(removeWinsSet())).write('eu', tombstones);
  for (const count of [1_000, 10]) regions.write('eu', times(count, { op: 'remove', key: 'k' }));
  expect(regions.logAt('eu').map(({ changes }) => changes.length)).toEqual([500, 10]);
});

it('the value of an undeclared field is computed once, however often a change clears it', () => {
  const type = entityTypeOf({ title: lastWriterWins() });
  const state = replayLog(type, [eventOf('eu:1', { changes: [['tags:awset', { add: 'tea' }]] })]);
  const operations = Array.from({ length: 100 }, () => ({ field: 'tags', op: 'clear' }));
  const value = vi.spyOn(policyOf('tags:awset'), 'value');
  const stamp = eventOf('eu:2', { context: 'eu:1' });
  expect(decideChange(type, state, { kind: 'update', operations, hasObserved: false }, stamp)).toMatchObject({
    changes: [{ change: { remove: 'tea' } }],
  });
  expect(value.mock.calls.length).toBeLessThan(5);
  value.mockRestore();
});

it.each([lastWriterWins(), multiValue()])(
  'the status of a write compares the value of a $name register once',
  (policy) => {
    const type = entityTypeOf({ title: policy });
    const get = vi.fn(() => 1);
    const value = Object.defineProperty({}, 'large', { get, enumerable: true });
    const state = replayLog(type, [eventOf('eu:1', { changes: [[fieldKeyOf('title', policy), { value }]] })]);
    const { changes } = eventOf('us:1', {
      changes: Array.from({ length: 1_000 }, (_, at) => [fieldKeyOf('title', policy), { value: [at] }]),
    });
    expect(isSuperseded(state, changes)).toBe(true);
    expect(get.mock.calls.length).toBeLessThan(10);
  },
);
