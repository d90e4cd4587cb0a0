import { expect, test } from 'vitest';
import { multiValue } from '@atoll/core/crdt/policies.js';
import { entityTypeOf } from '@atoll/test/properties/make-event.js';
import { OpenConflicts } from './open-conflicts.js';

const type = entityTypeOf({ title: multiValue() });
const entity = { type: type.name, id: 'a' };

test('concurrent calls share a query that starts after them', async () => {
  const responses: ((ids: readonly string[]) => void)[] = [];
  const queries: (readonly string[])[] = [];
  const conflicts = new OpenConflicts({
    openConflicts: (_entity, fields) => {
      queries.push(fields);
      return new Promise((resolve) => responses.push(resolve));
    },
  });
  const first = conflicts.of(entity, type);
  const later = [conflicts.of(entity, type), conflicts.of(entity, type)];
  expect(queries).toEqual([['*', 'title']]);
  responses[0]?.(['b', 'a']);
  expect(await first).toEqual(['a', 'b']);
  await expect.poll(() => queries.length).toBe(2);
  responses[1]?.(['c']);
  expect(await Promise.all(later)).toEqual([['c'], ['c']]);
});

test('a failed query affects only its entity and is retried by the next call', async () => {
  let failing = true;
  const conflicts = new OpenConflicts({
    openConflicts: ({ id }) =>
      failing && id === 'a' ? Promise.reject(new Error('gone')) : Promise.resolve([id]),
  });
  const failed = conflicts.of(entity, type);
  expect(await conflicts.of({ ...entity, id: 'b' }, type)).toEqual(['b']);
  await expect(failed).rejects.toThrow('gone');
  failing = false;
  expect(await conflicts.of(entity, type)).toEqual(['a']);
});
