import { describe, expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like } from '@atoll/test/simulation/harness/world-steps.js';

describe('the publisher', () => {
  it.each(['rejects', 'hangs'] as const)(
    'sends each event of the other shards once, and at once, while a partition %s',
    async (fault) => {
      const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 4 });
      await world.clock.advance(1_000);
      const cluster = world.clusters.cluster('eu');
      const failed = world.shardOf('likes', 'a');
      const other = [...'bcdefgh'].find((id) => world.shardOf('likes', id) !== failed)!;
      const recordsOf = (id: string) => cluster.partition('us', world.shardOf('likes', id)).records;
      const likeBoth = () => {
        const commands = ['a', other].map((id) => world.incrementCommand('likes', id, 1));
        const { commands: handler } = world.region('us');
        return world.run(Promise.all(commands.map((one) => handler.handle(one, { maxWaitMillis: 1_000 }))));
      };
      cluster.failedPartitions.set(failed, fault);
      await like(world, 'us', 'a');
      await world.clock.advance(5_000);
      for (let round = 1; round <= 20; round += 1) {
        await likeBoth();
        await world.clock.advance(150);
        expect(recordsOf(other)).toHaveLength(round);
      }
      cluster.failedPartitions.clear();
      await world.clock.until(() => recordsOf('a').length > 0, 'the partition has its events');
      await world.converged();
      expect(recordsOf(other)).toHaveLength(20);
    },
  );
});
