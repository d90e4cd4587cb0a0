import { expect, it } from 'vitest';
import type { HistoryEntry, JsonObject } from '@atoll/api/types.js';
import { findDeletion } from './find-deletion.js';

const event = (kind: HistoryEntry['kind'], wallMillis: number): HistoryEntry => ({
  dot: `us~1:0:${wallMillis}`,
  origin: 'us',
  kind,
  changes: [],
  context: {},
  observed: null,
  time: { wallMillis, counter: 0 },
  mutationId: String(wallMillis),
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
});
const answer = (region: string, value: JsonObject | null, ...entries: HistoryEntry[]) =>
  [region, { entity: { value, version: '', seen: {} }, entries }] as const;
const [created, deleted] = [event('update', 1), event('delete', 2)];

it('names the regions in which a deleted entity still exists', () => {
  const answers = [
    answer('us', null, deleted, created),
    answer('eu', { a: 1 }, created),
    answer('ap', { a: 2 }, event('update', 3), deleted, created),
    answer('sa', null),
  ];
  expect(findDeletion(answers)).toEqual({ entry: deleted, existsIn: ['eu', 'ap'] });
  expect(findDeletion(answers.slice(1))).toBeUndefined();
});

it('finds a delete that has won against a later change', () => {
  expect(findDeletion([answer('us', null, event('update', 3), deleted, created)])?.entry).toBe(deleted);
});

it('names the delete that has removed the last value, not an earlier one or a retry', () => {
  const last = event('delete', 4);
  const entries = [event('delete', 5), last, event('update', 3), deleted, created];
  expect(findDeletion([answer('us', null, ...entries)])?.entry).toBe(last);
  expect(findDeletion([answer('eu', null, deleted, created), answer('us', null, ...entries)])?.entry).toBe(
    last,
  );
});

it('ignores a delete that is not applied', () => {
  expect(findDeletion([answer('us', null, { ...deleted, state: 'pending' })])).toBeUndefined();
});
