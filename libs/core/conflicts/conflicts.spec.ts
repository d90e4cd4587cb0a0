import { expect, test } from 'vitest';
import { eventOf, entityTypeOf, vectorOf } from '@atoll/test/properties/make-event.js';
import { includes } from '../clocks/version-vector.js';
import type { Event } from '../events/event.js';
import { findAllConflicts, conflictKeyText, findConflicts, type ConflictPair } from './conflicts.js';
import { rebuildFromLog } from '../entity/rebuild-from-log.js';
import { addWinsSet, counter, lastWriterWins, multiValue } from '../crdt/policies.js';

const type = entityTypeOf({
  name: lastWriterWins(),
  likes: counter(),
  tags: addWinsSet(),
  draft: multiValue(),
});
const set = (value: string) => [['name', { value }]] as const;
const draft = (value: string) => [['draft', { value }]] as const;
const like = [['likes', { by: 1 }]] as const;
const tag = (op: 'add' | 'remove', value: string) => [['tags', { [op]: value }]] as const;

const shown = (pairs: readonly ConflictPair[]): readonly string[] =>
  pairs.map((pair) => conflictKeyText(pair, 0).replaceAll('~1:0', ''));

/** The result of `findConflicts` for the last event, given the events before it. */
function ofLast(events: readonly Event[], above = ''): readonly string[] | string {
  const before = events.slice(0, -1);
  const event = events.at(-1) as Event;
  const tail = {
    above: vectorOf(above),
    events: before.filter(({ dot }) => !includes(vectorOf(above), dot)),
  };
  const found = findConflicts({ type, event, state: rebuildFromLog(type, before), tail });
  return found.kind === 'pairs' ? shown(found.pairs) : `needs ${JSON.stringify([...found.above])}`;
}

test('two concurrent writes of a register are one pair, lower dot first, in either order', () => {
  const [us, eu] = [eventOf('us:1', { changes: set('tea') }), eventOf('eu:1', { changes: set('coffee') })];
  expect(ofLast([us, eu])).toEqual(['eu:1|us:1|name']);
  expect(ofLast([eu, us])).toEqual(['eu:1|us:1|name']);
  expect(shown(findAllConflicts(type, [us, eu]))).toEqual(['eu:1|us:1|name']);
});

test('a conflict’s text names the shard', () => {
  const [pair] = findAllConflicts(type, [
    eventOf('us:1', { changes: set('a') }),
    eventOf('eu:1', { changes: set('b') }),
  ]);
  expect(conflictKeyText(pair as ConflictPair, 7)).toBe('eu~1:7:1|us~1:7:1|name');
});

test('causally ordered writes and commuting changes are no conflict', () => {
  expect(
    ofLast([eventOf('us:1', { changes: set('a') }), eventOf('eu:1', { context: 'us:1', changes: set('b') })]),
  ).toEqual([]);
  expect(ofLast([eventOf('us:1', { changes: like }), eventOf('eu:1', { changes: like })])).toEqual([]);
  expect(
    ofLast([eventOf('us:1', { changes: tag('add', 'a') }), eventOf('eu:1', { changes: tag('remove', 'b') })]),
  ).toEqual([]);
});

test('each event is paired with the earliest conflicting event of each other actor only', () => {
  const us = [1, 2, 3].map((seq) =>
    eventOf(`us:${seq}`, { context: seq > 1 ? `us:${seq - 1}` : '', changes: set('a') }),
  );
  const eu = [1, 2].map((seq) =>
    eventOf(`eu:${seq}`, { context: seq > 1 ? `eu:${seq - 1}` : '', changes: set('b') }),
  );
  const expected = ['eu:1|us:1|name', 'eu:1|us:2|name', 'eu:1|us:3|name', 'eu:2|us:1|name'];
  expect(shown(findAllConflicts(type, [...us, ...eu]))).toEqual(expected);
  expect(ofLast([...us, ...eu])).toEqual(['eu:2|us:1|name']);
});

