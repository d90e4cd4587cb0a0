import { describe, expect, it } from 'vitest';
import { likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn } from '@atoll/test/simulation/harness/world-steps.js';
import { sleep } from '../ports/clock.js';
import { PeerUnavailable } from '../ports/peers.js';

const limits = { recordEventsMax: 1, unappliedBytesMax: 1 };
const otherLikes = new Map(
  [...likes].map(([name, type]) => [name, { ...type, onDelete: 'delete-wins' as const }]),
);

/** @param releases with `otherLikes`, a region quarantines the events of eu */
async function started(regions: readonly string[], releases = new Map<string, typeof otherLikes>()) {
  const faults = { failsFetches: false, unreadTopic: '' };
  const world = await MemoryWorld.started({
    regions,
    shards: 1,
    limits,
    releases,
    observe(_, ports) {
      const fetch = ports.peers.fetch.bind(ports.peers);
      ports.peers.fetch = (to, range) =>
        faults.failsFetches ? Promise.reject(new PeerUnavailable('no response')) : fetch(to, range);
      const isBehind = ports.transport.isBehind.bind(ports.transport);
      ports.transport.isBehind = (origin, shard) => origin === faults.unreadTopic || isBehind(origin, shard);
      return ports;
    },
  });
  return { world, faults };
}

async function writeInEu(world: MemoryWorld, count: number): Promise<void> {
  for (let done = 0; done < count; done += 1) await like(world, 'eu');
  await world.clock.advance(2_000);
}

/** eu is destroyed with its Kafka. */
async function destroyEu(world: MemoryWorld): Promise<void> {
  await world.run(world.region('eu').stop());
  for (const peers of world.network.of('eu')) peers.crash();
  const partition = world.clusters.cluster('eu').partition('eu', 0);
  partition.start += partition.records.splice(0).length;
  await world.clock.advance(4_000);
}

const statusOf = (world: MemoryWorld, region: string) => world.run(world.region(region).status.read());

async function problemsIn(world: MemoryWorld, region: string): Promise<string> {
  const { problems } = await statusOf(world, region);
  return problems.map(({ subject, problem, remedy }) => `${subject}: ${problem}: ${remedy}`).join('\n');
}

const endIn = (world: MemoryWorld, region: string): number | undefined =>
  world.databases.get(region)!.shards[0]!.actors.lastSeqs.get('eu~1');

const untilEnded = (world: MemoryWorld, region: string): Promise<void> =>
  world.clock.until(() => endIn(world, region) !== undefined, `the stream has ended in ${region}`);

const removal = {
  subject: 'removal of eu',
  /** The region that has to fetch what ap stores. */
  fetcher: 'us',
  begin(world: MemoryWorld, remaining: readonly string[]): Promise<void> {
    for (const region of remaining)
      world
        .region(region)
        .removalAdmin.remove('eu', { apply: true, waitMillis: 50_000 })
        .catch(() => undefined);
    return Promise.resolve();
  },
};

const join = {
  subject: 'join of eu',
  fetcher: 'eu',
  begin: (world: MemoryWorld): Promise<void> =>
    world.restore('eu', world.emptyDatabase('eu').withActor('eu~3', ['eu~1', 'eu~2'])),
};

