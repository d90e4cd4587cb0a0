import fc from 'fast-check';
import { expect, test } from 'vitest';
import { applyUpdate, Doc } from 'yjs';
import { assertWithCoverage } from '@atoll/test/properties/assert-with-coverage.js';
import {
  cameAfter,
  commandsByDefinition,
  isIgnored,
  type DefinedCommand,
} from '@atoll/test/properties/entity-definition.js';
import {
  hasDuplicates,
  historySteps,
  inRandomOrder,
  playHistory,
  randomBelow,
} from '@atoll/test/properties/entity-histories.js';
import { emptyReplica, rebuild, receive, restart, storedBytes } from '@atoll/test/properties/replica.js';
import { playTextSteps, textSteps, type TextStep } from '@atoll/test/properties/text-histories.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { compareTimes } from '../../clocks/hybrid-timestamp.js';
import { includes } from '../../clocks/version-vector.js';
import { entityValue } from '../../entity/declared-fields.js';
import type { EntityType } from '../../entity/entity-type.js';
import type { DeleteRule, Event } from '../../events/event.js';
import { addWinsMap, text } from '../policies.js';
import { idsFrom, noIds, unionOfIds, withoutIds, type IdRange, type IdRanges } from './id-ranges.js';
import type { TextChange } from './text-state.js';
import { deletionOf, withoutDeletions, type ItemId } from './text-update.js';

const runs = propertyRuns(1_000);

const rules: readonly DeleteRule[] = ['update-wins', 'delete-wins'];

/** One change of a text by one event. */
interface Edit {
  readonly act: DefinedCommand;
  readonly attempt: Event;
  readonly change: TextChange;
}

/**
 * The value of a text by definition, over a whole set of events.
 *
 * - Every item exists, also those of duplicates and of deleted or ignored changes.
 * - Of the attempts of a command, the latest one counts.
 * - An item is deleted if a counting change deleted it, or if the change that inserted it is removed or a duplicate.
 * - The characters that the attempts of a splice inserted are the same ones: a change that deletes those it was shown deletes all.
 */
function textByDefinition(rule: DeleteRule, events: readonly Event[]): string {
  const acts = commandsByDefinition(events);
  const deletes = acts.filter(({ canonical }) => canonical.kind === 'delete');
  const isRemoved = (act: DefinedCommand): boolean =>
    rule === 'update-wins'
      ? deletes.some((one) => cameAfter(one, act))
      : deletes.some((one) => !cameAfter(act, one));
  const edits = acts.flatMap((act) => act.attempts.flatMap((attempt) => editsOf(act, attempt)));
  const doc = new Doc();
  for (const { change } of edits) applyUpdate(doc, withoutDeletions(change.update));
  let deleted: IdRanges = noIds;
  for (const edit of edits) {
    const { update } = edit.change;
    if (counts(edit) && !isIgnored(rule, edit.act, acts))
      deleted = unionOfIds(deleted, deletedBy(edit, edits));
    if (counts(edit) && isRemoved(edit.act)) deleted = unionOfIds(deleted, update.carried);
    if (!counts(edit)) {
      const ofCanonical = edits
        .filter((other) => other.act === edit.act && counts(other) && !isIgnored(rule, edit.act, acts))
        .map((other) => other.change.update.carried)
        .reduce(unionOfIds, noIds);
      deleted = unionOfIds(deleted, withoutIds(update.carried, ofCanonical));
    }
  }
  const deletion = deletionOf(deleted);
  if (deletion) applyUpdate(doc, deletion);
  return doc.getText('text').toString();
}

function counts({ act, attempt }: Edit): boolean {
  return act.latest === attempt;
}

/** The ids of the characters that an edit inserted, in order. */
function insertedBy({ change }: Edit): readonly ItemId[] {
  return change.update.items.flatMap(({ id: { client, clock }, length }) =>
    Array.from({ length }, (_, at) => ({ client, clock: clock + at })),
  );
}

function includesId(ids: IdRanges, { client, clock }: ItemId): boolean {
  return (ids.get(client) ?? []).some(([from, to]) => from <= clock && clock < to);
}

/** The characters that an edit deletes, in all attempts that inserted them. Of each command, its client was shown the latest attempt that it had seen. */
function deletedBy(edit: Edit, edits: readonly Edit[]): IdRanges {
  const { deleted } = edit.change.update;
  const seen = edit.attempt.observed ?? edit.attempt.context;
  const attempts = [...Map.groupBy(edits, ({ act }) => act).values()].flatMap((ofAct) => {
    const [shown] = ofAct
      .filter(({ attempt }) => includes(seen, attempt.dot))
      .sort((a, b) => compareTimes(b.attempt.time, a.attempt.time));
    return (shown ? insertedBy(shown) : []).flatMap((id, at) =>
      includesId(deleted, id) ? ofAct.map((other) => insertedBy(other)[at] as ItemId) : [],
    );
  });
  const ranges = attempts.map(({ client, clock }): IdRange => ({ client, clocks: [clock, clock + 1] }));
  return unionOfIds(deleted, idsFrom(ranges));
}

