import fc from 'fast-check';
import { expect, test } from 'vitest';
import { valueByDefinition } from '@atoll/test/properties/entity-definition.js';
import {
  hasDuplicates,
  historySteps,
  inRandomOrder,
  playHistory,
  randomBelow,
} from '@atoll/test/properties/entity-histories.js';
import { emptyReplica, rebuild, receive, restart } from '@atoll/test/properties/replica.js';
import { insertedWords, wordsIn } from '@atoll/test/properties/text-definition.js';
import { inFullSize } from '@atoll/test/scenario-size.js';
import type { FieldOperation } from '../../entity/decide-change.js';
import { entityValue } from '../../entity/declared-fields.js';
import type { EntityType } from '../../entity/entity-type.js';
import { text } from '../policies.js';

const typeOf = (onDelete: EntityType['onDelete']): EntityType => ({
  name: 'law',
  schemaVersion: 1,
  onDelete,
  consistency: 'eventual',
  fields: new Map([['body', { policy: text() }]]),
});

/** Inserts words of three characters, so that index 3 lies between two words. */
const typing: fc.Arbitrary<FieldOperation> = fc.record({
  field: fc.constant('body'),
  op: fc.constant('splice'),
  index: fc.constantFrom(0, 3),
  delete: fc.constant(0),
  insert: fc.constantFrom('[a]', '[b]', '[c]', '[d]'),
});
const editing = typing.chain((insert) =>
  fc.constantFrom(insert, { ...insert, delete: 1, insert: '' }, { ...insert, delete: 2 }),
);
const weights = { change: 7, delete: 1, retry: 3, receive: 7 };

for (const onDelete of ['update-wins', 'delete-wins'] as const) {
  const type = typeOf(onDelete);

  test(`${onDelete}: each word that is inserted, retried or deleted appears once or not at all, in any order`, () => {
    let retried = 0;
    fc.assert(
      fc.property(historySteps(typing, weights, 16), fc.nat(), (steps, seed) => {
        const events = playHistory(type, steps);
        if (hasDuplicates(events)) retried += 1;
        const random = randomBelow(seed);
        let replica = emptyReplica(type);
        for (const event of inRandomOrder(events, seed)) {
          replica = receive(replica, event);
          if (random(6) === 0) replica = restart(replica);
        }
        const shown = entityValue(type, replica.state);
        expect(entityValue(type, rebuild(replica).state)).toEqual(shown);
        const meant = valueByDefinition(type, events, new Map([['body', insertedWords]]));
        expect(shown && { body: wordsIn(String(shown.body)) }).toEqual(meant);
      }),
      { numRuns: 1_000 },
    );
    inFullSize(() => expect(retried, 'retries are common').toBeGreaterThan(50));
  });

  test(`${onDelete}: edits, deletes and retries converge in any order`, () => {
    fc.assert(
      fc.property(historySteps(editing, weights, 16), fc.nat(), (steps, seed) => {
        let replica = emptyReplica(type);
        for (const event of inRandomOrder(playHistory(type, steps), seed)) replica = receive(replica, event);
        const shown = entityValue(type, replica.state);
        expect(entityValue(type, rebuild(replica).state)).toEqual(shown);
        expect(entityValue(type, restart(replica).state)).toEqual(shown);
      }),
      { numRuns: 1_000 },
    );
  });
}
