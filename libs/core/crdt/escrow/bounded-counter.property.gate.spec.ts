import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import { counterByDefinition } from '@atoll/test/properties/bounded-counter-definition.js';
import {
  counterField,
  escrowIn,
  counterSteps,
  playCounterSteps,
} from '@atoll/test/properties/bounded-counter-histories.js';
import { hasDuplicates, inRandomOrder, randomBelow } from '@atoll/test/properties/entity-histories.js';
import { emptyReplica, receive, replay, restart, storedBytes } from '@atoll/test/properties/replica.js';
import type { EntityState } from '../../entity/entity-state.js';
import type { EntityType } from '../../entity/entity-type.js';
import type { DeleteRule, Event } from '../../events/event.js';
import { boundedCounter, type BoundedCounterPolicy } from './bounded-counter.js';
import { regionsWithEscrow, balanceOf, type CounterBounds } from './escrow.js';

const kinds: readonly (readonly [string, CounterBounds, DeleteRule])[] = [
  ['stock (min 0)', { min: 0 }, 'update-wins'],
  ['stock (min 0), delete-wins', { min: 0 }, 'delete-wins'],
  ['a quota (0 to 8)', { min: 0, max: 8 }, 'update-wins'],
  ['an overdraft (-5 to 3)', { min: -5, max: 3 }, 'delete-wins'],
];

/**
 * The short size needs as many runs, because the rarest situation of the first test occurs in 2% of the
 * cases.
 */
const runs = 1_000;

/** INV-12: the value is within its bounds, and no balance is negative. */
function checkBounds(policy: BoundedCounterPolicy, state: EntityState): void {
  const escrow = escrowIn(state) ?? policy.initial();
  const { value } = policy.value(escrow) as { readonly value: number };
  const { min, max = Infinity } = policy.bounds;
  expect(value, `INV-12: ${value} is within ${min} to ${max}`).toBeGreaterThanOrEqual(min);
  expect(value, `INV-12: ${value} is within ${min} to ${max}`).toBeLessThanOrEqual(max);
  for (const region of regionsWithEscrow(escrow)) {
    for (const side of ['spend', 'increment'] as const) {
      const own = Number(balanceOf(escrow, policy.initialEscrow, region, side));
      expect(own, `INV-12: the ${side} balance of ${region} is not negative`).toBeGreaterThanOrEqual(0);
    }
  }
}

function checkByDefinition(policy: BoundedCounterPolicy, state: EntityState, events: readonly Event[]): void {
  const escrow = escrowIn(state) ?? policy.initial();
  const expected = counterByDefinition(policy.bounds, counterField, events);
  const shown = policy.value(escrow) as { readonly value: number; readonly reserved?: number };
  expect(shown.value).toBe(expected.value);
  expect(shown.reserved ?? 0).toBe(expected.reserved);
  for (const side of ['spend', 'increment'] as const) {
    const own = regionsWithEscrow(escrow).map((region): [string, number] => [
      region,
      Number(balanceOf(escrow, policy.initialEscrow, region, side)),
    ]);
    expect(new Map(own.filter(([, sum]) => sum !== 0))).toEqual(
      new Map([...expected.escrow[side]].sort(([a], [b]) => (a < b ? -1 : 1))),
    );
  }
}

describe.each(kinds)('%s', (_name, bounds, onDelete) => {
  const policy = boundedCounter(bounds);
  const type: EntityType = {
    name: 'sample',
    schemaVersion: 1,
    onDelete,
    consistency: 'eventual',
    fields: new Map([[counterField, { policy }]]),
  };

  test('INV-12: the counter is within its bounds in every region after every event', async () => {
    const met = { attempts: 0, rejected: 0, deletes: 0, stable: 0, unstable: 0, revoked: 0 };
    await assertWithCoverage(
      fc.property(counterSteps(), (steps) => {
        const { events, rejected } = playCounterSteps(type, steps, (state) => checkBounds(policy, state));
        if (hasDuplicates(events)) met.attempts += 1;
        if (rejected.has('insufficient_escrow')) met.rejected += 1;
        const texts = events.map(({ changes }) => JSON.stringify(changes));
        if (events.some(({ kind }) => kind === 'delete') && rejected.has('not_yet_stable')) met.deletes += 1;
        if (texts.some((text) => text.includes('"stableCredits"'))) met.stable += 1;
        if (texts.some((text) => text.includes('"mayBeDuplicate"'))) met.unstable += 1;
        if (texts.some((text) => text.includes('"revoke"'))) met.revoked += 1;
      }),
      { numRuns: runs, met, above: runs / 100 },
    );
  });

  test('concurrent creations keep the bounds, and give the same state in any causal order', async () => {
    const met = { concurrent: 0, retried: 0 };
    await assertWithCoverage(
      fc.property(counterSteps(40, 12), fc.nat(), (steps, seed) => {
        const { events } = playCounterSteps(type, steps, (state) => checkBounds(policy, state));
        const replica = inRandomOrder(events, seed).reduce(receive, emptyReplica(type));
        checkBounds(policy, replica.state);
        expect(storedBytes(restart(replica))).toBe(storedBytes(events.reduce(receive, emptyReplica(type))));
        const creations = events.filter(({ changes }) => JSON.stringify(changes).includes('"create"'));
        if ((escrowIn(replica.state)?.creations.length ?? 0) > 1) met.concurrent += 1;
        if (hasDuplicates(creations)) met.retried += 1;
      }),
      { numRuns: runs, met, above: runs / 100 },
    );
  });

  test('INV-4: any causal order leads to the value of the definition, within the bounds after every event', async () => {
    await fc.assert(
      fc.property(counterSteps(), fc.nat(), (steps, seed) => {
        const { events } = playCounterSteps(type, steps);
        const random = randomBelow(seed);
        let replica = emptyReplica(type);
        for (const event of inRandomOrder(events, seed)) {
          const before = storedBytes(replica);
          const after = receive(replica, event);
          expect(storedBytes(replica), 'the earlier state is unchanged').toBe(before);
          replica = random(5) === 0 ? restart(after) : after;
          checkBounds(policy, replica.state);
        }
        checkByDefinition(policy, replica.state, events);
        expect(storedBytes(replay(replica))).toBe(storedBytes(replica));
        expect(storedBytes(restart(replica))).toBe(storedBytes(replica));
      }),
      { numRuns: runs },
    );
  });
});
