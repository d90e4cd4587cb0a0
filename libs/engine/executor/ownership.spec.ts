import { expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/simulation/memory-world.js';

it('a process that starts after another one has stopped takes over all shards during its start', async () => {
  const world = await MemoryWorld.started({ regions: ['eu'], shards: 4 });
  await world.run(world.region('eu').stop());
  await world.start('eu', 2);
  const next = world.region('eu#2');
  expect(world.telemetry.get('eu#2')?.counts.get('shards_taken_over_total')).toBe(4);
  expect(await world.run(next.whyNotReady())).toBeUndefined();
});
