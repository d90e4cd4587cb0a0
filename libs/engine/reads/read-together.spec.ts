import { describe, expect, it } from 'vitest';
import type { EntityType } from '@atoll/core/entity/entity-type.js';
import type { ReadRequest, ReadOutcome } from './read-result.js';
import { readTogether } from './read-together.js';
import { uncountedWait } from '../overload/waiting-calls.js';

const account: EntityType = {
  name: 'account',
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'strong',
  partitionBy: { idBefore: ':' },
  fields: new Map(),
};
const request = (id: string): ReadRequest => ({
  wait: uncountedWait,
  type: account,
  entity: { type: 'account', id },
  shard: 0,
  session: new Map(),
  level: { kind: 'eventual' },
  deadlineMillis: 100,
});

/** Each reading of an entity returns its next sequence number, and finally the last one repeatedly. */
function reading(seqs: Readonly<Record<string, readonly number[]>>) {
  const reads: string[] = [];
  const read = (some: readonly ReadRequest[]): Promise<readonly ReadOutcome[]> =>
    Promise.resolve(
      some.map(({ entity }) => {
        const count = reads.filter((id) => id === entity.id).length;
        reads.push(entity.id);
        const all = seqs[entity.id] ?? [];
        const seq = all[Math.min(count, all.length - 1)] ?? 0;
        return {
          entity,
          value: { seq },
          seen: new Map([['us~1', seq]]),
          after: new Map(),
          session: '',
          conflicts: [],
          quarantined: false,
          stalenessMillis: 0,
        };
      }),
    );
  return { reads, read, nowMillis: () => reads.length };
}
const seqsOf = (outcomes: readonly ReadOutcome[]): unknown[] => outcomes.map(({ value }) => value?.seq);

describe('entities with one partition key', () => {
  it('are read repeatedly until two readings agree', async () => {
    const entities = reading({ 'k:a': [1, 3], 'k:b': [2, 4] });
    expect(seqsOf(await readTogether([request('k:a'), request('k:b')], entities))).toEqual([3, 4]);
    expect(entities.reads).toHaveLength(6);
  });

  it('do not wait for changes of other entities', async () => {
    const entities = reading({ 'k:a': [1], 'k:b': [1], 'l:a': [1, 2, 3, 4] });
    const ids = ['k:a', 'l:a', 'k:b'];
    expect(seqsOf(await readTogether(ids.map(request), entities))).toEqual([1, 2, 1]);
    const alone = reading({ 'k:a': [1, 2], 'l:a': [1, 2] });
    expect(seqsOf(await readTogether(['k:a', 'l:a', 'k:a'].map(request), alone))).toEqual([1, 1, 2]);
  });

  it('fail at the deadline if they change too often', async () => {
    const ever = Array.from({ length: 200 }, (_, at) => at);
    const work = readTogether([request('k:a'), request('k:b')], reading({ 'k:a': ever, 'k:b': ever }));
    await expect(work).rejects.toMatchObject({ code: 'deadline_exceeded' });
  });
});
