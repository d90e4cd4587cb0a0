import { expect, test } from 'vitest';
import { eventOf } from '@atoll/test/properties/make-event.js';
import { formatDot } from '../clocks/dot.js';
import type { Event } from '../events/event.js';
import { causalRanks } from './causal-ranks.js';
import {
  commandKey,
  attemptsByDot,
  groupIntoCommands,
  retriedByDot,
  stampOf,
  type ExecutedCommand,
} from './duplicates.js';

const mutationFrom = (region: string): string => `${region}.01900000-0000-7000-8000-000000000001`;

const namesOf = (commands: readonly ExecutedCommand[]): readonly string[] =>
  commands.map(({ attempts }) => attempts.map(({ dot }) => formatDot(dot, 0).replace('~1:0', '')).join(' '));

test('the event from the origin region of the mutation id is canonical, whatever its dot', () => {
  const mutation = mutationFrom('us');
  const attempts = [
    eventOf('ap:1', { mutation }),
    eventOf('us:4', { mutation }),
    eventOf('eu:2', { mutation }),
  ];
  expect(namesOf(groupIntoCommands(attempts))).toEqual(['us:4 ap:1 eu:2']);
});

test('without an event from the origin region, the event with the lowest dot is canonical', () => {
  for (const mutation of [mutationFrom('sa'), 'a bare key']) {
    const attempts = [eventOf('us:1', { mutation }), eventOf('eu:9', { mutation })];
    expect(namesOf(groupIntoCommands(attempts))).toEqual(['eu:9 us:1']);
  }
});

test('events of one mutation with different group indexes are different commands', () => {
  const first = eventOf('us:1', { mutation: 'm', group: { index: 0, size: 2 } });
  const second = eventOf('us:2', { mutation: 'm', group: { index: 1, size: 2 }, context: 'us:1' });
  expect(groupIntoCommands([second, first])).toHaveLength(2);
  expect(commandKey(first)).not.toBe(commandKey(eventOf('us:3', { mutation: '0/m' })));
});

test('events of one mutation id of two access tokens are different commands', () => {
  const [cart, billing] = [eventOf('us:1', { mutation: 'm' }), eventOf('eu:1', { mutation: 'm' })];
  const events = [
    { ...cart, caller: 'cart-service' },
    { ...billing, caller: 'billing' },
  ];
  expect(groupIntoCommands(events)).toHaveLength(2);
  expect(groupIntoCommands([cart, billing])).toHaveLength(1);
});

test('the same event twice is one attempt', () => {
  const event = eventOf('us:1');
  expect(namesOf(groupIntoCommands([event, event]))).toEqual(['us:1']);
});

test('commands are returned in a causal order', () => {
  const late = eventOf('us:2', { context: 'us:1 eu:5', wallMillis: 1 });
  const early = eventOf('us:1', { wallMillis: 9 });
  const other = eventOf('eu:5', { wallMillis: 5 });
  expect(namesOf(groupIntoCommands([late, early, other]))).toEqual(['eu:5', 'us:1', 'us:2']);
});

test('two retried commands are concurrent if not every attempt of one had seen an attempt of the other', () => {
  const x = { mutation: 'x' };
  const y = { mutation: 'y' };
  const commands = groupIntoCommands([
    eventOf('us:1', x),
    eventOf('us:2', { ...y, context: 'us:1' }),
    eventOf('eu:1', y),
    eventOf('eu:2', { ...x, context: 'eu:1' }),
  ]);
  for (const [one, other] of [commands, commands.toReversed()] as [ExecutedCommand, ExecutedCommand][]) {
    const { everyAttemptCovers } = stampOf(one, attemptsByDot(commands), retriedByDot(commands));
    expect(everyAttemptCovers(other.canonical.dot)).toBe(false);
  }
});

/** Commands that a region executed one after the other, without events of other regions. */
const executed = (region: string, mutations: readonly string[]): readonly Event[] =>
  mutations.map((mutation, at) =>
    eventOf(`${region}:${at + 1}`, { mutation, ...(at > 0 && { context: `${region}:${at}` }) }),
  );

/** The number of commands of each rank. Those of a cycle have the same one. */
function cyclesOf(events: readonly Event[]): readonly number[] {
  const commands = [...Map.groupBy(events, commandKey).values()];
  return [...Map.groupBy(commands, causalRanks(commands)).values()].map(({ length }) => length);
}

test('regions find the same cycles, in whatever order they received the events', () => {
  const events = [...executed('us', ['a', 'b', 'c', 'd']), ...executed('eu', ['b', 'd', 'c', 'a'])];
  for (let from = 0; from < events.length; from += 1) {
    const received = [...events.slice(from), ...events.slice(0, from)];
    expect(cyclesOf(received)).toEqual([4]);
    expect(cyclesOf(received.toReversed())).toEqual([4]);
  }
});

test('a cycle can have thousands of commands', () => {
  const mutations = Array.from({ length: 10_000 }, (_, at) => `m${at}`);
  expect(cyclesOf([...executed('us', mutations), ...executed('eu', mutations.toReversed())])).toEqual([
    10_000,
  ]);
});

test('a context covers a command if it has any attempt, and a retried command covers what one of its attempts had seen', () => {
  const commands = groupIntoCommands([
    eventOf('us:1', { mutation: 'x' }),
    eventOf('eu:1', { mutation: 'x' }),
    eventOf('ap:1'),
    eventOf('us:2', { mutation: 'y', context: 'us:1 ap:1' }),
    eventOf('eu:2', { mutation: 'y', context: 'eu:1' }),
  ]);
  const y = commands.find(({ canonical }) => canonical.mutation.id === 'y') as ExecutedCommand;
  expect(namesOf([y])).toEqual(['eu:2 us:2']);
  const known = stampOf(y, attemptsByDot(commands), retriedByDot(commands));
  const [x, other] = [
    { actor: 'eu~1', seq: 1 },
    { actor: 'ap~1', seq: 1 },
  ];
  expect(known.covers(x)).toBe(true);
  expect(known.covers(other)).toBe(true);
  expect(known.covers({ actor: 'ap~1', seq: 2 })).toBe(false);
  expect(known.canonicalDotOf({ actor: 'us~1', seq: 2 })).toEqual({ actor: 'eu~1', seq: 2 });
  expect(known.canonicalDotOf(other)).toBe(other);
});

test('a change covers the earlier changes of its own event', () => {
  const [command] = groupIntoCommands([eventOf('us:3')]) as [ExecutedCommand];
  const known = stampOf(command, new Map(), new Map());
  expect([known.covers, known.observes].map((covers) => covers(command.canonical.dot))).toEqual([true, true]);
});
