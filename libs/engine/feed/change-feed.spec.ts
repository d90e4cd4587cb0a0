import { expect, it } from 'vitest';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { likes, MemoryWorld } from '@atoll/simulation/memory-world.js';

it('delivers a change of a type that only another process knows, when this process has learned it', async () => {
  const next: EntityTypes = new Map([...likes, ['views', { ...likes.get('likes')!, name: 'views' }]]);
  const releases = new Map([['us', likes]]);
  const world = await MemoryWorld.started({ regions: ['us'], types: next, releases });
  releases.set('us#2', next);
  await world.start('us', 2);
  await world.clock.advance(5_000);
  const delivered: string[] = [];
  const feed = world.region('us').feeds.follow({}, async ({ entity }) => void delivered.push(entity.type));
  await world.run(feed.started);

  const { owned } = await world.run(world.region('us#2').status.readLocal());
  const ids = Array.from({ length: 50 }, (_, at) => `${at}`);
  for (const type of ['views', 'likes']) {
    const id = ids.find((one) => owned.includes(world.shardOf(type, one)))!;
    await world.run(
      world.region('us#2').commands.handle(world.incrementCommand(type, id, 1), { maxWaitMillis: 1_000 }),
    );
  }
  await world.clock.advance(1_000);
  expect(delivered).toEqual(['likes']);

  // A process reads the stored types when it takes a shard over.
  await world.run(world.region('us#2').stop());
  await world.clock.advance(5_000);
  expect(delivered).toEqual(['likes', 'views']);
});
