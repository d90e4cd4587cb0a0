import { describe, expect, it } from 'vitest';
import { TransportUnavailable } from '@atoll/engine/ports/transport.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like } from '@atoll/test/simulation/harness/world-steps.js';

async function started(options: Partial<MemoryWorldOptions> = {}): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions: ['eu', 'us'], ...options });
  await world.clock.advance(5_000);
  return world;
}

/** eu writes once a second, to all shards in turn. */
async function writeFor(world: MemoryWorld, seconds: number): Promise<void> {
  const ids = [0, 1, 2, 3].map((shard) =>
    [...'abcdefghijklmnop'].find((id) => world.shardOf('likes', id) === shard),
  );
  for (let second = 0; second < seconds; second += 1) {
    await like(world, 'eu', ids[second % ids.length]);
    await world.clock.advance(1_000);
  }
}

async function problemsOf(world: MemoryWorld, region = 'us'): Promise<readonly string[]> {
  const { problems } = await world.run(world.region(region).status.read());
  return problems.map(({ subject, problem }) => `${subject}: ${problem}`);
}

const because = (cause: string): readonly string[] => [
  `link from eu: events keep arriving by fetch instead of through Kafka, because ${cause}`,
];
const failedPartition = because('eu cannot publish to the Kafka of us: cluster us: a partition has failed');
const lostRecords = because('the records of eu arrive late or never, although it reports no error');

describe('a link whose events keep arriving by fetch', () => {
  it.each([0, 3])(
    'shows the error of the publisher in each process, until partition %i works again',
    async (shard) => {
      const world = await started({ regionsWithTwoProcesses: ['eu', 'us'] });
      const { failedPartitions } = world.clusters.cluster('us');
      failedPartitions.set(shard, 'rejects');
      await writeFor(world, 25);
      expect(await problemsOf(world)).toEqual(failedPartition);
      expect(await problemsOf(world, 'us#2')).toEqual(failedPartition);
      expect(await problemsOf(world, 'eu')).toEqual([]);
      failedPartitions.clear();
      await world.clock.advance(15_000);
      expect(await problemsOf(world)).toEqual([]);
    },
  );

  it('shortens the error of another region, and removes control characters', async () => {
    const world = await started({
      observe(_region, ports) {
        ports.transport.publish = () => Promise.reject(new TransportUnavailable('a\0'.repeat(100_000)));
        return ports;
      },
    });
    await writeFor(world, 25);
    expect(await problemsOf(world)).toEqual(
      because(`eu cannot publish to the Kafka of us: ${'a '.repeat(250)}`),
    );
  });

  it('shows that the reader fails', async () => {
    const world = await started();
    world.clusters.cluster('us').crash();
    await writeFor(world, 25);
    expect(await problemsOf(world)).toEqual(because('us cannot read its Kafka: no broker responds'));
  });

  it('shows that the reader is behind', async () => {
    const world = await started();
    world.pauseDeliveries('us');
    await writeFor(world, 55);
    expect(await problemsOf(world)).toEqual(because('us is behind in reading its Kafka'));
  });

  it('names the origin of the events, and not the region that passes them on', async () => {
    const world = await started({ regions: ['eu', 'us', 'ap'] });
    world.links.isolate('eu', ['us']);
    await writeFor(world, 25);
    expect(await problemsOf(world)).toEqual(
      because('eu cannot reach us, which gets its events from other regions'),
    );
    expect(await problemsOf(world, 'ap')).toEqual([]);
  });

  it.each([
    ['Kafka delivers events', (world: MemoryWorld) => writeFor(world, 11)],
    ['it has been idle for minutes', (world: MemoryWorld) => world.clock.advance(250_000)],
  ])('is reported without any error, until %s', async (_name, recover) => {
    const world = await started();
    world.loseRecordsTo('us', true);
    await writeFor(world, 25);
    expect(await problemsOf(world)).toEqual(lostRecords);
    world.loseRecordsTo('us', false);
    await recover(world);
    expect(await problemsOf(world)).toEqual([]);
  });

  it('is reported if the failed partition has few events, and the others have many', async () => {
    const world = await started();
    const failed = world.shardOf('likes', 'a');
    const other = [...'bcdefgh'].find((id) => world.shardOf('likes', id) !== failed);
    world.clusters.cluster('us').failedPartitions.set(failed, 'rejects');
    for (let second = 0; second < 60; second += 1) {
      await like(world, 'eu', second % 15 === 0 ? 'a' : other);
      await world.clock.advance(1_000);
    }
    expect(await problemsOf(world)).toEqual(failedPartition);
  });
});

describe('a link is not reported', () => {
  function expectSilentFetches(world: MemoryWorld, eventsMin: number): void {
    expect(world.count('events_fetched_total')).toBeGreaterThanOrEqual(eventsMin);
    expect(world.telemetry.get('us')?.lines).toEqual([]);
  }

  it('for short faults', async () => {
    const world = await started();
    for (const isLosing of [true, false, true, false, true, false]) {
      world.loseRecordsTo('us', isLosing);
      await writeFor(world, isLosing ? 8 : 12);
    }
    expectSilentFetches(world, 24);
  });

  it('for a long catch-up', async () => {
    const world = await started({ notStarted: ['us'], linkMillis: 175, limits: { fetchEventsMax: 1 } });
    world.loseRecordsTo('us', true);
    for (let count = 0; count < 100; count += 1) await like(world, 'eu');
    await world.clock.advance(10_000);
    world.loseRecordsTo('us', false);
    await world.start('us');
    await world.clock.advance(45_000);
    expectSilentFetches(world, 100);
  });

  it('for fetches that overtake Kafka, because a request waits', async () => {
    const world = await started();
    for (let second = 0; second < 25; second += 1) {
      const release = world.pauseDeliveries('us');
      await like(world, 'eu');
      await world.run(
        world
          .region('us')
          .reader.read({ type: 'likes', id: 'a' }, { maxWaitMillis: 1_000, level: { kind: 'quorum' } }),
      );
      release();
      await world.clock.advance(1_000);
    }
    expectSilentFetches(world, 25);
  });
});