function editsOf(act: DefinedCommand, attempt: Event): readonly Edit[] {
  return attempt.changes.map(({ change }) => ({
    act,
    attempt,
    change: text().readChange(change) as TextChange,
  }));
}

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
      expect(storedBytes(rebuild(replica))).toBe(storedBytes(replica));
    }
  }
});

for (const rule of rules) {
  test(`${rule}: concurrent, retried, resent and deleted edits have the value of the definition`, () => {
    const met = { attempts: 0, beginnings: 0, deletes: 0 };
    assertWithCoverage(
      fc.property(textSteps({ delete: 1, retry: 3 }), fc.nat(), (steps, seed) => {
        const { scenario, events } = playTextSteps(rule, steps);
        const { type } = scenario;
        const random = randomBelow(seed);
        let replica = emptyReplica(type);
        for (const event of inRandomOrder(events, seed)) {
          const before = entityValue(type, replica.state);
          const after = receive(replica, event);
          if (random(5) === 0) expect(entityValue(type, replica.state)).toEqual(before);
          replica = random(5) === 0 ? restart(after) : after;
        }
        const shown = entityValue(type, replica.state);
        if (shown !== undefined) expect(shown.it).toBe(textByDefinition(rule, events));
        expect(storedBytes(rebuild(replica))).toBe(storedBytes(replica));
        expect(entityValue(type, restart(replica).state)).toEqual(shown);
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

/** A regression found by the test below: half of a surrogate pair was replaced, depending on the order of arrival. */
const forkedSurrogatePair: TextStep[] = [
  { kind: 'type', client: 1, at: 'us', edit: { index: 2, remove: 0, insert: 'a' } },
  { kind: 'send', from: 'us', to: 'ap' },
  { kind: 'delete', at: 'ap' },
  { kind: 'send', from: 'ap', to: 'eu' },
  { kind: 'type', client: 1, at: 'ap', edit: { index: 3, remove: 0, insert: '😀' } },
  { kind: 'type', client: 0, at: 'eu', edit: { index: 1, remove: 1, insert: '😀' } },
];

test('INV-4: documents converge when clients use the same id in several regions at once', () => {
  const met = { forks: 0 };
  assertWithCoverage(
    fc.property(textSteps({ delete: 1, retry: 2 }), fc.nat(), (steps, seed) => {
      const { scenario, events } = playTextSteps('update-wins', [...sharedBeginning, ...steps], true);
      let replica = emptyReplica(scenario.type);
      for (const event of inRandomOrder(events, seed)) replica = receive(replica, event);
      const shown = entityValue(scenario.type, replica.state);
      expect(entityValue(scenario.type, rebuild(replica).state)).toEqual(shown);
      expect(entityValue(scenario.type, restart(replica).state)).toEqual(shown);
      for (const region of ['eu', 'us', 'ap'] as const) expect(scenario.valueAt(region)).toEqual(shown?.it);
      expect(storedBytes(rebuild(replica))).toBe(storedBytes(replica));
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
});

test.each(rules)(
  'INV-4: %s: texts in a map whose keys are removed and added again converge in any order',
  (onDelete) => {
    const type: EntityType = {
      name: 'law',
      schemaVersion: 1,
      onDelete,
      consistency: 'eventual',
      fields: new Map([['notes', { policy: addWinsMap(text()) }]]),
    };
    const key = fc.constantFrom('k', 'l');
    const insert = fc.constantFrom('a', 'b', 'cd');
    const then = fc.record({
      op: fc.constant('splice'),
      index: fc.constant(0),
      delete: fc.constant(0),
      insert,
    });
    const typing = fc.record({ field: fc.constant('notes'), op: fc.constant('at'), key, then });
    const removal = fc.record({ field: fc.constant('notes'), op: fc.constant('remove'), key });
    const operation = fc.oneof({ arbitrary: typing, weight: 4 }, { arbitrary: removal, weight: 1 });
    fc.assert(
      fc.property(
        historySteps(operation, { change: 8, delete: 1, retry: 3, receive: 8 }, 18),
        fc.nat(),
        (steps, seed) => {
          const events = playHistory(type, steps);
          let replica = emptyReplica(type);
          for (const event of inRandomOrder(events, seed)) replica = receive(replica, event);
          expect(storedBytes(rebuild(replica))).toBe(storedBytes(replica));
          expect(entityValue(type, restart(replica).state)).toEqual(entityValue(type, replica.state));
        },
      ),
      { numRuns: propertyRuns(600) },
    );
  },
);
