import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { operationsMax } from '@atoll/api/limits.js';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import * as policies from '@atoll/core/crdt/policies.js';
import type { AnyPolicy, Operation } from '@atoll/core/crdt/policy.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { applyEvent } from '@atoll/core/entity/apply-event.js';
import { decideChange } from '@atoll/core/entity/decide-change.js';
import { emptyEntity, entityValue } from '@atoll/core/entity/entity-state.js';
import type { EntityType, Field } from '@atoll/core/entity/entity-type.js';
import { rebuildFromLog } from '@atoll/core/entity/rebuild-from-log.js';
import type { Event } from '@atoll/core/events/event.js';
import { historySteps, playHistory, sampleEntity } from '@atoll/test/properties/entity-histories.js';
import { policyCases } from '@atoll/test/properties/policy-definitions.js';
import { difference, hasSplice, type Difference } from './difference.js';

const typeOf = (field: Field, onDelete: EntityType['onDelete'] = 'update-wins'): EntityType => ({
  name: 'law',
  schemaVersion: 1,
  onDelete,
  consistency: 'eventual',
  fields: new Map([['it', field]]),
});

function described({ name, fields }: EntityType): EntityTypeDescription {
  const entries = [...fields].map(([field, { policy, fallback = null }]) => [
    field,
    { policy: policy.description, fallback },
  ]);
  const byName = Object.fromEntries(entries);
  return { name, schemaVersion: 1, consistency: 'eventual', fields: byName, indexes: {} };
}

const valueAfter = (type: EntityType, events: readonly Event[]): JsonObject | null =>
  entityValue(type, events.length === 0 ? emptyEntity : rebuildFromLog(type, events)) ?? null;

/** Decides and applies the changes as a region does. */
function withChanges(type: EntityType, history: readonly Event[], { changes }: Difference): readonly Event[] {
  const events = [...history];
  let state = events.length === 0 ? emptyEntity : rebuildFromLog(type, events);
  const read = state.seen;
  for (const operations of changes) {
    const dot = { actor: 'sa~1', seq: (state.seen.get('sa~1') ?? 0) + 1 };
    const time = { wallMillis: 1_000 + dot.seq, counter: 0, actor: dot.actor };
    const stamp = { dot, time, context: state.seen, observed: hasSplice(operations) ? state.seen : read };
    const decided = decideChange(type, state, { kind: 'update', operations, hasObserved: true }, stamp);
    if (decided.kind === 'rejected') throw new Error(decided.detail);
    const event: Event = {
      ...stamp,
      shard: 0,
      prev: '',
      entity: sampleEntity,
      kind: 'update',
      schemaVersion: 1,
      mutation: { id: `change-${dot.seq}`, digest: '' },
      changes: decided.changes,
    };
    events.push(event);
    const applied = applyEvent(type, state, event, []);
    state = applied.kind === 'applied' ? applied.state : rebuildFromLog(type, events);
  }
  return events;
}

interface Case extends Field {
  readonly operation: fc.Arbitrary<Operation>;
}

const mapOf = ({ policy, operation }: Case): Case => ({
  policy: policies.addWinsMap(policy),
  operation: fc.oneof(
    { weight: 3, arbitrary: fc.record({ op: fc.constant('at'), key: keys, then: operation }) },
    { weight: 1, arbitrary: fc.record({ op: fc.constant('remove'), key: keys }) },
  ),
});
const keys = fc.constantFrom('', 'constructor');
const text: Case = {
  policy: policies.text(),
  operation: fc.record({
    op: fc.constant('splice'),
    index: fc.constantFrom(0, 0, 1, 2),
    delete: fc.constantFrom(0, 0, 1, 2),
    // The pairs share their first or their second half.
    insert: fc.constantFrom('a', 'ab', '\u{1f600}', '\u{1f601}', '\u{1f200}'),
  }),
};
const setOrClear = fc.record({ op: fc.constant('set'), value: fc.constantFrom('a', 'none', null) });
const cases: Readonly<Record<string, Case>> = {
  ...Object.fromEntries(Object.entries(policyCases).filter(([name]) => !/votes/i.test(name))),
  text,
  registerWithDefault: { policy: policies.lastWriterWins(), fallback: 'none', operation: setOrClear },
  siblingsWithDefault: { policy: policies.multiValue(), fallback: 'none', operation: setOrClear },
  mapOfText: mapOf(text),
  mapOfHighest: mapOf(policyCases['highest'] as Case),
  mapOfStatus: mapOf(policyCases['status'] as Case),
};
const oneWay = new Set(['grown', 'highest', 'lowest', 'status', 'mapOfHighest', 'mapOfStatus']);

