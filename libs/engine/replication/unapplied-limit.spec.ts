import { describe, expect, it } from 'vitest';
import { likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { sleep } from '../ports/clock.js';
import type { Limits } from '../ports/limits.js';

const options = { maxWaitMillis: 5_000 };
const operations = [{ field: 'count', op: 'increment', by: 1 }];
const written = 300;

/** eu quarantines the events of us, because it declares their type otherwise. */
async function withQuarantine(limits: Partial<Limits>) {
  const other = new Map(
    [...likes].map(([name, type]) => [name, { ...type, onDelete: 'delete-wins' as const }]),
  );
  const releases = new Map([['eu', other]]);
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 1, releases, limits });
  const write = async (): Promise<void> => {
    for (let index = 0; index < written; index += 1) {
      const command = { entity: { type: 'likes', id: `${index}` }, kind: 'update', operations } as const;
      await world.run(world.region('us').commands.handle(command, options));
      // Otherwise all events arrive before the first one is stored.
      if (index === written / 2) await world.run(sleep(world.clock, 1_000));
    }
    await world.run(sleep(world.clock, 5_000));
  };
  return { world, releases, write };
}

describe('INV-15: unapplied events', () => {
  it('pause their stream when their index is full, and it continues when they are applied', async () => {
    const { world, releases, write } = await withQuarantine({ unappliedBytesMax: 1 });
    await write();
    const { quarantined } = await world.run(world.region('eu').status.read());
    expect(quarantined).toBeGreaterThanOrEqual(100);
    expect(quarantined).toBeLessThan(written);
    // Without new records, the alert relies on a fetch every 10 s.
    const rejected = world.count('records_rejected_total');
    await world.clock.advance(100_000);
    expect(world.count('records_rejected_total') - rejected).toBe(10);

    releases.delete('eu');
    await world.restart('eu');
    await world.converged();
    const last = { type: 'likes', id: `${written - 1}` };
    expect((await world.run(world.region('eu').reader.read(last, options))).value).toMatchObject({
      count: 1,
    });
  });

  it('do not pause their stream while their index has room', async () => {
    const { world, write } = await withQuarantine({});
    await write();
    expect((await world.run(world.region('eu').status.read())).quarantined).toBe(written);
  });

  it('hold a change feed back when feeds may skip no more, and it then delivers each of them', async () => {
    const limits = { feedSkippedBytesMax: 1 };
    const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1, limits });
    const add = (region: string, id: string) =>
      world.run(
        world
          .region(region)
          .commands.handle({ entity: { type: 'likes', id }, kind: 'update', operations }, options),
      );
    const delivered: string[] = [];
    const feed = world
      .region('eu')
      .feeds.follow({}, ({ entity }) => Promise.resolve(void delivered.push(entity.id)));
    await world.run(feed.started);
    // eu receives changes of us that have seen one of ap, and cannot fetch that change.
    world.links.isolate('ap', ['eu']);
    world.links.cut('eu', 'us');
    await add('ap', 'waiting');
    await world.run(sleep(world.clock, 1_000));
    for (const id of ['waiting', 'first', 'waiting', 'second']) await add('us', id);
    await world.run(sleep(world.clock, 1_000));
    expect(delivered).toEqual(['first']);

    world.links.heal('ap', 'eu');
    world.links.heal('eu', 'ap');
    world.links.heal('eu', 'us');
    await world.converged();
    await world.run(sleep(world.clock, 1_000));
    expect(delivered.toSorted()).toEqual(['first', 'second', 'waiting', 'waiting', 'waiting']);
    feed.stop();
  });
});
