import { expect, it, onTestFinished, vi } from 'vitest';
import { policyOf } from '@atoll/core/crdt/field-key.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like } from '@atoll/test/simulation/harness/world-steps.js';

it('keeps the order of the commands of an entity when a repeated decision is faster', async () => {
  const world = await MemoryWorld.started({ regions: ['us'], shards: 1 });
  await like(world, 'us');
  const evolve = vi.spyOn(policyOf('count:counter'), 'evolve');
  onTestFinished(() => evolve.mockRestore());
  // Only the first increment takes time, so the second one is deferred.
  const now = world.clock.monotonicMillis.bind(world.clock);
  world.clock.monotonicMillis = () => now() + (evolve.mock.calls.length > 0 ? 200 : 0);
  const increment = world.incrementCommand('likes', 'a', 1);
  // The first write of a field needs the catalog, so the batch is decided again.
  const title = {
    ...increment,
    entity: { type: 'likes', id: 'b' },
    operations: [{ field: 'title', op: 'set', value: 'new' }],
  };
  const repeated = world.count('batches_repeated_total');
  const outcomes = await world.run(
    Promise.all(
      [increment, increment, title, increment].map((command) =>
        world.region('us').commands.handle(command, { maxWaitMillis: 5_000 }),
      ),
    ),
  );
  expect(world.count('batches_repeated_total')).toBe(repeated + 1);
  expect(outcomes.map(({ dot }) => dot.seq)).toEqual([2, 4, 3, 5]);
});
