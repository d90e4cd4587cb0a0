import { expect, it } from 'vitest';
import { appliedOtherwise, likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';

it('shows none of more than 1,000 unapplied events as applied, in any process', async () => {
  const other = appliedOtherwise(likes, 'likes');
  const releases = new Map(['eu', 'eu#2'].map((name) => [name, other]));
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 1, releases });
  await world.start('eu', 2);
  const increment = () =>
    world.region('us').commands.handle(world.incrementCommand('likes', 'a', 1), { maxWaitMillis: 5_000 });
  for (let round = 0; round < 11; round += 1)
    await world.run(Promise.all(Array.from({ length: 100 }, increment)));
  await world.clock.until(() => world.storedOf('eu', 'us', 'likes', 'a') === 1_100, 'eu stores all');
  for (const name of releases.keys()) {
    const [last] = await world.run(
      world.region(name).history.ofEntity({ type: 'likes', id: 'a' }, { limit: 1 }),
    );
    expect(last?.state).toMatch(/pending|quarantined/);
  }
});
