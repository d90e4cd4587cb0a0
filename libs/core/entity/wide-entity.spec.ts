import { afterEach, expect, test, vi } from 'vitest';
import { entityTypeOf, eventOf, vectorOf } from '@atoll/test/properties/make-event.js';
import { fieldKeyOf } from '../crdt/field-key.js';
import { addWinsMap, addWinsSet, counter, removeWinsSet } from '../crdt/policies.js';
import type { AnyPolicy } from '../crdt/policy.js';
import { ChunkedMap } from '../encoding/chunked-map.js';
import type { Json } from '../encoding/json.js';
import { evolve } from './evolve.js';
import { decideChange, type FieldOperation } from './decide-change.js';
import { entityValue } from './declared-fields.js';
import { emptyEntity } from './entity-state.js';

const width = 500;
const keys = Array.from({ length: width }, (_, at) => `key ${at}`);

afterEach(() => void vi.restoreAllMocks());

/** Counts how often a set or map is read from its first to its last entry. */
function countPasses(run: () => void): number {
  const spy = vi.spyOn(ChunkedMap.prototype, Symbol.iterator).mockClear();
  run();
  return spy.mock.calls.length;
}

const add = (key: string, by: number): Json => ({ at: key, then: { by } });
const cases: readonly (readonly [
  string,
  AnyPolicy,
  (key: string) => Json,
  (key: string) => FieldOperation,
])[] = [
  [
    'map',
    addWinsMap(counter()),
    (key) => add(key, 1),
    (key) => ({ field: 'wide', op: 'at', key, then: { op: 'increment', by: 1 } }),
  ],
  [
    'nested map',
    addWinsMap(addWinsMap(counter())),
    (key) => ({ at: 'outer', then: add(key, 1) }),
    (key) => ({
      field: 'wide',
      op: 'at',
      key: 'outer',
      then: { op: 'at', key, then: { op: 'increment', by: 1 } },
    }),
  ],
  ['set', addWinsSet(), (key) => ({ add: key }), (key) => ({ field: 'wide', op: 'add', element: key })],
  [
    'nested set of removals',
    addWinsMap(removeWinsSet()),
    (key) => ({ at: 'outer', then: { remove: key } }),
    (key) => ({ field: 'wide', op: 'at', key: 'outer', then: { op: 'remove', element: key } }),
  ],
];

test.each(cases)('no change reads all entries of a wide %s', (_, policy, changeOf, operationOn) => {
  const type = entityTypeOf({ wide: policy });
  const changes = keys.map((key) => [fieldKeyOf('wide', policy), changeOf(key)] as const);
  const before = evolve(type, emptyEntity, eventOf('us:1', { changes }));
  const shown = structuredClone(entityValue(type, before));
  const next = eventOf('us:2', {
    context: 'us:1',
    changes: [...changes, [fieldKeyOf('wide', policy), changeOf('new')]],
  });
  expect(countPasses(() => void evolve(type, before, next))).toBe(0);
  const operations = [...keys, 'new'].map(operationOn);
  const stamp = { dot: next.dot, time: next.time, context: vectorOf('us:1') };
  const command = { kind: 'update', operations, hasObserved: false } as const;
  expect(countPasses(() => void decideChange(type, before, command, stamp))).toBe(0);
  expect(entityValue(type, before), 'the earlier state is unchanged').toEqual(shown);
});
