import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import { receive, storedBytes, emptyReplica, replay, restart } from '@atoll/test/properties/replica.js';
import {
  randomBelow,
  historySteps,
  inRandomOrder,
  playHistory,
} from '@atoll/test/properties/entity-histories.js';
import { valueByDefinition } from '@atoll/test/properties/entity-definition.js';
import {
  policyDefinitions,
  operationsOnFewFields,
  allPoliciesType,
} from '@atoll/test/properties/policy-definitions.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { entityValue } from './declared-fields.js';

const runs = propertyRuns(1_500);

for (const onDelete of ['update-wins', 'delete-wins'] as const) {
  const type = allPoliciesType(onDelete);
  const histories = operationsOnFewFields
    .chain((operation) => historySteps(operation, { change: 8, delete: 3, retry: 0, receive: 7 }))
    .map((steps) => playHistory(type, steps));

  test(`${onDelete}: concurrent deletes and re-created entities have the value of the definition`, async () => {
    const met = { existing: 0, deleted: 0 };
    await assertWithCoverage(
      fc.property(histories, fc.nat(), (events, seed) => {
        const random = randomBelow(seed);
        let replica = emptyReplica(type);
        for (const event of inRandomOrder(events, seed)) {
          replica = receive(replica, event);
          if (random(6) === 0) replica = restart(replica);
          expect(entityValue(type, replica.state)).toEqual(
            valueByDefinition(type, replica.log, policyDefinitions),
          );
        }
        expect(storedBytes(replay(replica))).toBe(storedBytes(replica));
        if (replica.state.deletes.length === 0) return;
        if (replica.state.exists) met.existing += 1;
        else met.deleted += 1;
      }),
      { numRuns: runs, met, above: runs / 50 },
    );
  });
}
