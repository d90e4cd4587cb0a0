import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { dotKey } from '@atoll/core/clocks/dot.js';
import { openConflicts } from '@atoll/core/conflicts/conflicts.js';
import { nameInKey } from '@atoll/core/crdt/field-key.js';
import {
  addWinsMap,
  addWinsSet,
  counter,
  flag,
  lastWriterWins,
  multiValue,
  removeWinsSet,
} from '@atoll/core/crdt/policies.js';
import { named } from '@atoll/core/entity/declared-fields.js';
import type { Event } from '@atoll/core/events/event.js';
import { historySteps, playHistory } from '@atoll/test/properties/entity-histories.js';
import { allPoliciesType, operationsOnFewFields } from '@atoll/test/properties/policy-definitions.js';
import { scenario, type Scenario } from '@atoll/test/properties/scenario.js';
import { propertyRuns } from '@atoll/test/scenario-size.js';
import { replayLog } from '@atoll/test/properties/replay-log.js';
import { checkConflicts, type ListedConflict } from './check-conflicts.js';
import type { HistoryEvent } from './history-event.js';

function historyEvent({
  entity,
  dot,
  kind,
  changes,
  context,
  observed,
  time,
  mutation,
}: Event): HistoryEvent {
  return {
    ...entity,
    ...dot,
    dot: dotKey(dot),
    kind: kind === 'delete' ? kind : 'update',
    changes: changes.map(({ fieldKey, change }) => ({ field: nameInKey(fieldKey), change })),
    context: Object.fromEntries(context),
    ...(observed && { observed: Object.fromEntries(observed) }),
    time,
    mutationId: mutation.id,
  };
}

/** Names the event 1 of us `us1`. */
function check(story: Scenario, ...conflicts: readonly ListedConflict[]): readonly string[] {
  const events = story.heal().logAt('us').map(historyEvent);
  const named = events.map((event) => ({ ...event, dot: `${event.actor.slice(0, 2)}${event.seq}` }));
  return checkConflicts(story.type, named, conflicts);
}

function conflict(place: string, ...dots: readonly string[]): ListedConflict {
  const [field = '', ...path] = place.split('/');
  return { field, path, sides: dots.map((dot) => ({ dot })) };
}

const lost = (dot: string, place = 'it'): string =>
  `the write of ${place} by ${dot} was lost without a conflict`;
const set = (value: string) => ({ op: 'set', value });
const add = { op: 'add', element: 'a' };
const remove = { op: 'remove', element: 'a' };
const increment = { op: 'increment', by: 1 };
const twoTitles = (): Scenario => scenario(lastWriterWins()).write('us', set('A')).write('eu', set('B'));

describe('a conflict must name', () => {
  it('the earlier of two concurrent values', () => {
    expect(check(twoTitles())).toEqual([lost('us1')]);
    expect(check(twoTitles(), conflict('it', 'us1', 'eu1'))).toEqual([]);
  });

  it('a value that was hidden when a write or a delete replaced it', () => {
    expect(check(twoTitles().heal().write('us', set('C')))).toEqual([lost('us1')]);
    expect(check(twoTitles().heal().delete('us'))).toEqual([lost('us1')]);
  });

  it('the earlier of two concurrent resets of a counter', () => {
    const story = scenario(counter())
      .write('us', { op: 'reset', to: 11 })
      .write('eu', { op: 'reset', to: 21 });
    expect(check(story)).toEqual([lost('us1', 'it/base')]);
    expect(check(story, conflict('it', 'us1', 'eu1'))).toEqual([]);
  });

  it('a lost value at each key of a map', () => {
    const atBoth = (value: string) => ['a', 'b'].map((key) => ({ op: 'at', key, then: set(value) }));
    const story = scenario(addWinsMap(lastWriterWins())).write('us', atBoth('A')).write('eu', atBoth('B'));
    expect(check(story, conflict('it/a', 'us1', 'eu1'))).toEqual([lost('us1', 'it/b')]);
  });

  it('an add or an enable that lost against a removal', () => {
    expect(check(scenario(removeWinsSet()).write('us', remove).write('eu', add))).toEqual([
      lost('eu1', 'it/"a"'),
    ]);
    const toggled = scenario(flag({ concurrent: 'disable-wins' })).write('us', { op: 'disable' });
    expect(check(toggled.write('eu', { op: 'enable' }))).toEqual([lost('eu1')]);
  });

  it('the last of the edits that lost against a delete', () => {
    const story = scenario(counter(), 'delete-wins')
      .delete('us')
      .write('eu', increment)
      .write('eu', increment);
    expect(check(story)).toEqual([lost('eu1', 'it/increments'), lost('eu2', 'it/increments')]);
    expect(check(story, conflict('*', 'us1', 'eu1'))).toEqual([lost('eu2', 'it/increments')]);
    expect(check(story, conflict('*', 'us1', 'eu2'))).toEqual([]);
  });
});

it.each([
  ['equal values', scenario(lastWriterWins()).write('us', set('A')).write('eu', set('A'))],
  ['values that were replaced while they were shown', twoTitles().write('us', set('B'))],
  ['siblings, which reads show', scenario(multiValue()).write('us', set('A')).write('eu', set('B'))],
  ['a removal that lost against an add', scenario(addWinsSet()).write('us', add).write('eu', remove)],
  ['an edit that won against a delete', scenario(counter()).write('us', increment).delete('eu')],
])('requires no conflict for %s', (_name, story) => {
  expect(check(story)).toEqual([]);
});

it('reports a conflict whose sides are ordered, or are not changes of its place', () => {
  const story = scenario(lastWriterWins()).write('us', set('A')).heal().write('eu', set('B'));
  expect(
    check(story, conflict('it', 'us1', 'eu1'), conflict('it', 'us1', 'ap7'), conflict('other', 'us1', 'eu1')),
  ).toEqual([
    'the conflict at it has no concurrent sides',
    'the conflict at it refers to an event that did not change it',
    'the conflict at other refers to an event that did not change it',
  ]);
});

it.each(['update-wins', 'delete-wins'] as const)(
  'accepts the conflicts of the service in generated %s histories',
  async (onDelete) => {
    const type = allPoliciesType(onDelete);
    const histories = operationsOnFewFields.chain((operation) =>
      historySteps(operation, { change: 8, delete: 1, retry: 2, receive: 6 }),
    );
    await fc.assert(
      fc.property(histories, (steps) => {
        const events = playHistory(type, steps);
        const conflicts = [
          ...openConflicts(type, replayLog(type, events)),
          ...events.flatMap(({ met = [] }) => met),
        ];
        const listed = named(type, conflicts).map((one) => ({
          ...one,
          sides: [...one.kept, ...one.lost].map((dot) => ({ dot: dotKey(dot) })),
        }));
        expect(checkConflicts(type, events.map(historyEvent), listed)).toEqual([]);
      }),
      { numRuns: propertyRuns(1_000) },
    );
  },
);
