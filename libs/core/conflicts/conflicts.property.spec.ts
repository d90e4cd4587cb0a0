import fc from 'fast-check';
import { expect, test } from 'vitest';
import { judgeConflicts } from '@atoll/test/properties/conflict-promise.js';
import { historySteps, inRandomOrder, playHistory } from '@atoll/test/properties/entity-histories.js';
import { allPoliciesType, operationsOnFewFields } from '@atoll/test/properties/policy-definitions.js';
import { emptyReplica, rebuild, receive, restart } from '@atoll/test/properties/replica.js';
import { inFullSize, propertyRuns } from '@atoll/test/scenario-size.js';
import type { Dot } from '../clocks/dot.js';
import { canonicalDotOf, type AttemptsByDot } from '../crdt/duplicates.js';
import type { EntityType } from '../entity/entity-type.js';
import type { Event } from '../events/event.js';
import { openConflicts } from './conflicts.js';
import { LostWrites } from './lost-writes.js';

const runs = propertyRuns(4_000);

/** The commands of which the history marks an attempt. */
function markedAsLost(type: EntityType, events: readonly Event[], attempts: AttemptsByDot): readonly Dot[] {
  const lost = new LostWrites(type, attempts);
  for (const event of events) lost.add(event);
  return events.filter((event) => lost.isLost(event)).map(({ dot }) => canonicalDotOf(dot, attempts));
}

test.each(['update-wins', 'delete-wins'] as const)(
  'INV-7: %s: any causal order gives the same conflicts, and no write is lost silently',
  (onDelete) => {
    const type = allPoliciesType(onDelete);
    const histories = operationsOnFewFields
      .chain((operation) => historySteps(operation, { change: 9, delete: 1, retry: 2, receive: 7 }, 30))
      .map((steps) => playHistory(type, steps));
    const counts = { open: 0, past: 0 };
    fc.assert(
      fc.property(histories, fc.nat(), (events, seed) => {
        const replica = inRandomOrder(events, seed).reduce(receive, emptyReplica(type));
        const open = openConflicts(type, replica.state);
        expect(openConflicts(type, restart(replica).state)).toEqual(open);
        expect(openConflicts(type, rebuild(replica).state)).toEqual(open);
        const past = events.flatMap(({ met = [] }) => met);
        const { writes, violations } = judgeConflicts(type, events, { open, past });
        expect(violations).toEqual([]);
        const marked = markedAsLost(type, events, replica.state.attempts);
        for (const { dot, fate } of writes) {
          if (fate === 'behind a named write' || fate === 'lost until retried')
            expect(marked, fate).toContainEqual(dot);
        }
        counts.open += open.length;
        counts.past += past.length;
      }),
      { numRuns: runs },
    );
    inFullSize(() => {
      expect(counts.open, 'open conflicts are common').toBeGreaterThan(runs / 5);
      expect(counts.past, 'past conflicts occur').toBeGreaterThan(runs / 50);
    });
  },
);
