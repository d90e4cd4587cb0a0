import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { valueByDefinition } from '@atoll/test/properties/entity-definition.js';
import { historySteps, inRandomOrder, playHistory } from '@atoll/test/properties/entity-histories.js';
import {
  allPoliciesType,
  operationsOnFewFields,
  policyDefinitions,
} from '@atoll/test/properties/policy-definitions.js';
import { emptyReplica, replay, receive, restart, storedBytes } from '@atoll/test/properties/replica.js';
import { inFullSize } from '@atoll/test/scenario-size.js';
import { includes } from '../clocks/version-vector.js';
import { entityValue } from './declared-fields.js';

for (const onDelete of ['update-wins', 'delete-wins'] as const) {
  const type = allPoliciesType(onDelete);
  const histories = operationsOnFewFields
    .chain((operation) =>
      historySteps(operation, { change: 8, delete: 2, retry: 4, differingRetry: 1, receive: 9 }),
    )
    .map((steps) =>
      steps.map((step) => (step.kind === 'delete' ? { ...step, erases: step.origin < 8 } : step)),
    )
    .map((steps) => playHistory(type, steps));

  test(`${onDelete}: only events that had seen every erasure count, in any order`, async () => {
    let recreated = 0;
    await fc.assert(
      fc.property(histories, fc.nat(), (events, seed) => {
        const erasures = events.filter(({ erasure }) => erasure !== undefined);
        const left = events.filter(({ context }) => erasures.every(({ dot }) => includes(context, dot)));
        let replica = emptyReplica(type);
        for (const event of inRandomOrder(events, seed)) replica = restart(receive(replica, event));
        expect(entityValue(type, replica.state)).toEqual(valueByDefinition(type, left, policyDefinitions));
        expect(storedBytes(replay(replica))).toBe(storedBytes(replica));
        expect(replica.state.events).toBe(events.length);
        if (left.length === 0) expect(replica.state.fields.size).toBe(0);
        else if (erasures.length > 0) recreated += 1;
      }),
      { numRuns: 600 },
    );
    inFullSize(() => expect(recreated).toBeGreaterThan(0));
  });
}
