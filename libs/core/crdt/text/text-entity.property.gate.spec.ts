import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import { historySteps, playHistory, type HistoryStep } from '@atoll/test/properties/entity-histories.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { emptyReplica, receive, storedBytes } from '@atoll/test/properties/replica.js';
import { expectDefinedTexts } from '@atoll/test/properties/text-convergence.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { attemptsOf } from '../attempts.js';
import { openConflicts, sidesOf } from '../../conflicts/conflicts.js';
import type { Event } from '../../events/event.js';
import { addWinsMap, text } from '../policies.js';
import type { Operation } from '../policy.js';

const runs = propertyRuns(1_200);

const splice = fc.record({
  op: fc.constant('splice'),
  index: fc.constantFrom(0, 0, 0, 1, 2),
  delete: fc.constantFrom(0, 0, 0, 1),
  insert: fc.constantFrom('', 'ab', 'cde', 'f😀'),
});
/** Each attempt inserts what the text of its region is missing. */
const whole = fc.record({
  op: fc.constant('set'),
  value: fc.constantFrom('', 'ab', 'abcde', 'cdeab', 'ab f cde', 'cde f ab'),
});
const edit: fc.Arbitrary<Operation> = fc.oneof({ arbitrary: splice, weight: 3 }, whole);

/** The regions that write protocol version 2: none, some or all. */
const switched = fc.constantFrom(0, 2, 4);

const keys = ['k', 'l'];
const key = fc.constantFrom('k', 'k', 'k', 'l');
const editOfMap: fc.Arbitrary<Operation> = fc.oneof(
  { arbitrary: fc.record({ op: fc.constant('at'), key, then: edit }), weight: 4 },
  fc.record({ op: fc.constant('remove'), key }),
);

/** Some deletes erase, and some commands take the mutation id of the previous one by mistake. */
function histories(operation: fc.Arbitrary<Operation>): fc.Arbitrary<readonly HistoryStep[]> {
  const weights = { change: 7, delete: 2, retry: 8, receive: 5 };
  const ofField = operation.map((one) => ({ ...one, field: 'it' }));
  return fc.tuple(historySteps(ofField, weights, 24), fc.nat(7)).map(([steps, rare]) =>
    steps.map((step, at) => {
      if (at % 8 !== rare) return step;
      if (step.kind === 'change') return { ...step, idOf: 0 };
      return step.kind === 'delete' ? { ...step, erases: true } : step;
    }),
  );
}

function hasAttempts(events: readonly Event[], kind: Event['kind'], count: number): boolean {
  const ofKind = events.filter((event) => event.kind === kind);
  return [...Map.groupBy(ofKind, ({ mutation }) => mutation.id).values()].some(
    ({ length }) => length >= count,
  );
}

describe.each(['update-wins', 'delete-wins'] as const)('%s', (onDelete) => {
  test.each([
    ['a text', text(), edit, undefined],
    ['texts in a map', addWinsMap(text()), editOfMap, keys],
  ])(
    'INV-4: retried splices, whole values and removals of %s give the value of the definition in any order',
    async (_, policy, operation, places) => {
      const type = entityTypeOf({ it: policy }, onDelete);
      const met = { retriedInsertions: 0, threeAttempts: 0, retriedDeletes: 0, erasures: 0, creations: 0 };
      await assertWithCoverage(
        fc.property(histories(operation), fc.nat(), switched, (steps, seed, count) => {
          const events = playHistory(type, steps, count, 2 + (seed % 2));
          const replica = expectDefinedTexts(type, events, seed, places);
          if (storedBytes(replica).includes('"retried"')) met.retriedInsertions += 1;
          if (storedBytes(replica).includes('"creations"')) met.creations += 1;
          if (hasAttempts(events, 'update', 3)) met.threeAttempts += 1;
          if (hasAttempts(events, 'delete', 2)) met.retriedDeletes += 1;
          if (replica.state.erased) met.erasures += 1;
        }),
        { numRuns: runs, met, above: runs / 20 },
      );
    },
  );
});

describe.each(['update-wins', 'delete-wins'] as const)('saves under %s', (onDelete) => {
  const words = ['ab f\ncd', 'ab g\ncd', 'ab g\nce', 'ab f h\ncd', 'ab\ncd', 'ab f\n', 'x g\nnew\ncd', ''];
  const save = fc.oneof(
    { arbitrary: fc.record({ op: fc.constant('set'), value: fc.constantFrom(...words) }), weight: 5 },
    splice,
  );
  const atKey = (then: Operation): Operation => ({ op: 'at', key: 'k', then });
  const saveOfMap = fc.oneof(
    { arbitrary: save.map(atKey), weight: 6 },
    fc.constant({ op: 'remove', key: 'k' }),
  );
  const toAll = [0, 1, 2, 3].flatMap((from) =>
    [0, 1, 2, 3].map((to) => ({ kind: 'receive', from, to, count: 99 }) as const),
  );

  test.each([
    ['a text', text(), save, (operation: Operation) => operation, undefined],
    ['a text in a map', addWinsMap(text()), saveOfMap, atKey, ['k']],
  ])(
    'INV-4: give the value of the definition and equal conflicts in any order, in %s',
    async (_, policy, operation, wrap, places) => {
      const type = entityTypeOf({ it: policy }, onDelete);
      const operations = [{ field: 'it', ...wrap({ op: 'set', value: words[0]! }) }];
      const first: HistoryStep = { kind: 'change', region: 0, origin: 0, operations, observedLag: undefined };
      const met = { conflicts: 0, forgotten: 0, retriedInsertions: 0 };
      await assertWithCoverage(
        fc.property(histories(operation), histories(operation), fc.nat(), (before, after, seed) => {
          // The exchange in the middle makes the earlier saves stable.
          const events = playHistory(type, [first, ...toAll, ...before, ...toAll, ...after], 4, 3);
          const replica = expectDefinedTexts(type, events, seed, places);
          expect(storedBytes(events.reduce(receive, emptyReplica(type)))).toBe(storedBytes(replica));
          const ofSaves = openConflicts(type, replica.state).filter(({ isOfSaves }) => isOfSaves);
          if (!replica.state.exists) expect(ofSaves).toEqual([]);
          // The attempts of one command are one side.
          for (const conflict of ofSaves)
            expect(
              sidesOf(conflict).flatMap((dot) => attemptsOf(dot, replica.state.attempts)).length,
            ).toBeGreaterThan(1);
          met.conflicts += ofSaves.length;
          if (JSON.stringify(events.map(({ changes }) => changes)).includes('"stable"')) met.forgotten += 1;
          if (storedBytes(replica).includes('"retried"')) met.retriedInsertions += 1;
        }),
        { numRuns: runs, met, above: runs / 30 },
      );
    },
  );
});
