import { describe, expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { Command } from '../ports/commands.js';

const wait = { maxWaitMillis: 5_000 };
const ids = Array.from({ length: 40 }, (_, index) => `e${index}`);

describe.each([
  ['one process', []],
  ['two processes', ['eu']],
])('in a region with %s, a mutation id that is reused in another shard', (_, regionsWithTwoProcesses) => {
  it.each(['eu', 'us'])(
    'is rejected, and fails no other write, if it was first used in %s',
    async (first) => {
      const world = await MemoryWorld.started({ regions: ['eu', 'us'], regionsWithTwoProcesses });
      await world.clock.advance(10_000);
      const write = (region: string, id: string, mutationId: string) =>
        world.region(region).commands.handle({ ...world.incrementCommand('likes', id, 1), mutationId }, wait);
      const inShard = (shard: number): string => ids.find((id) => world.shardOf('likes', id) === shard) ?? '';
      const reused = world.newMutationId(first);
      await world.run(write(first, inShard(0), reused));
      await world.converged();

      for (const shard of [1, 2, 3]) {
        const outcomes = await world.run(
          Promise.allSettled([
            write('eu', inShard(shard), reused),
            ...ids.map((id) => write('eu', id, world.newMutationId('eu'))),
          ]),
        );
        expect(outcomes).toMatchObject([
          { reason: { code: 'mutation_reused' } },
          ...ids.map(() => ({ value: { replayed: false } })),
        ]);
      }
      expect(world.count('events_committed_total')).toBe(1 + 3 * ids.length);
      expect(world.count('batches_split_total')).toBe(0);
      expect(await world.run(write('eu', inShard(0), reused))).toMatchObject({ replayed: true });
    },
  );
});

it('a reused mutation id is rejected as such, also if its command has another error', async () => {
  const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
  const write = (command: Command) => world.run(world.region('eu').commands.handle(command, wait));
  const other = ids.find((id) => world.shardOf('likes', id) !== world.shardOf('likes', 'a')) ?? '';
  const mutationId = world.newMutationId('eu');
  await write({ ...world.incrementCommand('likes', 'a', 1), mutationId });
  const outdated = { ...world.incrementCommand('likes', other, 1), ifMatch: [new Map([['us~1', 7]])] };
  await expect(write({ ...outdated, mutationId })).rejects.toMatchObject({ code: 'mutation_reused' });
  await expect(write({ ...outdated, mutationId: world.newMutationId('eu') })).rejects.toMatchObject({
    code: 'precondition_failed',
  });
});
