import { describe, expect, it } from 'vitest';
import { initialListState as loading, nextListState, type ListFact, type ListState } from './list-state.js';

const result = { query: 0, ids: [], rows: [], hasMore: false, fields: {}, isIncomplete: false, known: '' };
const current: ListState = { name: 'current', result };
const outdated: ListState = { name: 'outdated', result };
const denied: ListState = { name: 'denied', reason: 'Not yours.' };
const rows: ListFact = { kind: 'rows-received', update: result };

describe('a live list', () => {
  it.each<[string, ListState, ListFact, ListState]>([
    ['is current with its first rows', loading, rows, current],
    ['keeps its rows without a stream', current, { kind: 'unwatched' }, outdated],
    ['keeps its rows while it loads more', current, { kind: 'query-changed' }, outdated],
    ['is current again with new rows', outdated, rows, current],
    ['keeps loading without a stream', loading, { kind: 'unwatched' }, loading],
    ['drops its rows at a denial', current, { kind: 'denied', reason: 'Not yours.' }, denied],
    ['stays denied without a stream', denied, { kind: 'unwatched' }, denied],
    ['is no longer denied when rows arrive', denied, rows, current],
    ['drops its rows when the tab is cleared', outdated, { kind: 'memory-dropped' }, loading],
  ])('%s', (_name, state, fact, next) => {
    expect(nextListState(state, fact)).toEqual(next);
  });

  it('takes the changed rows of an update, and keeps the others in the order of its ids', () => {
    const row = (id: string, votes = 0) => ({ id, value: { votes }, seen: {}, conflicts: [] });
    let state = loading;
    const after = (update: object) =>
      (state = nextListState(state, {
        kind: 'rows-received',
        update: { ...result, ids: undefined, ...update },
      }));
    after({ ids: ['a', 'b'], rows: [row('a'), row('b')] });
    expect(after({ rows: [row('a', 1)] }).result?.rows).toEqual([row('a', 1), row('b')]);
    expect(after({ ids: ['c', 'a'], rows: [row('c')] }).result?.rows).toEqual([row('c'), row('a', 1)]);
    expect(after({ isIncomplete: true }).name).toBe('outdated');
  });
});
