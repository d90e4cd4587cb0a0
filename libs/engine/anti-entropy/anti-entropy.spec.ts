import { describe, expect, it } from 'vitest';
import { timingDefault } from '@atoll/engine/ports/limits.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';

const wait = { maxWaitMillis: 5_000 };

describe('AntiEntropy', () => {
  it('fetches events that Kafka lost, even if no later event reveals the gap', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    world.loseRecordsTo('us', true);
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
    await world.clock.advance(3_000);
    expect(world.storedOf('us', 'eu', 'likes', 'a')).toBe(1);
    expect(world.count('missing_ranges_fetched_total')).toBeGreaterThan(0);
  });

  it('fetches events of a dead region from another region that has received them', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us', 'ap'] });
    world.links.cut('eu', 'ap');
    world.links.cut('ap', 'eu');
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
    await world.clock.until(() => world.storedOf('us', 'eu', 'likes', 'a') === 1, 'us stores the event');
    world.links.cut('eu', 'us');
    world.links.cut('us', 'eu');
    await world.clock.advance(3_000);
    expect(world.storedOf('ap', 'eu', 'likes', 'a')).toBe(1);
  });

  it('fetches without delay while the local cluster is unreachable', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    world.clusters.cluster('us').crash();
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
    await world.clock.advance(2_000);
    expect(world.storedOf('us', 'eu', 'likes', 'a')).toBe(1);
  });

  it('does not fetch events that the local cluster still has to deliver', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    const release = world.pauseDeliveries('us');
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
    await world.clock.advance(3_000);
    expect(world.storedOf('us', 'eu', 'likes', 'a')).toBe(0);
    release();
    await world.clock.until(() => world.storedOf('us', 'eu', 'likes', 'a') === 1, 'us stores the event');
    expect(world.count('missing_ranges_fetched_total')).toBe(0);
  });

  it('fetches events that a request waits for, although the local cluster has them', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    world.pauseDeliveries('us');
    const { session } = await world.run(
      world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait),
    );
    const began = world.clock.monotonicMillis();
    const read = world
      .region('us')
      .reader.read({ type: 'likes', id: 'a' }, { ...wait, session: session ?? '' });
    const outcome = read.then(
      ({ value }) => value,
      (error: unknown) => error,
    );
    expect(await world.run(outcome)).toMatchObject({ count: 2 });
    expect(world.clock.monotonicMillis() - began).toBeLessThan(1_000);
  });

  it('fetches events that the local cluster has but does not deliver in time', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
    world.pauseDeliveries('us');
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), wait));
    await world.clock.advance(timingDefault.gapFetchDelayMillisMax + 2_000);
    expect(world.storedOf('us', 'eu', 'likes', 'a')).toBe(1);
  });

  it.each([
    { load: '20 writes per second', pauseMillis: 50, options: {} },
    { load: 'writes with acks, which occupy all connections', pauseMillis: 5, options: { acks: 'all' } },
  ] as const)(
    'does not fetch events in flight over a round trip of 350 ms: $load',
    async ({ pauseMillis, options }) => {
      const world = await MemoryWorld.started({ regions: ['eu', 'us'], shards: 16, linkMillis: 175 });
      await world.clock.advance(2_000);
      const count = 5_000 / pauseMillis;
      const writes: Promise<unknown>[] = [];
      for (let index = 0; index < count; index += 1) {
        const command = world.incrementCommand('likes', `post-${index}`, 1);
        writes.push(world.region('eu').commands.handle(command, { ...wait, ...options }));
        await world.clock.advance(pauseMillis);
      }
      await world.run(Promise.all(writes));
      await world.clock.advance(2_000);
      expect(world.count('events_received_total')).toBe(count);
      expect(world.count('events_fetched_total')).toBe(0);
    },
  );

  it('does not fetch a backlog that is being published', async () => {
    const limits = { publishRequestEventsMax: 2, publishWindowEventsMax: 1 };
    const world = await MemoryWorld.started({ regions: ['eu', 'us'], limits });
    await world.clock.advance(1_000);
    const release = world.pauseReads('us');
    const commands = Array.from({ length: 200 }, (_, i) => world.incrementCommand('likes', `post-${i}`, 1));
    await world.run(
      Promise.all(commands.map((command) => world.region('eu').commands.handle(command, wait))),
    );
    await world.clock.advance(1_000);
    release();
    await world.converged();
    expect(world.count('events_fetched_total')).toBeLessThan(20);
  });
});
