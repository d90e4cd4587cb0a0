import fc from 'fast-check';
import { expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import {
  counterField,
  counterSteps,
  playCounterSteps,
  retriedSales,
  saleInAp,
  type CounterStep,
} from '@atoll/test/properties/bounded-counter-histories.js';
import { checkCheckpoints, noCheckpointCounts } from '@atoll/test/properties/checkpoint-checks.js';
import { historySteps, type HistoryStep, playHistory } from '@atoll/test/properties/entity-histories.js';
import {
  allPoliciesType,
  operationsOnFewFields,
  policyCases,
} from '@atoll/test/properties/policy-definitions.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { boundedCounter } from '../crdt/escrow/bounded-counter.js';
import { addWinsMap, counter, text } from '../crdt/policies.js';
import type { AnyPolicy, Operation } from '../crdt/policy.js';
import { canonicalText } from '../encoding/canonical-json.js';
import type { Json } from '../encoding/json.js';
import type { DeleteRule, Event } from '../events/event.js';
import { entityValue } from './declared-fields.js';
import { encodeEntity, type EntityState } from './entity-state.js';
import type { EntityType } from './entity-type.js';

const runs = propertyRuns(400);

/** Every region receives everything: what follows has seen all that came before. */
const exchange: readonly HistoryStep[] = [0, 1, 2, 3, 0, 1, 2].map((from) => ({
  kind: 'receive',
  from,
  to: from + 1,
  count: 1_000,
}));

/** With a lease, only a delete can have duplicates. Random steps rarely bring one into a checkpoint. */
const retriedDelete: readonly CounterStep[] = [
  { kind: 'delete', region: 0 },
  { kind: 'retry', region: 1, command: 0 },
  { kind: 'gossip', without: 3, count: 30 },
  { kind: 'gossip', without: 3, count: 30 },
];

function typeOf(name: string, policy: AnyPolicy, onDelete: DeleteRule): EntityType {
  const fields = new Map([[name, { policy }]]);
  return { name: 'sample', schemaVersion: 1, onDelete, consistency: 'eventual', fields };
}

/** Histories with retries, deletes, old `observed` versions, and regions that receive nothing for a while. */
function historiesOf(type: EntityType, operation: fc.Arbitrary<Operation>): fc.Arbitrary<readonly Event[]> {
  const [field] = type.fields.keys();
  const phase = historySteps(
    operation.map((one) => ({ ...one, field: field as string })),
    { change: 9, delete: 1, retry: 3, receive: 8 },
    14,
  );
  return fc.tuple(phase, phase, phase).map((phases) =>
    playHistory(
      type,
      phases.flatMap((steps) => [...steps, ...exchange]),
    ),
  );
}

function checkHistories(
  type: EntityType,
  histories: fc.Arbitrary<readonly Event[]>,
  shown = (state: EntityState): string => canonicalText(encodeEntity(state)),
): void {
  const counts = noCheckpointCounts();
  const expectSame = (fromCheckpoint: EntityState, fromLog: EntityState): void =>
    expect(shown(fromCheckpoint)).toBe(shown(fromLog));
  assertWithCoverage(
    fc.property(histories, fc.nat(), (events, seed) =>
      checkCheckpoints(type, events, { seed, counts, expectSame }),
    ),
    { numRuns: runs, met: counts, above: 0 },
  );
}

for (const onDelete of ['update-wins', 'delete-wins'] as const) {
  test.each(Object.entries(policyCases))(
    `%s, ${onDelete}: a checkpoint and the events above it give the same bytes as the whole log`,
    (name, { policy, operation }) => {
      const type = typeOf(name, policy, onDelete);
      checkHistories(type, historiesOf(type, operation));
    },
  );

  test(`text, ${onDelete}: a checkpoint and the events above it give the same text as the whole log`, () => {
    const type = typeOf('body', text(), onDelete);
    const editing = fc.record({
      op: fc.constant('splice'),
      index: fc.constantFrom(0, 3),
      delete: fc.constantFrom(0, 0, 1),
      insert: fc.constantFrom('[a]', '[b]', '[c]'),
    });
    const value = (state: EntityState): string => JSON.stringify(entityValue(type, state)) ?? '';
    checkHistories(type, historiesOf(type, editing), value);
  });

  test(`${onDelete}: a checkpoint gives the same bytes if updates, deletes and erasures share mutation ids`, () => {
    const type = allPoliciesType(onDelete);
    const misuse = (step: HistoryStep, at: number): HistoryStep =>
      'origin' in step
        ? { ...step, ...(at % 2 === 0 && { idOf: at % 3 }), ...(step.origin === 5 && { erases: true }) }
        : step;
    const histories = operationsOnFewFields
      .map((operation) => historySteps(operation, { change: 9, delete: 2, retry: 2, receive: 5 }, 14))
      .chain((phase) => fc.tuple(phase, phase))
      .map(([first, second]) => playHistory(type, [...first, ...exchange, ...second].map(misuse)));
    checkHistories(type, histories);
  });

  test.each<[string, AnyPolicy, Json[]]>([
    ['map of counters', addWinsMap(counter()), [{}, { a: 5 }, { a: 7 }, { a: 5, b: 1 }]],
    ['text', text(), ['tea', 'green tea']],
  ])(
    `whole %s, ${onDelete}: a checkpoint gives the same bytes if attempts differ`,
    (_name, policy, values) => {
      const type = typeOf('it', policy, onDelete);
      checkHistories(
        type,
        historiesOf(type, fc.constantFrom(...values.map((value) => ({ op: 'set', value })))),
      );
    },
  );

  test.each([{}, { leaseMillis: 1_000 }])(
    `bounded counter %j, ${onDelete}: a checkpoint and the events above it give the same bytes as the whole log`,
    (options) => {
      const type = typeOf(counterField, boundedCounter({ min: 0, max: 30 }, options), onDelete);
      checkHistories(
        type,
        fc
          .oneof(
            { weight: 7, arbitrary: counterSteps(60) },
            { weight: 1, arbitrary: counterSteps(60).map((steps) => [...retriedDelete, ...steps]) },
          )
          .map((steps) => playCounterSteps(type, steps).events),
      );
    },
  );
}

const delivery = { kind: 'do', region: 0, origin: 0, operations: [{ op: 'increment', by: 1 }] } as const;
const revocation = { kind: 'revoke', stage: 5, isHolderLost: true } as const;

test.each<[string, { readonly leaseMillis?: number }, readonly CounterStep[]]>([
  [
    'discards a sale of which it has seen a duplicate',
    {},
    retriedSales.before.toSpliced(-1, 0, delivery, delivery, delivery),
  ],
  [
    'discards another revocation, which had discarded a sale',
    { leaseMillis: 1_000 },
    [
      ...saleInAp,
      { ...revocation, region: 1, holder: 2 },
      { kind: 'receive', from: 2, to: 0, count: 30 },
      { ...revocation, region: 0, holder: 1 },
    ],
  ],
  [
    'is discarded by one in the checkpoint',
    { leaseMillis: 1_000 },
    [
      { ...revocation, region: 0, holder: 2 },
      { ...revocation, region: 1, holder: 0 },
      { kind: 'receive', from: 1, to: 2, count: 30 },
      { ...delivery, region: 2, origin: 2 },
    ],
  ],
])('a checkpoint gives the same bytes as the whole log if a later revocation %s', (_what, options, steps) => {
  const type = typeOf(counterField, boundedCounter({ min: 0 }, options), 'update-wins');
  const { events } = playCounterSteps(type, steps);
  const bytesOf = (state: EntityState): string => canonicalText(encodeEntity(state));
  const expectSame = (fromCheckpoint: EntityState, fromLog: EntityState): void =>
    expect(bytesOf(fromCheckpoint)).toBe(bytesOf(fromLog));
  for (let seed = 0; seed < 200; seed += 1)
    checkCheckpoints(type, events, { seed, counts: noCheckpointCounts(), expectSame });
});
