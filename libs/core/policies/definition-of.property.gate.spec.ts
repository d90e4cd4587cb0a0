import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import {
  counterField,
  counterSteps,
  playCounterSteps,
  type CounterStep,
} from '@atoll/test/properties/bounded-counter-histories.js';
import { playHistory } from '@atoll/test/properties/entity-histories.js';
import {
  deleteRules,
  stepsOf,
  typeOf,
  valueAfter,
  valueCases,
  withChanges,
} from '@atoll/test/properties/value-cases.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { boundedCounter } from '../crdt/policies.js';
import type { JsonObject } from '../encoding/json.js';
import { addsSomething, type EntityType } from '../entity/entity-type.js';
import type { Event } from '../events/event.js';
import { definitionOf } from './definition-of.js';
import { operationIn, step, type Operation, type Step } from './policy-definition.js';
import { stepsBetween } from './steps-between.js';
import { UnreachableValue } from './unreachable-value.js';

const runs = { numRuns: propertyRuns(200) };

function withSteps(type: EntityType, history: readonly Event[], steps: readonly Step[]): readonly Event[] {
  const changes = [...Map.groupBy(steps, ({ round }) => round)]
    .sort(([a], [b]) => a - b)
    .map(([, ofRound]) => ofRound.map(({ operation }) => ({ ...operation, field: 'it' })));
  return withChanges(type, history, changes);
}

describe.each(valueCases)('the definition of %s', (_name, field) => {
  const { policy, operation } = field;
  const definition = definitionOf(policy.description);
  const steps = stepsOf(field);
  const type = typeOf(field);
  const histories = steps.map((generated) => playHistory(type, generated));
  const valueOf = (history: readonly Event[], ...operations: readonly Operation[]) =>
    valueAfter(
      type,
      withSteps(
        type,
        history,
        operations.map((one) => step(one)),
      ),
    )?.it;

  test('has the initial value of the merge policy', () => {
    expect(definition.initial).toEqual(policy.value(policy.initial()));
  });

  test('gives B with the difference from A to B, or says that the policy cannot', async () => {
    const { isOneWay = false } = field;
    await fc.assert(
      fc.property(deleteRules, fc.oneof(fc.constant([]), steps, steps), steps, (rule, own, other) => {
        const type = typeOf(field, rule);
        const history = playHistory(type, own);
        const a = valueAfter(type, history)?.it;
        const b = valueAfter(type, playHistory(type, other))?.it;
        fc.pre(b !== undefined);
        try {
          const reached = withSteps(type, history, stepsBetween(definition, a, b));
          expect(valueAfter(type, reached)?.it).toEqual(b);
        } catch (error) {
          if (!(error instanceof UnreachableValue && isOneWay && a !== undefined)) throw error;
        }
      }),
      runs,
    );
  });

  test('never says that the policy cannot reach a value that operations have reached', async () => {
    await fc.assert(
      fc.property(histories, (history) => {
        // A delete or the removal of a key resets a value. A difference does not do that.
        const reset = history.findIndex(
          (event) => event.kind === 'delete' || JSON.stringify(event.changes).includes('"remove"'),
        );
        const [a, b] = [1, reset === -1 ? history.length : reset].map((end) =>
          valueOf(history.slice(0, end)),
        );
        if (b !== undefined) expect(() => stepsBetween(definition, a, b)).not.toThrow();
      }),
      runs,
    );
  });

  test('touches a value with a write that leaves it as it is', async () => {
    await fc.assert(
      fc.property(histories, (history) => {
        const value = valueOf(history) ?? definition.initial;
        const touch = definition.touch(value);
        if (touch === undefined) return;
        const events = withSteps(type, history, [step(touch)]);
        expect([valueOf(events), addsSomething(events.at(-1)!)]).toEqual([value, true]);
      }),
      runs,
    );
  });

  test('finds the operation of a stored change, and knows whether it adds up', async () => {
    await fc.assert(
      fc.property(histories, (history) => {
        for (const { change } of history.flatMap(({ changes }) => changes).slice(0, 2)) {
          const found = definition.operationOf(change);
          if (found === undefined) continue;
          expect(withSteps(type, [], [step(found)])[0]?.changes[0]?.change).toEqual(change);
          if (!definition.addsUp) expect(valueOf([], found, found)).toEqual(valueOf([], found));
        }
      }),
      runs,
    );
  });

  test('combines two operations only to one with the same effect', async () => {
    await fc.assert(
      fc.property(steps, operation, operation, (generated, first, second) => {
        const combined = operationIn(definition, second)?.combine?.(first, second);
        if (combined === undefined || first.op !== second.op) return;
        const history = playHistory(type, generated);
        expect(valueOf(history, combined as Operation)).toEqual(valueOf(history, first, second));
      }),
      runs,
    );
  });
});

