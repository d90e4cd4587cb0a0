import { describe, expect, it } from 'vitest';
import { unpackEvents } from '@atoll/core/events/event-pack.js';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn, removeIn, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { silenceMillisMax } from './peer-tracker.js';

const limits = { publishRequestEventsMax: 8, fetchEventsMax: 16 };

const started = (options: Partial<MemoryWorldOptions> = {}): Promise<MemoryWorld> =>
  MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1, limits, ...options });

/** Writes in us, and waits until it has saved its offsets. */
async function write(world: MemoryWorld, count: number): Promise<void> {
  for (let done = 0; done < count; done += 1) await like(world, 'us');
  await world.clock.advance(3_000);
}

function publishedToAp(world: MemoryWorld): number {
  const records = world.clusters
    .cluster('ap')
    .partitionsOf('us')
    .flatMap((partition) => partition.records);
  return records.reduce((sum, { value }) => sum + (unpackEvents(value)?.length ?? 0), 0);
}

/** Adds ap, and writes once more. @returns the events of us that ap got through Kafka and by fetch */
async function add(world: MemoryWorld, database: MemoryDatabase) {
  const before = publishedToAp(world);
  await world.putIn(database);
  await world.clock.until(() => database.shard(0).actors.isJoined, 'ap has joined');
  await world.converged();
  await write(world, 1);
  expect(await likesIn(world, 'ap')).toBe(await likesIn(world, 'us'));
  return { published: publishedToAp(world) - before, fetched: world.count('events_fetched_total') };
}

describe.each([40, 400])(
  'a region that is added after %i events gets only new events through Kafka',
  (count) => {
    it('with an old clone', async () => {
      const world = await started({ notConfigured: ['ap'] });
      await write(world, count);
      const clone = world.cloneDatabase('us', 'ap');
      await write(world, 20);
      expect(await add(world, clone)).toEqual({ published: 1, fetched: 20 });
    });

    it('with an empty database', async () => {
      const world = await started({ notConfigured: ['ap'] });
      await write(world, count);
      expect(await add(world, world.emptyDatabase('ap'))).toEqual({ published: 1, fetched: count });
    });

    it('after another region was closed', async () => {
      const world = await started({ notConfigured: ['ap'] });
      await write(world, 1);
      await world.takeOut('eu');
      await write(world, count);
      expect(await add(world, world.cloneDatabase('us', 'ap'))).toEqual({ published: 1, fetched: 0 });
    });

    it.each([true, false])('if it was closed before; removed: %s', async (isRemoved) => {
      const world = await started();
      await write(world, 1);
      await world.takeOut('ap');
      await world.clock.advance(silenceMillisMax);
      if (isRemoved) await removeIn(world, ['us', 'eu'], 'ap');
      await write(world, count);
      const clone = world.cloneDatabase('us', 'ap').withActor('ap~9', ['ap~1']);
      expect(await add(world, clone)).toEqual({ published: 1, fetched: 0 });
    });

    it('and does not wait for Kafka to bring the old ones while new ones arrive', async () => {
      const world = await started();
      await write(world, 1);
      const database = snapshotOf(world, 'ap');
      await world.takeOut('ap');
      await write(world, count);
      database.expireLeases();
      await world.putIn(database);
      for (let done = 0; done < 60; done += 1) {
        await like(world, 'us');
        await world.clock.advance(50);
      }
      expect(publishedToAp(world)).toBe(1 + 60);
      expect(await likesIn(world, 'ap')).toBe(1 + count + 60);
    });
  },
);

it('starts a new cluster at the offset of the cluster that is most behind', async () => {
  const world = await started({ notConfigured: ['ap'] });
  await write(world, 40);
  world.links.isolate('us', ['eu']);
  await write(world, 5);
  await world.putIn(world.emptyDatabase('ap'));
  await world.clock.advance(3_000);
  expect(publishedToAp(world)).toBe(5);
});
