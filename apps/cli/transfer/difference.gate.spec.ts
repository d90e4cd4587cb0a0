import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { operationsMax } from '@atoll/api/limits.js';
import type { EntityTypeDescription, FieldOperation } from '@atoll/api/types.js';
import * as policies from '@atoll/core/crdt/policies.js';
import type { AnyPolicy } from '@atoll/core/crdt/policy.js';
import type { Json } from '@atoll/core/encoding/json.js';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import { playHistory } from '@atoll/test/properties/entity-histories.js';
import {
  deleteRules,
  leafCases,
  mapOf,
  stepsOf,
  typeOf,
  valueAfter,
  withChanges,
  type ValueCase,
} from '@atoll/test/properties/value-cases.js';
import { continuesText, difference, type Difference } from './difference.js';

function described({ name, fields }: EntityType): EntityTypeDescription {
  const entries = [...fields].map(([field, { policy, fallback = null }]) => [
    field,
    { policy: policy.description, fallback },
  ]);
  const byName = Object.fromEntries(entries);
  return {
    name,
    schemaVersion: 1,
    onDelete: 'update-wins',
    consistency: 'eventual',
    fields: byName,
    indexes: {},
  };
}

const setOrClear = fc.record({ op: fc.constant('set'), value: fc.constantFrom('a', 'none', null) });
const cases: Readonly<Record<string, ValueCase>> = {
  ...leafCases,
  ...Object.fromEntries(Object.entries(leafCases).map(([name, leaf]) => [`a map of ${name}`, mapOf(leaf)])),
  registerWithDefault: { policy: policies.lastWriterWins(), fallback: 'none', operation: setOrClear },
  siblingsWithDefault: { policy: policies.multiValue(), fallback: 'none', operation: setOrClear },
};

describe('the difference between the values of two generated histories', () => {
  it.each(Object.entries(cases))('gives %s the wanted value', async (_name, field) => {
    const steps = stepsOf(field);
    await fc.assert(
      fc.property(deleteRules, fc.oneof(fc.constant([]), steps, steps), steps, (rule, own, other) => {
        const type = typeOf(field, rule);
        const history = playHistory(type, own);
        const present = valueAfter(type, history);
        const wanted = valueAfter(type, playHistory(type, other)) ?? {};
        fc.pre('it' in wanted);
        const planned = difference(described(type), present, wanted);
        if (planned.left.length > 0) {
          expect([field.isOneWay, present !== null, planned.changes]).toEqual([true, true, []]);
          return;
        }
        const reached = valueAfter(
          type,
          withChanges(type, history, planned.changes, (one) =>
            continuesText(described(type), one as readonly FieldOperation[]),
          ),
        );
        expect(reached).toEqual(wanted);
        expect(difference(described(type), reached, wanted)).toEqual({ changes: [], left: [] });
      }),
      { numRuns: 100 },
    );
  });
});

describe('the difference', () => {
  const between = (policy: AnyPolicy, from: Json | undefined, to: Json): Difference =>
    difference(described(typeOf({ policy })), from === undefined ? null : { it: from }, { it: to });
  const created = (policy: AnyPolicy, to: Json): Json | undefined => {
    const type = typeOf({ policy });
    return valueAfter(
      type,
      withChanges(type, [], between(policy, undefined, to).changes, (one) =>
        continuesText(described(type), one as readonly FieldOperation[]),
      ),
    )?.it;
  };
  const stock = policies.boundedCounter({ min: 0, max: 10 });
  const status = policies.orderedStatus(['open', 'paid']);

  it.each<[AnyPolicy, Json, Json, string]>([
    [policies.growOnlyCounter(), 5, 4, 'it only grows, and is 5 now'],
    [policies.maxRegister(), 5, null, 'it only rises, and is 5 now'],
    [policies.minRegister(), 5, 6, 'it only falls, and is 5 now'],
    [status, 'paid', 'open', 'it only advances, and is "paid" now'],
    [status, 'open', 'lost', 'expected one of open, paid, got "lost"'],
    [policies.addWinsMap(status), { a: 'paid' }, { b: 'paid', a: null }, 'key "a": it only advances'],
    [policies.counter(), 0, 1.5, 'expected a whole number'],
    [policies.addWinsSet(), [], '{a,b}', 'expected a JSON array, got "{a,b}"'],
    [stock, { value: 1 }, 11, 'expected a number from 0 to 10, got 11'],
    [stock, { value: 1 }, { value: 1, reserved: 2 }, 'reserved units cannot be written'],
    [status, 'of a later release', 'paid', 'does not declare its current status'],
    [status, 'open', 'of a later release', 'expected one of open'],
  ])('leaves a field that cannot get its value (%#)', (policy, from, to, reason) => {
    expect(between(policy, from, to)).toEqual({
      changes: [],
      left: [{ field: 'it', reason: expect.stringContaining(reason) }],
    });
  });

  it('accepts a status of another release that the entity has already', () => {
    expect(between(status, 'packed', 'packed')).toEqual({ changes: [], left: [] });
  });

  it.each<[AnyPolicy, Json, Json]>([
    [policies.growOnlyCounter(), 4, 5],
    [policies.maxRegister(), 4, 5],
    [policies.minRegister(), 5, 4],
    [status, 'open', 'paid'],
  ])('moves a field in its one direction (%#)', (policy, from, to) => {
    expect(between(policy, from, to)).toMatchObject({ changes: [[{ field: 'it' }]], left: [] });
  });

  it('writes a bounded counter, and ignores where the escrow is', () => {
    const present = { value: 7, escrowHere: 3 };
    expect(between(stock, present, { value: 7, escrowHere: 7 })).toEqual({ changes: [], left: [] });
    expect(between(stock, present, 5).changes).toEqual([[{ field: 'it', op: 'spend', by: 2 }]]);
  });

  it('creates an entity that has only initial values', () => {
    expect(created(policies.text(), '')).toBe('');
    expect(created(policies.boundedCounter({ min: 0 }), 0)).toMatchObject({ value: 0 });
    expect(between(policies.maxRegister(), undefined, null).left).toHaveLength(1);
  });

  it('crosses the whole range of a counter', () => {
    const end = Number.MAX_SAFE_INTEGER;
    expect(between(policies.counter(), -end, end).changes.flat()).toMatchObject([{ op: 'reset', to: end }]);
  });

  it('splits large values into changes that a region accepts', () => {
    const elements = Array.from({ length: 2 * operationsMax + 1 }, (_, index) => index);
    const { changes } = between(policies.addWinsSet(), [], elements);
    expect(changes.map(({ length }) => length)).toEqual([operationsMax, operationsMax, 1]);
    const long = `a${'\u{1f600}'.repeat(200_000)}${'€'.repeat(200_000)}`;
    expect(between(policies.text(), '', long).changes).toHaveLength(2);
    expect(created(policies.text(), long) === long).toBe(true);
  });
});
