import { expect, it } from 'vitest';
import { emptyVector } from '@atoll/core/clocks/version-vector.js';
import { SeededRandom } from '@atoll/test/simulation/harness/seeded-random.js';
import type { UnappliedRow } from '../ports/stores/shard-store.js';
import { DependentEvents } from './dependent-events.js';

const actors = ['us~1', 'eu~1'];

it('finds the events whose dependencies are between two versions, like a search through all events', () => {
  const random = new SeededRandom(1);
  const index = new DependentEvents();
  const rows = new Map<number, UnappliedRow>();
  for (let step = 0; step < 2_000; step += 1) {
    const seq = random.between(1, 60);
    const before = rows.get(seq);
    if (before) index.delete(before);
    rows.delete(seq);
    if (random.chance(0.7)) {
      const row: UnappliedRow = {
        dot: { actor: 'ap~1', seq },
        entity: { type: 'likes', id: 'a' },
        state: 'pending',
        waitsFor: { actor: random.pick(actors), seq: random.between(1, 20) },
        waitsForShard: random.between(0, 2),
      };
      index.add(row);
      rows.set(seq, row);
    }
    const shard = random.between(0, 2);
    const above = new Map(actors.map((actor) => [actor, random.between(0, 20)]));
    const upTo = new Map(actors.map((actor) => [actor, random.between(0, 20)]));
    const expected = [...rows.values()].filter(({ waitsFor, waitsForShard }) => {
      const { actor = '', seq: cause = 0 } = waitsFor ?? {};
      return waitsForShard === shard && cause > (above.get(actor) ?? 0) && cause <= (upTo.get(actor) ?? 0);
    });
    expect(new Set(index.between(shard, above, upTo))).toEqual(new Set(expected));
    expect(index.isEmpty).toBe(rows.size === 0);
  }
  for (const row of rows.values()) index.delete(row);
  expect([
    index.isEmpty,
    [...index.shards()],
    index.between(0, emptyVector, new Map([['us~1', 20]])),
  ]).toEqual([true, [], []]);
});