describe.for([removal, join])('the $subject', ({ subject, fetcher, begin }) => {
  it('names a gap, gives up what only Kafka has behind it, and keeps what a region stores', async () => {
    const { world, faults } = await started(['us', 'eu', 'ap']);
    await writeInEu(world, 2);
    faults.failsFetches = true;
    world.loseRecordsTo('us', true);
    await writeInEu(world, 3);
    world.loseRecordsTo('us', false);
    world.loseRecordsTo('ap', true);
    await writeInEu(world, 4);
    await destroyEu(world);
    await begin(world, ['us', 'ap']);
    await world.clock.advance(9_000);
    expect(await problemsIn(world, 'us')).toMatch(`${subject}: it waits for Kafka: eu~1:0:3 is missing`);
    await world.clock.advance(10_000);
    expect(await problemsIn(world, 'us')).toMatch(/gave up the events that only Kafka has: eu~1:0:3/);
    expect(endIn(world, 'us')).toBeUndefined();

    faults.failsFetches = false;
    for (const region of ['us', 'ap']) await untilEnded(world, region);
    await world.clock.advance(3_000);
    for (const region of ['us', 'ap']) expect(await likesIn(world, region)).toBe(5);
  });

  it('names a paused stream, and gives up what only Kafka has of it', async () => {
    const { world } = await started(['us', 'eu'], new Map([['us', otherLikes]]));
    await writeInEu(world, 100);
    await writeInEu(world, 5);
    await destroyEu(world);
    await begin(world, ['us']);
    await world.clock.advance(15_000);
    expect(await problemsIn(world, 'us')).toMatch(/waits for Kafka: .*paused at eu~1:0:101.*quarantine/);
    await world.clock.advance(25_000);
    expect(endIn(world, 'us')).toBe(100);
    expect(await problemsIn(world, 'us')).toMatch(/gave up the events that only Kafka has: .*eu~1:0:101/);
  });

  it('gives up a Kafka partition that delivers nothing', async () => {
    const { world, faults } = await started(['us', 'eu']);
    await writeInEu(world, 2);
    faults.failsFetches = true;
    world.pauseDeliveries('us');
    await writeInEu(world, 1);
    await destroyEu(world);
    faults.failsFetches = false;
    await begin(world, ['us']);
    await untilEnded(world, 'us');
    expect(endIn(world, 'us')).toBe(2);
    expect(await problemsIn(world, 'us')).toMatch(/gave up .* the topics of eu have not been read/);
  });

  it('gives up nothing while the reader works through the backlog of a third region', async () => {
    const { world, faults } = await started(['us', 'eu', 'ap']);
    await writeInEu(world, 2);
    await destroyEu(world);
    faults.unreadTopic = 'ap';
    await begin(world, ['us', 'ap']);
    for (let round = 0; round < 8; round += 1) {
      await like(world, 'ap');
      await world.clock.advance(5_000);
    }
    expect(await problemsIn(world, 'us')).not.toMatch('gave up');
    expect(endIn(world, 'us')).toBeUndefined();

    faults.unreadTopic = '';
    await untilEnded(world, 'us');
    expect(await problemsIn(world, 'us')).not.toMatch('gave up');
  });

  it.for(['eu', 'ap'])(
    'gives up a silent partition of %s, although events of ap arrive in other ways',
    async (silent) => {
      const { world, faults } = await started(['us', 'eu', 'ap']);
      await writeInEu(world, 2);
      await destroyEu(world);
      faults.unreadTopic = silent;
      world.loseRecordsTo('us', silent === 'ap');
      await begin(world, ['us', 'ap']);
      for (let round = 0; round < 8; round += 1) {
        await like(world, 'ap');
        await world.clock.advance(5_000);
      }
      expect(await problemsIn(world, 'us')).toMatch(
        `only Kafka has: the topics of ${silent} have not been read`,
      );
    },
  );

  it('names a region whose fetches fail, and waits for the events that it stores', async () => {
    const { world, faults } = await started(['us', 'eu', 'ap']);
    faults.failsFetches = true;
    world.loseRecordsTo('us', true);
    await writeInEu(world, 3);
    await destroyEu(world);
    await begin(world, ['us', 'ap']);
    await world.clock.advance(90_000);
    expect(endIn(world, fetcher)).toBeUndefined();
    expect(await problemsIn(world, fetcher)).toMatch(
      new RegExp(`${subject}: it waits for eu~1:0:1, which ap stores but does not deliver.*region remove ap`),
    );
    const { operations } = await statusOf(world, fetcher);
    expect(operations[0]?.forward.at(-1)).toEqual({ action: 'resolve', region: fetcher });

    faults.failsFetches = false;
    await untilEnded(world, fetcher);
    await world.clock.advance(5_000);
    expect(await likesIn(world, fetcher)).toBe(3);
    expect(await problemsIn(world, fetcher)).toBe('');
  });
});

/**
 * us has a gap in the stream of the lost eu, and fetches a backlog of ap at one event per second.
 *
 * @param closesAfter the gap closes after so many events of ap, as if it had to wait for its turn
 * @param delayMillis gives the duration of each fetch
 */
