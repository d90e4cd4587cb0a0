import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import {
  attemptsAmong,
  historySteps,
  playHistory,
  type HistoryStep,
} from '@atoll/test/properties/entity-histories.js';
import { policyCases } from '@atoll/test/properties/policy-definitions.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { compareTimes } from '../clocks/hybrid-timestamp.js';
import { covers, emptyVector, includes, union, type VersionVector } from '../clocks/version-vector.js';
import { text } from '../crdt/policies.js';
import type { AnyPolicy, Operation } from '../crdt/policy.js';
import type { Event } from '../events/event.js';
import { entityValue } from './declared-fields.js';
import type { EntityType } from './entity-type.js';

const runs = propertyRuns(500);

const weights = { change: 8, delete: 1, retry: 8, receive: 6 };

const splice = fc.record({
  op: fc.constant('splice'),
  index: fc.constantFrom(0, 0, 1, 2),
  delete: fc.constantFrom(0, 0, 1, 2),
  insert: fc.constantFrom('', 'a', 'bc', 'def'),
});

const cases: Readonly<
  Record<string, { readonly policy: AnyPolicy; readonly operation: fc.Arbitrary<Operation> }>
> = {
  ...policyCases,
  text: { policy: text(), operation: splice },
};

/**
 * The events that a region can have without an attempt of a command that it executed itself later, and with
 * everything that the region and the client of that attempt had seen. A real retry has the same `observed`;
 * in a history it can have an older one.
 */
function withoutEarlierAttempt(events: readonly Event[], attempt: Event): readonly Event[] | undefined {
  const known = events.filter((event) => event !== attempt && !includes(event.context, attempt.dot));
  const others = attemptsAmong(known, attempt);
  const later = known.filter(({ dot }) => others.includes(dot));
  const addsNothing = (vectorOf: (event: Event) => VersionVector): boolean =>
    covers(
      later.map(vectorOf).reduce((a, b) => union(a, b), emptyVector),
      vectorOf(attempt),
    );
  const isEarlier = later.some(({ time }) => compareTimes(time, attempt.time) > 0);
  const hasSeenLess =
    addsNothing(({ context }) => context) && addsNothing(({ observed, context }) => observed ?? context);
  return isEarlier && hasSeenLess ? known : undefined;
}

/**
 * True if the attempt has seen a command in a cycle: us executed A and then B, and eu executed B and then A.
 * Such an attempt can be concurrent with A and B. merge-rules.spec.ts tests this limit.
 */
function followsCrosswiseCommand(events: readonly Event[], attempt: Event): boolean {
  const commandsSeenBy = (some: readonly Event[]): readonly string[] =>
    events
      .filter(({ dot }) => some.some(({ context }) => includes(context, dot)))
      .map(({ mutation }) => mutation.id);
  const commandsBefore = (id: string): readonly string[] =>
    commandsSeenBy(events.filter(({ mutation }) => mutation.id === id));
  return commandsSeenBy([attempt]).some((id) => {
    const earlier = new Set(commandsBefore(id));
    for (const one of earlier) for (const other of commandsBefore(one)) earlier.add(other);
    return earlier.has(id);
  });
}

const typeWith = (name: string, policy: AnyPolicy, onDelete: EntityType['onDelete']): EntityType => ({
  name: 'law',
  schemaVersion: 1,
  onDelete,
  consistency: 'eventual',
  fields: new Map([[name, { policy }]]),
});

const historiesOf = (name: string, operation: fc.Arbitrary<Operation>) =>
  historySteps(
    operation.map((one) => ({ ...one, field: name })),
    weights,
    16,
  );

describe.each(['update-wins', 'delete-wins'] as const)('%s', (onDelete) => {
  test.each(Object.entries(cases))(
    '%s: an earlier attempt that arrives late changes nothing that clients were shown',
    async (name, { policy, operation }) => {
      const type = typeWith(name, policy, onDelete);
      const histories = historiesOf(name, operation);
      const met = { lateAttempts: 0 };
      await assertWithCoverage(
        fc.property(histories, (steps: readonly HistoryStep[]) => {
          const events = playHistory(type, steps);
          for (const attempt of events) {
            const known = withoutEarlierAttempt(events, attempt);
            if (known === undefined || followsCrosswiseCommand(events, attempt)) continue;
            met.lateAttempts += 1;
            const before = entityValue(type, replayLog(type, known));
            expect(entityValue(type, replayLog(type, [...known, attempt]))).toEqual(before);
          }
        }),
        { numRuns: runs, met, above: runs / 10 },
      );
    },
  );
});
