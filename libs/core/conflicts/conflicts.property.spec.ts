import fc from 'fast-check';
import { expect, test } from 'vitest';
import { receive, IncrementalConflicts, emptyReplica } from '@atoll/test/properties/replica.js';
import { historySteps, inRandomOrder, playHistory } from '@atoll/test/properties/entity-histories.js';
import {
  commandsByDefinition,
  clashes,
  concurrent,
  conflictsByDefinition,
} from '@atoll/test/properties/entity-definition.js';
import { operationsOnFewFields, allPoliciesType } from '@atoll/test/properties/policy-definitions.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { findAllConflicts, conflictKeyText } from './conflicts.js';

const runs = propertyRuns(1_500);
const shard = 0;

for (const onDelete of ['update-wins', 'delete-wins'] as const) {
  const type = allPoliciesType(onDelete);
  const histories = operationsOnFewFields
    .chain((operation) => historySteps(operation, { change: 9, delete: 1, retry: 2, receive: 5 }))
    .map((steps) => playHistory(type, steps));

  test(`INV-7: ${onDelete}: finds the conflicts of the definition, one by one in any order or all at once`, () => {
    let [pairs, omitted, extended, withdrawn] = [0, 0, 0, 0];
    fc.assert(
      fc.property(histories, fc.nat(), fc.constantFrom(1, 2, Infinity), (events, seed, pairsMax) => {
        const finders = [false, true].map((indexed) => new IncrementalConflicts(indexed, pairsMax));
        let replica = emptyReplica(type);
        for (const event of inRandomOrder(events, seed)) {
          for (const finder of finders) finder.compare(replica, event);
          replica = receive(replica, event);
        }
        const expected = conflictsByDefinition(type, events, pairsMax)
          .map((pair) => conflictKeyText(pair, shard))
          .sort();
        for (const finder of finders) expect(finder.texts()).toEqual(expected);
        const foundAtOnce = findAllConflicts(type, events.toReversed(), pairsMax);
        expect(foundAtOnce.map((pair) => conflictKeyText(pair, shard)).sort()).toEqual(expected);
        pairs += expected.length;
        if (pairsMax === 1) omitted += conflictsByDefinition(type, events).length - expected.length;
        for (const finder of finders)
          [extended, withdrawn] = [extended + finder.lowered, withdrawn + finder.withdrawn];
      }),
      { numRuns: runs },
    );
    expect(pairs).toBeGreaterThan(runs);
    expect(omitted, 'events that are paired with no more than some others').toBeGreaterThan(runs / 10);
    expect(extended, 'short tails occur').toBeGreaterThan(runs / 2);
    expect(withdrawn, 'duplicates withdraw conflicts').toBeGreaterThan(runs / 50);
  });

  test(`${onDelete}: every event with a conflict is in at least one pair`, () => {
    fc.assert(
      fc.property(histories, (events) => {
        const commands = commandsByDefinition(events);
        const pairs = findAllConflicts(type, events);
        for (const field of ['*', ...type.fields.keys()]) {
          for (const command of commands) {
            // An update needs no conflict of its own with a delete that another update of its region has already.
            if (field === '*' && command.canonical.kind !== 'delete') continue;
            const { dot } = command.canonical;
            const partners = commands.filter(
              (other) => concurrent(command, other) && clashes(type, field, command, other),
            );
            if (partners.every((other) => other.canonical.dot.actor === dot.actor)) continue;
            const own = pairs.filter((pair) => pair.field === field && [pair.low, pair.high].includes(dot));
            expect(own.length).toBeGreaterThan(0);
          }
        }
      }),
      { numRuns: propertyRuns(1_000) },
    );
  });
}