test('only a limited number of events of one actor are paired with the same event', () => {
  const us = [1, 2, 3].map((seq) =>
    eventOf(`us:${seq}`, { context: seq > 1 ? `us:${seq - 1}` : '', changes: set('a') }),
  );
  const events = [...us, eventOf('eu:1', { changes: set('b') })];
  expect(shown(findAllConflicts(type, events, 2))).toEqual(['eu:1|us:1|name', 'eu:1|us:2|name']);
});

test('a new event is paired with every event that had no partner of its actor', () => {
  const us = [1, 2].map((seq) =>
    eventOf(`us:${seq}`, { context: seq > 1 ? `us:${seq - 1}` : '', changes: set('a') }),
  );
  expect(ofLast([...us, eventOf('eu:1', { changes: set('b') })])).toEqual([
    'eu:1|us:1|name',
    'eu:1|us:2|name',
  ]);
});

test('a delete conflicts with concurrent updates of any field, but not with other deletes', () => {
  const update = eventOf('us:1', { changes: like });
  const [one, two] = [eventOf('eu:1', { kind: 'delete' }), eventOf('ap:1', { kind: 'delete' })];
  expect(ofLast([update, one])).toEqual(['eu:1|us:1|*']);
  expect(ofLast([one, update])).toEqual(['eu:1|us:1|*']);
  expect(ofLast([one, two])).toEqual([]);
});

test('a multi-value write conflicts with the values that it names as unread', () => {
  const first = eventOf('us:1', { changes: draft('a') });
  const second = eventOf('us:2', { context: 'us:1', observed: '', changes: draft('b') });
  const event = { ...second, unread: [{ field: 'draft', dot: first.dot }] };
  expect(ofLast([first, event])).toEqual(['us:1|us:2|draft']);
  expect(shown(findAllConflicts(type, [first, event]))).toEqual(['us:1|us:2|draft']);
});

test('an unread value needs no tail', () => {
  const first = eventOf('us:1', { changes: draft('a') });
  const second = eventOf('us:2', { context: 'us:1', observed: '', changes: draft('b') });
  const event = { ...second, unread: [{ field: 'draft', dot: first.dot }] };
  expect(ofLast([first, event], 'us:1')).toEqual(['us:1|us:2|draft']);
});

test('asks for a longer tail if it is too short', () => {
  const us = eventOf('us:2', { context: 'us:1', changes: set('a') });
  const known = [eventOf('us:1', { changes: set('a') }), eventOf('eu:1', { changes: set('b') })];
  const late = eventOf('eu:2', { context: 'eu:1', changes: set('c') });
  expect(ofLast([...known, us, late], 'us:1 eu:1')).toBe('needs [["eu~1",1]]');
  expect(ofLast([...known, us, late], 'eu:1')).toBe('needs []');
  expect(ofLast([...known, us, late])).toEqual(['eu:2|us:1|name']);
});

test('an event that has seen all others needs no tail', () => {
  const us = eventOf('us:1', { changes: set('a') });
  const state = rebuildFromLog(type, [us]);
  const event = eventOf('us:2', { context: 'us:1', changes: set('b') });
  const tail = { above: vectorOf('us:1'), events: [] };
  expect(findConflicts({ type, event, state, tail })).toEqual({ kind: 'pairs', pairs: [], partners: [] });
});

test('the canonical event of a retried command takes over the conflicts of its duplicate', () => {
  const mutation = 'us.01900000-0000-7000-8000-000000000001';
  const write = eventOf('eu:1', { changes: set('a') });
  const retried = eventOf('ap:1', { mutation, changes: set('b') });
  const canonical = eventOf('us:1', { mutation, changes: set('b') });
  expect(shown(findAllConflicts(type, [write, retried]))).toEqual(['ap:1|eu:1|name']);
  expect(shown(findAllConflicts(type, [write, retried, canonical]))).toEqual(['eu:1|us:1|name']);
});
