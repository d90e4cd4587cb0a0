import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Json, JsonObject } from '@atoll/api/types.js';
import * as policies from '@atoll/core/crdt/policies.js';
import type { Operation } from '@atoll/core/crdt/policy.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { describeType } from '@atoll/core/entity/describe-type.js';
import { builtInPreviews } from '@atoll/core/policies/preview-of.js';
import { Scenario, type RegionName } from '@atoll/test/properties/scenario.js';
import { leafCases, mapOf, quantity, type ValueCase } from '@atoll/test/properties/value-cases.js';
import { preview } from './preview.js';

const operationOf = (op: readonly string[], others: Readonly<Record<string, fc.Arbitrary<Json>>> = {}) =>
  fc.record({ op: fc.constantFrom(...op), ...others }, { noNullPrototype: true }) as fc.Arbitrary<Operation>;

const set = operationOf(['set'], {
  value: fc.constantFrom<Json>(null, false, 0, '', 'a', [1], { a: { b: 1 } }),
});
// Reads sort elements by the UTF-8 of their JSON. That is not the order of numbers or of UTF-16.
const element = fc.constantFrom<Json>('a', 'B', '1', 1, 10, 9, -1.5, true, false, '\uffff', '😀', '"');
const addOrRemove = operationOf(['add', 'remove'], { element });
const number = fc.constantFrom(-3, -0.5, 0, 2, 7);

const { text: _text, ...withPreview } = leafCases;
const leaves: readonly ValueCase[] = Object.values({
  ...withPreview,
  // These have more kinds of values than the shared cases.
  register: { policy: policies.lastWriterWins(), operation: set },
  siblings: { policy: policies.multiValue(), operation: set },
  addWins: { policy: policies.addWinsSet(), operation: addOrRemove },
  removeWins: { policy: policies.removeWinsSet(), operation: addOrRemove },
  highest: { policy: policies.maxRegister(), operation: operationOf(['raise'], { value: number }) },
  lowest: { policy: policies.minRegister(), operation: operationOf(['lower'], { value: number }) },
});

const subjects = [
  mapOf(quantity),
  mapOf(mapOf(quantity)),
  ...leaves,
  ...leaves.slice(0, 2).map((register) => ({ ...register, fallback: 'none' })),
  ...leaves.map(mapOf),
  ...leaves.map(mapOf).map(mapOf),
];
const withoutPreview = [policies.text(), policies.boundedCounter({ min: 0 })];

function typeOf(
  { policy, fallback }: Omit<ValueCase, 'operation'>,
  onDelete: EntityType['onDelete'],
): EntityType {
  const fields = new Map([['it', { policy, ...(fallback !== undefined && { fallback }) }]]);
  return { name: 'sample', schemaVersion: 1, fields, onDelete, consistency: 'eventual' };
}

function valueAt(regions: Scenario, region: RegionName): JsonObject | null {
  const it = regions.valueAt(region);
  return it === undefined ? null : { it };
}

test('the subjects are all policies', () => {
  const names = [...subjects.map(({ policy }) => policy), ...withoutPreview].map(({ name }) => name);
  expect(new Set(names)).toEqual(new Set(Object.keys(builtInPreviews)));
});

test.each(
  subjects.map(
    (subject) => [JSON.stringify([subject.policy.description, subject.fallback]), subject] as const,
  ),
)(
  'the preview of a change equals the value that the engine computes, after any concurrent history: %s',
  async (_name, subject) => {
    const region = fc.constantFrom<RegionName>('eu', 'us', 'ap');
    const operations = fc.array(subject.operation, { maxLength: 3 });
    const action = fc.oneof(
      { arbitrary: operations, weight: 6 },
      { arbitrary: region, weight: 4 },
      { arbitrary: fc.constant('delete' as const), weight: 1 },
    );
    const steps = fc.array(fc.tuple(region, action), { minLength: 10, maxLength: 25 });
    const onDelete = fc.constantFrom('update-wins' as const, 'delete-wins' as const);
    await fc.assert(
      fc.property(steps, onDelete, (steps, onDelete) => {
        const type = typeOf(subject, onDelete);
        const { fields } = describeType(type);
        const regions = new Scenario(type);
        for (const [at, action] of steps) {
          const before = valueAt(regions, at);
          if (action === 'delete') {
            regions.delete(at);
            expect(preview(fields, before, { kind: 'delete', operations: [] })).toEqual(valueAt(regions, at));
          } else if (typeof action === 'string') {
            regions.send(action, at);
          } else {
            regions.write(at, action, { observed: 'all' });
            const operations = action.map((operation) => ({ ...operation, field: 'it' }));
            expect(preview(fields, before, { kind: 'update', operations })).toEqual(valueAt(regions, at));
          }
        }
      }),
      { numRuns: 60 },
    );
  },
);

test('a new entity has the initial values of fields without a preview', () => {
  const fields = describeType(typeOf({ policy: policies.text() }, 'update-wins')).fields;
  expect(preview(fields, null, { kind: 'update', operations: [] })).toEqual({ it: '' });
  for (const bounds of [{ min: 0 }, { min: 3 }, { min: -5, max: 5 }, { min: -5, max: -2 }]) {
    const type = typeOf({ policy: policies.boundedCounter(bounds) }, 'update-wins');
    const { value } = new Scenario(type).write('eu', []).valueAt('eu') as JsonObject;
    const shown = preview(describeType(type).fields, null, { kind: 'update', operations: [] });
    expect(shown).toEqual({ it: { value, escrowHere: 0 } });
  }
});

test('an operation that is invalid or has no preview leaves the value as it is', () => {
  const wrongArguments = { key: 1, then: null, by: 0.5, value: '1', to: 'unknown' };
  for (const policy of [...subjects.map((subject) => subject.policy), ...withoutPreview]) {
    const { fields } = describeType(typeOf({ policy }, 'update-wins'));
    const value = preview(fields, null, { kind: 'update', operations: [] });
    for (const op of ['at', 'splice', 'update', 'spend', 'add', 'raise', 'increment', 'advance', 'other'])
      for (const field of ['it', 'other', 'constructor']) {
        const operations = [{ ...wrongArguments, field, op }];
        expect(preview(fields, value, { kind: 'update', operations })).toEqual(value);
      }
  }
});
