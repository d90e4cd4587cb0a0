import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import { hasDuplicates, inRandomOrder } from '@atoll/test/properties/entity-histories.js';
import { emptyReplica, receive, replay, restart, storedBytes } from '@atoll/test/properties/replica.js';
import { expectDefinedTexts } from '@atoll/test/properties/text-convergence.js';
import { playTextSteps, textSteps, type TextStep } from '@atoll/test/properties/text-histories.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { entityValue } from '../../entity/declared-fields.js';
import type { DeleteRule } from '../../events/event.js';

const runs = propertyRuns(1_000);

const rules: readonly DeleteRule[] = ['update-wins', 'delete-wins'];

test('INV-4: an edit within a surrogate pair does not fork the document, in any order of arrival', () => {
  const nothing = { index: 0, remove: 0, insert: '' };
  const type = (at: 'eu' | 'us', index: number, insert: string): TextStep =>
    ({ kind: 'type', client: 0, at, edit: { index, remove: 0, insert } }) as TextStep;
  const splice = { kind: 'splice', at: 'eu', edit: nothing } as TextStep;
  const steps = [
    type('us', 0, 'a'),
    type('eu', 0, ''),
    splice,
    splice,
    { kind: 'resend', client: 0, at: 'eu' } as TextStep,
    splice,
    type('us', 0, ''),
    { kind: 'send', from: 'eu', to: 'us' } as TextStep,
    type('eu', 1, '😀'),
    { kind: 'retry', at: 'us', command: 7 } as TextStep,
    type('eu', 2, '😀'),
  ];
  for (const rule of rules) {
    const { scenario, events } = playTextSteps(rule, steps);
    for (let seed = 0; seed < 20; seed += 1) {
      let replica = emptyReplica(scenario.type);
      for (const event of inRandomOrder(events, seed)) replica = receive(replica, event);
      expect(storedBytes(replay(replica))).toBe(storedBytes(replica));
    }
  }
});

/** Three attempts of a splice. One client is shown the first attempt, and the other one the second. */
const retriedBeginning: readonly TextStep[] = [
  { kind: 'splice', at: 'eu', edit: { index: 0, remove: 0, insert: 'ghijkl' } },
  { kind: 'retry', at: 'us', command: 0 },
  { kind: 'retry', at: 'ap', command: 0 },
  { kind: 'open', client: 0, at: 'eu' },
  { kind: 'send', from: 'eu', to: 'us' },
  { kind: 'open', client: 1, at: 'us' },
];

for (const rule of rules) {
  test(`${rule}: concurrent, retried, resent and deleted edits have the value of the definition`, async () => {
    const met = { attempts: 0, beginnings: 0, deletes: 0 };
    const beginnings = fc.constantFrom([], retriedBeginning);
    await assertWithCoverage(
      fc.property(beginnings, textSteps({ delete: 1, retry: 3 }), fc.nat(), (beginning, steps, seed) => {
        const { scenario, events } = playTextSteps(rule, [...beginning, ...steps]);
        const { state } = expectDefinedTexts(scenario.type, events, seed);
        const shown = entityValue(scenario.type, state);
        for (const region of ['eu', 'us', 'ap'] as const) expect(scenario.valueAt(region)).toEqual(shown?.it);
        if (hasDuplicates(events)) met.attempts += 1;
        if (events.some(({ kind }) => kind === 'delete')) met.deletes += 1;
        if (events.filter(({ context }) => context.size === 0).length > 1) met.beginnings += 1;
      }),
      { numRuns: runs, met, above: runs / 10 },
    );
  });
}

/** Both clients start from the same document. */
const sharedBeginning: readonly TextStep[] = [
  { kind: 'splice', at: 'eu', edit: { index: 0, remove: 0, insert: 'ab' } },
  { kind: 'send', from: 'eu', to: 'us' },
  { kind: 'send', from: 'eu', to: 'ap' },
  { kind: 'open', client: 0, at: 'us' },
  { kind: 'open', client: 1, at: 'ap' },
];

/** A regression found by the test below: text beside a forked item depended on the order of arrival. */
const editBesideForkedItem: TextStep[] = [
  { kind: 'type', client: 0, at: 'eu', edit: { index: 2, remove: 0, insert: 'def' } },
  { kind: 'type', client: 1, at: 'ap', edit: { index: 0, remove: 0, insert: 'a' } },
  { kind: 'splice', at: 'us', edit: { index: 2, remove: 0, insert: 'bc' } },
  { kind: 'splice', at: 'ap', edit: { index: 0, remove: 0, insert: '😀' } },
  { kind: 'open', client: 0, at: 'eu' },
];

/**
 * A regression found by the test below: half of a surrogate pair was replaced, depending on the order of
 * arrival.
 */
const forkedSurrogatePair: TextStep[] = [
  { kind: 'type', client: 1, at: 'us', edit: { index: 2, remove: 0, insert: 'a' } },
  { kind: 'send', from: 'us', to: 'ap' },
  { kind: 'delete', at: 'ap' },
  { kind: 'send', from: 'ap', to: 'eu' },
  { kind: 'type', client: 1, at: 'ap', edit: { index: 3, remove: 0, insert: '😀' } },
  { kind: 'type', client: 0, at: 'eu', edit: { index: 1, remove: 1, insert: '😀' } },
];

test.each(rules)(
  'INV-4: %s: documents converge when clients use the same id in several regions at once',
  async (rule) => {
    const met = { forks: 0 };
    await assertWithCoverage(
      fc.property(textSteps({ delete: 1, retry: 2 }), fc.nat(), (steps, seed) => {
        const { scenario, events } = playTextSteps(rule, [...sharedBeginning, ...steps], true);
        let replica = emptyReplica(scenario.type);
        for (const event of inRandomOrder(events, seed)) replica = receive(replica, event);
        const shown = entityValue(scenario.type, replica.state);
        expect(entityValue(scenario.type, restart(replica).state)).toEqual(shown);
        for (const region of ['eu', 'us', 'ap'] as const) expect(scenario.valueAt(region)).toEqual(shown?.it);
        expect(storedBytes(replay(replica))).toBe(storedBytes(replica));
        if (storedBytes(replica).includes('isForked')) met.forks += 1;
      }),
      {
        numRuns: runs,
        examples: [
          [editBesideForkedItem, 0],
          [forkedSurrogatePair, 0],
        ],
        met,
        above: runs / 20,
      },
    );
  },
);
