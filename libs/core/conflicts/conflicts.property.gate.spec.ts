import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { judgeConflicts } from '@atoll/test/properties/conflict-promise.js';
import {
  historySteps,
  inRandomOrder,
  playHistory,
  type HistoryStep,
} from '@atoll/test/properties/entity-histories.js';
import { allPoliciesType, operationsOnFewFields } from '@atoll/test/properties/policy-definitions.js';
import { emptyReplica, receive, replay, restart } from '@atoll/test/properties/replica.js';
import { inFullSize, propertyRuns } from '@atoll/test/scenario-size.js';
import { sameDot, type Dot } from '../clocks/dot.js';
import { canonicalDotOf, type AttemptsByDot } from '../crdt/attempts.js';
import type { EntityType } from '../entity/entity-type.js';
import { isErased } from '../entity/erasure.js';
import type { Event } from '../events/event.js';
import { openConflicts } from './conflicts.js';
import { LostWrites } from './lost-writes.js';

const runs = propertyRuns(4_000);

/** The commands that the history marks. */
function markedAsLost(type: EntityType, events: readonly Event[], attempts: AttemptsByDot): readonly Dot[] {
  const lost = new LostWrites(type, attempts);
  for (const event of events) lost.add(event);
  return events.filter((event) => lost.isLost(event)).map(({ dot }) => canonicalDotOf(dot, attempts));
}

function withFirstDeleteErasing(steps: readonly HistoryStep[]): readonly HistoryStep[] {
  const first = steps.find(({ kind }) => kind === 'delete');
  return steps.map((step) => (step === first && step.kind === 'delete' ? { ...step, erases: true } : step));
}

test.each(['update-wins', 'delete-wins'] as const)(
  'INV-7: %s: any causal order gives the same conflicts, and no write is lost silently',
  async (onDelete) => {
    const type = allPoliciesType(onDelete);
    const steps = operationsOnFewFields.chain((operation) =>
      fc.oneof(
        historySteps(operation, { change: 9, delete: 1, retry: 2, receive: 7 }, 30),
        historySteps(operation, { change: 7, delete: 2, retry: 5, receive: 4 }, 20),
      ),
    );
    const histories = fc
      .oneof({ arbitrary: steps, weight: 5 }, { arbitrary: steps.map(withFirstDeleteErasing), weight: 1 })
      .map((all) => playHistory(type, all));
    const counts = { open: 0, past: 0, marked: 0, erased: 0, thirdAttempts: 0 };
    await fc.assert(
      fc.property(histories, fc.nat(), (events, seed) => {
        const replica = inRandomOrder(events, seed).reduce(receive, emptyReplica(type));
        const { attempts, erased } = replica.state;
        const open = openConflicts(type, replica.state);
        expect(openConflicts(type, restart(replica).state)).toEqual(open);
        expect(openConflicts(type, replay(replica).state)).toEqual(open);
        const left = events.filter((event) => !isErased(event, erased?.by));
        const past = left.flatMap(({ met = [] }) => met);
        const { writes, violations } = judgeConflicts(type, events, { open, past });
        expect(violations).toEqual([]);
        const marked = markedAsLost(type, left, attempts);
        for (const { dot, fate } of writes)
          if (fate === 'behind a named write') expect(marked).toContainEqual(dot);
        // A user who writes it again would repeat an increment. An equal element or value can show for
        // another write.
        for (const dot of marked) {
          const own = writes.filter((write) => sameDot(write.dot, dot));
          const isCounted = own.every(
            ({ fieldKey, fate }) => fate === 'shown' && fieldKey.endsWith('counter'),
          );
          const { changes } = left.find((event) => sameDot(event.dot, dot))!;
          const increments = changes.filter(({ change }) => JSON.stringify(change).includes('"by"'));
          expect(
            [own, increments].every(({ length }) => length === changes.length) && isCounted,
            'a marked increment counts',
          ).toBe(false);
        }
        counts.open += open.length;
        counts.past += past.length;
        counts.marked += marked.length;
        counts.erased += Number(erased !== undefined);
        counts.thirdAttempts += Number([...attempts.values()].some(({ length }) => length > 2));
      }),
      { numRuns: runs },
    );
    inFullSize(() => {
      expect(counts.open, 'open conflicts are common').toBeGreaterThan(runs / 5);
      for (const [name, count] of Object.entries(counts)) expect(count, name).toBeGreaterThan(runs / 100);
    });
  },
);