test('the difference gives a bounded counter each number within its bounds, and no other', async () => {
  await fc.assert(
    fc.property(fc.nat(3), fc.array(fc.integer({ min: -2, max: 9 })), (min, targets) => {
      const policy = boundedCounter({ min });
      const type = typeOf({ policy });
      let history: readonly Event[] = [];
      const present = () => valueAfter(type, history)?.it as JsonObject | undefined;
      for (const wanted of targets) {
        const difference = () => stepsBetween(definitionOf(policy.description), present(), wanted);
        if (wanted < min) expect(difference).toThrow(UnreachableValue);
        else {
          history = withSteps(type, history, difference());
          expect(present()?.value).toBe(wanted);
        }
      }
    }),
    runs,
  );
});

describe.each([{ min: 0 }, { min: 0, max: 8 }, { min: 2, max: 8 }, { min: -5, max: 3 }])(
  'the difference of a bounded counter with %j that three regions have written',
  (bounds) => {
    const { min, max = Infinity } = bounds;
    const policy = boundedCounter(bounds);
    const type = { ...typeOf({ policy }), fields: new Map([[counterField, { policy }]]) };
    const valueOf = (steps: readonly CounterStep[]) =>
      valueAfter(type, playCounterSteps(type, steps).events)?.[counterField] as JsonObject | undefined;
    const inRegion = (region: number, operation: Operation): CounterStep => ({
      kind: 'do',
      region,
      origin: region,
      operations: [operation],
    });
    const gossip: CounterStep = { kind: 'gossip', without: 3, count: Infinity };
    const grants = ['spend', 'increment'].flatMap((of) =>
      [1, 2].map((region) => inRegion(region, { op: 'grant', to: 'us~1', of, need: 1_000, want: 1_000 })),
    );
    /** The engine does this for a write that needs the escrow of other regions. */
    const allEscrowToUs = [gossip, inRegion(0, { op: 'claim' }), gossip, ...grants, gossip];
    const reservation = [
      inRegion(0, { op: 'increment', by: 1 }),
      inRegion(0, { op: 'reserve', by: 1, forMillis: 1_000 }),
    ];
    const histories = fc
      .tuple(counterSteps(), fc.subarray(reservation))
      .map(([steps, last]) => [
        ...steps.filter(({ kind }) => kind !== 'revoke' && kind !== 'replace'),
        ...allEscrowToUs,
        ...last,
      ]);

    test('gives each number within the bounds, unless units are reserved', async () => {
      await fc.assert(
        fc.property(histories, fc.integer({ min: -6, max: 9 }), (history, wanted) => {
          const present = valueOf(history);
          const difference = () => stepsBetween(definitionOf(policy.description), present, wanted);
          const isBlocked = present?.reserved !== undefined && present.value !== wanted;
          if (wanted < min || wanted > max || isBlocked) expect(difference).toThrow(UnreachableValue);
          else {
            const writes = difference().map(({ operation }) => inRegion(0, operation));
            expect(valueOf([...history, ...writes])?.value).toBe(wanted);
          }
        }),
        runs,
      );
    });
  },
);

test.each([{ name: 'later' }, { name: 'constructor' }])(
  'the difference says that it cannot write an unknown policy: %j',
  (description) => {
    expect(() => stepsBetween(definitionOf(description), 1, 2)).toThrow(UnreachableValue);
  },
);
