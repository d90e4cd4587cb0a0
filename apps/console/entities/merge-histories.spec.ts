import { describe, expect, it } from 'vitest';
import type { HistoryEntry, Seen } from '@atoll/api/types.js';
import { drawGraph, findParents, mergeHistories, missesOthers } from './merge-histories.js';

function event(dot: string, wallMillis: number, context: Seen): HistoryEntry {
  return {
    dot,
    origin: dot.slice(0, 2),
    kind: 'update',
    changes: [],
    context,
    observed: null,
    time: { wallMillis, counter: 0 },
    mutationId: dot,
    schemaVersion: 1,
    hash: '',
    prev: '',
    trace: null,
    bytes: 0,
    caller: null,
    user: null,
    note: null,
    state: 'applied',
    reason: null,
    met: [],
    metOmitted: 0,
    effects: [],
    lost: false,
  };
}

/** us writes once. Then us and eu write without seeing each other, and ap has seen all. */
const first = event('us~1:0:1', 1, {});
const left = event('us~1:0:2', 2, { 'us~1': 1 });
const right = event('eu~1:0:1', 3, { 'us~1': 1 });
const last = event('ap~1:0:1', 4, { 'us~1': 2, 'eu~1': 1 });
const all = [last, right, left, first];

describe('the history of an entity', () => {
  it('says where each event has arrived', () => {
    const rows = mergeHistories(
      new Map([
        ['us', { entries: all, seen: {}, hasMore: false }],
        ['eu', { entries: [{ ...last, state: 'pending' as const }, right, first], seen: {}, hasMore: false }],
      ]),
    );
    expect(rows.map(({ entry, appliedIn }) => [entry.dot, ...appliedIn])).toEqual([
      ['ap~1:0:1', 'us'],
      ['eu~1:0:1', 'us', 'eu'],
      ['us~1:0:2', 'us'],
      ['us~1:0:1', 'us', 'eu'],
    ]);
  });

  it('ends where the loaded part of a region ends', () => {
    const histories = new Map([
      ['us', { entries: all, seen: {}, hasMore: false }],
      ['eu', { entries: [last, right], seen: {}, hasMore: true }],
    ]);
    expect(mergeHistories(histories).map(({ entry }) => entry.dot)).toEqual([last.dot, right.dot]);
  });

  it('does not take an event for missing that a region may have compacted', () => {
    const rows = mergeHistories(
      new Map([
        ['us', { entries: all, seen: {}, hasMore: false }],
        ['eu', { entries: [left], seen: {}, hasMore: false, compactedUntil: new Date(3).toISOString() }],
      ]),
    );
    expect(rows.map(({ knownIn }) => knownIn.has('eu'))).toEqual([true, false, true, false]);
  });

  it('knows whether a region is missing more than the loaded events', () => {
    const rows = mergeHistories(new Map([['us', { entries: [left], seen: {}, hasMore: true }]]));
    const versions = [left.context, { 'us~1': 2 }];
    expect([first.context, left.context].map((seen) => missesOthers(seen, versions, rows))).toEqual([
      true,
      false,
    ]);
  });

  it('forks where regions did not see each other, and joins where one had seen all', () => {
    const parents = findParents(all);
    const dotsOf = (dot: string) => parents.get(dot)?.map((one) => one.dot);
    expect(dotsOf(last.dot)).toEqual([right.dot, left.dot]);
    expect(dotsOf(right.dot)).toEqual([first.dot]);
    expect(dotsOf(left.dot)).toEqual([first.dot]);
    expect(drawGraph(all, ['us', 'eu', 'ap'])).toEqual([
      { place: 2, above: new Set(), passing: new Set(), below: new Set([1, 0]) },
      { place: 1, above: new Set([1]), passing: new Set([0]), below: new Set([1]) },
      { place: 0, above: new Set([0]), passing: new Set([1]), below: new Set([0]) },
      { place: 0, above: new Set([1, 0]), passing: new Set(), below: new Set() },
    ]);
  });
});