async function withGapAndBacklog(
  backlog: number,
  closesAfter: number,
  delayMillis = () => 1_000,
): Promise<MemoryWorld> {
  const world: MemoryWorld = await MemoryWorld.started({
    regions: ['us', 'eu', 'ap'],
    shards: 1,
    limits: { recordEventsMax: 1, fetchEventsMax: 1 },
    observe(region, ports) {
      if (region !== 'us') return ports;
      const fetch = ports.peers.fetch.bind(ports.peers);
      ports.peers.fetch = async (to, range) => {
        if (range.actor === 'eu~1' && world.storedOf('us', 'ap', 'likes', 'a') < closesAfter)
          throw new PeerUnavailable('no response');
        await sleep(ports.clock, delayMillis());
        return fetch(to, range);
      };
      return ports;
    },
  });
  world.loseRecordsTo('us', true);
  for (let done = 0; done < backlog; done += 1) await like(world, 'ap');
  await writeInEu(world, 1);
  world.loseRecordsTo('us', false);
  world.loseRecordsTo('ap', true);
  await writeInEu(world, 1);
  await destroyEu(world);
  world.loseRecordsTo('us', true);
  return world;
}

async function keepWritingInAp(world: MemoryWorld, count: number, pauseMillis: number): Promise<void> {
  for (let done = 0; done < count; done += 1) {
    await like(world, 'ap');
    await world.clock.advance(pauseMillis);
  }
}

it.for([
  { backlog: 40, later: 0 },
  { backlog: 30, later: 16 },
])(
  'a removal gives up nothing behind a gap while another stream catches up: %j',
  async ({ backlog, later }) => {
    const world = await withGapAndBacklog(backlog, backlog + later);
    await removal.begin(world, ['us', 'ap']);
    await keepWritingInAp(world, later, 2_000);
    await untilEnded(world, 'us');
    expect(await problemsIn(world, 'us')).not.toMatch('gave up');
    expect(endIn(world, 'us')).toBe(2);
  },
);

it.for([removal, join])(
  'the $subject gives up nothing while the backlog of an outage during it arrives',
  async ({ begin }) => {
    const outages = [5_500];
    const world = await withGapAndBacklog(0, 20, () => outages.pop() ?? 1_000);
    await begin(world, ['us', 'ap']);
    await world.clock.advance(2_500);
    await keepWritingInAp(world, 20, 100);
    await untilEnded(world, 'us');
    expect(await problemsIn(world, 'us')).not.toMatch('gave up');
    expect(endIn(world, 'us')).toBe(2);
  },
);

it.for([removal, join])(
  'the $subject gives up a gap, although a region always lags',
  async ({ begin, fetcher }) => {
    const world = await withGapAndBacklog(16, Infinity);
    await begin(world, ['us', 'ap']);
    await keepWritingInAp(world, 35, 1_000);
    const problems = await problemsIn(world, 'us');
    expect(problems).toMatch('gave up the events that only Kafka has: eu~1:0:1');
    if (fetcher === 'us') expect(problems).toMatch('it waits for eu~1:0:1, which ap stores');
  },
);

it('a removal waits at a paused stream for the events that another region stores', async () => {
  const releases = new Map([['us', otherLikes]]);
  const { world } = await started(['us', 'eu', 'ap'], releases);
  await writeInEu(world, 100);
  await writeInEu(world, 5);
  await destroyEu(world);
  await removal.begin(world, ['us', 'ap']);
  await world.clock.advance(60_000);
  expect(endIn(world, 'us')).toBeUndefined();
  expect(await problemsIn(world, 'us')).toMatch(/eu~1:0:101, which ap stores, but its stream is paused/);

  releases.delete('us');
  await world.restart('us');
  await untilEnded(world, 'us');
  expect(endIn(world, 'us')).toBe(105);
});

it('short attempts of a removal name their wait, and add up to its limit', async () => {
  const { world } = await started(['us', 'eu'], new Map([['us', otherLikes]]));
  await writeInEu(world, 100);
  await writeInEu(world, 5);
  await destroyEu(world);
  const attempt = () =>
    world.run(world.region('us').removalAdmin.remove('eu', { apply: true, waitMillis: 20_000 }));
  await expect(attempt()).rejects.toThrow('paused at eu~1:0:101');
  await world.clock.advance(30_000);
  await expect(attempt()).resolves.toMatchObject({ isApplied: true });
});

it('a join names a region that does not respond', async () => {
  const { world } = await started(['us', 'eu', 'ap']);
  await writeInEu(world, 1);
  await destroyEu(world);
  world.links.isolate('ap', ['eu']);
  await join.begin(world);
  await world.clock.advance(30_000);
  expect(await problemsIn(world, 'eu')).toMatch(/waits for a response from ap.*atoll region remove ap/);
});
