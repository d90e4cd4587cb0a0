import fc from 'fast-check';
import { expect, test } from 'vitest';
import { dotKey } from '../clocks/dot.js';
import { intersection, withDot, type VersionVector } from '../clocks/version-vector.js';
import { conflictsByDefinition } from '@atoll/test/properties/entity-definition.js';
import {
  historySteps,
  inRandomOrder,
  playHistory,
  randomBelow,
} from '@atoll/test/properties/entity-histories.js';
import { allPoliciesType, operationsOnFewFields } from '@atoll/test/properties/policy-definitions.js';
import { emptyReplica, IncrementalResolutions, receive } from '@atoll/test/properties/replica.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import type { Event } from '../events/event.js';
import { conflictKeyText } from './conflicts.js';

const runs = propertyRuns(1_000);

for (const onDelete of ['update-wins', 'delete-wins'] as const) {
  const type = allPoliciesType(onDelete);
  const histories = operationsOnFewFields
    .chain((operation) => historySteps(operation, { change: 9, delete: 1, retry: 1, receive: 9 }, 40))
    .map((steps) => playHistory(type, steps));

  test(`INV-7: ${onDelete}: in any order of arrival, conflicts are resolved by the event of the definition`, () => {
    let [open, resolved, reads] = [0, 0, 0];
    fc.assert(
      fc.property(histories, fc.nat(), fc.boolean(), (events, seed, hasLostEvents) => {
        const random = randomBelow(seed);
        const conflicts = new IncrementalResolutions();
        let replica = emptyReplica(type);
        const order = inRandomOrder(events, seed);
        for (const [at, event] of order.entries()) {
          // After an unnoticed restore, a region does not know that more events will arrive.
          const stable =
            hasLostEvents && random(2) === 0
              ? withDot(replica.state.seen, event.dot)
              : stableBefore(order, at);
          conflicts.apply(replica, event, stable, random(3) === 0);
          replica = receive(replica, event);
          if (at < order.length - 1 && random(4) > 0) continue;
          const expected = conflictsByDefinition(type, replica.log);
          expect(conflicts.texts()).toEqual(
            expected
              .map(
                (pair) => `${conflictKeyText(pair, 0)} ${pair.resolvedBy ? dotKey(pair.resolvedBy) : 'open'}`,
              )
              .sort(),
          );
          const isOpen = expected.some(({ resolvedBy }) => resolvedBy === undefined);
          expect(conflicts.isOpen).toBe(isOpen);
          if (at < order.length - 1) continue;
          for (const { resolvedBy } of expected) if (resolvedBy) resolved += 1;
          if (isOpen) open += 1;
        }
        reads += conflicts.reads;
      }),
      { numRuns: runs },
    );
    expect(resolved, 'later writes resolve conflicts').toBeGreaterThan(runs);
    expect(open, 'conflicts stay open').toBeGreaterThan(runs / 10);
    expect(reads, 'conflicts are read again after an eviction').toBeGreaterThan(runs / 10);
  });
}

/** The events in the context of every event that has not arrived yet. */
function stableBefore(order: readonly Event[], from: number): VersionVector {
  return order
    .slice(from)
    .map(({ context }) => context)
    .reduce((a, b) => intersection(a, b), new Map(order.map(({ dot }) => [dot.actor, Infinity])));
}
