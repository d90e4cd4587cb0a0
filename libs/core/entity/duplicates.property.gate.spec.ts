import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import { receive, storedBytes, emptyReplica, replay, restart } from '@atoll/test/properties/replica.js';
import {
  randomBelow,
  hasDuplicates,
  hasReusedKeys,
  historySteps,
  inRandomOrder,
  playHistory,
  type HistoryStep,
} from '@atoll/test/properties/entity-histories.js';
import { hasCrosswiseCommands, valueByDefinition } from '@atoll/test/properties/entity-definition.js';
import {
  policyDefinitions,
  operationsOnFewFields,
  allPoliciesType,
} from '@atoll/test/properties/policy-definitions.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { entityValue } from './declared-fields.js';

const runs = propertyRuns(1_500);

/** Some deletes take the mutation id of the previous command. */
function withSharedId(step: HistoryStep): HistoryStep {
  return step.kind === 'delete' && step.origin > 7 ? { ...step, idOf: 0 } : step;
}

for (const onDelete of ['update-wins', 'delete-wins'] as const) {
  const type = allPoliciesType(onDelete);
  const histories = operationsOnFewFields
    .chain((operation) =>
      historySteps(
        operation,
        { change: 7, delete: 1, retry: 6, differingRetry: 2, receive: 7, reuse: 1 },
        30,
      ),
    )
    .map((steps) => playHistory(type, steps.map(withSharedId)));

  test(`${onDelete}: commands retried in several regions count once, in any order of arrival`, async () => {
    const met = { retries: 0, reusedKeys: 0, crosswise: 0 };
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
        if (hasDuplicates(events)) met.retries += 1;
        if (hasReusedKeys(events)) met.reusedKeys += 1;
        if (hasCrosswiseCommands(events)) met.crosswise += 1;
      }),
      { numRuns: runs, met, above: { retries: runs / 2, reusedKeys: runs / 50, crosswise: runs / 20 } },
    );
  });
}