describe('the difference between the values of two generated histories', () => {
  it.each(Object.entries(cases))('gives %s the wanted value', (name, { operation, ...field }) => {
    const weights = { change: 9, delete: 1, retry: 1, receive: 4 };
    const steps = historySteps(
      operation.map((one) => ({ ...one, field: 'it' })),
      weights,
      8,
    );
    const onDelete = fc.constantFrom('update-wins' as const, 'delete-wins' as const);
    fc.assert(
      fc.property(onDelete, fc.oneof(fc.constant([]), steps, steps), steps, (rule, own, other) => {
        const type = typeOf(field, rule);
        const history = playHistory(type, own);
        const present = valueAfter(type, history);
        const wanted = { value: valueAfter(type, playHistory(type, other)) ?? {}, movesUnits: true };
        fc.pre('it' in wanted.value);
        const planned = difference(described(type), present, wanted);
        if (planned.left.length > 0) {
          expect([oneWay.has(name), present !== null, planned.changes]).toEqual([true, true, []]);
          return;
        }
        const reached = valueAfter(type, withChanges(type, history, planned));
        expect(reached).toEqual(wanted.value);
        expect(difference(described(type), reached, wanted)).toEqual({ changes: [], left: [] });
      }),
      { numRuns: 100 },
    );
  });
});

describe('the difference', () => {
  const between = (policy: AnyPolicy, from: Json | undefined, to: Json, movesUnits = true): Difference =>
    difference(described(typeOf({ policy })), from === undefined ? null : { it: from }, {
      value: { it: to },
      movesUnits,
    });
  const created = (policy: AnyPolicy, to: Json): Json | undefined => {
    const type = typeOf({ policy });
    return valueAfter(type, withChanges(type, [], between(policy, undefined, to)))?.it;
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
    [(policyCases['votes'] as Case).policy, {}, { ann: 1 }, 'the custom policy votes'],
  ])('leaves a field that cannot get its value (%#)', (policy, from, to, reason) => {
    expect(between(policy, from, to)).toEqual({
      changes: [],
      left: [{ field: 'it', reason: expect.stringContaining(reason) }],
    });
  });

  it.each<[AnyPolicy, Json, Json]>([
    [policies.growOnlyCounter(), 4, 5],
    [policies.maxRegister(), 4, 5],
    [policies.minRegister(), 5, 4],
    [status, 'open', 'paid'],
  ])('moves a field in its one direction (%#)', (policy, from, to) => {
    expect(between(policy, from, to)).toMatchObject({ changes: [[{ field: 'it' }]], left: [] });
  });

  it('writes a bounded counter only if it may, and ignores where the escrow is', () => {
    const present = { value: 7, escrowHere: 3 };
    expect(between(stock, present, { value: 7, escrowHere: 7 }, false)).toEqual({ changes: [], left: [] });
    expect(between(stock, present, 5, false).left).toEqual([
      { field: 'it', reason: 'it is a bounded counter' },
    ]);
    expect(between(stock, present, 5).changes).toEqual([[{ field: 'it', op: 'spend', by: 2 }]]);
  });

  it('creates an entity that has only initial values', () => {
    expect(created(policies.text(), '')).toBe('');
    expect(created(policies.boundedCounter({ min: 0 }), 0)).toMatchObject({ value: 0 });
    expect(between(policies.maxRegister(), undefined, null).left).toHaveLength(1);
  });

  it('crosses the whole range of a counter', () => {
    const end = Number.MAX_SAFE_INTEGER;
    expect(between(policies.counter(), -end, end).changes.flat()).toMatchObject([{ by: end }, { by: end }]);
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
