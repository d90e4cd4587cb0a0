import { describe, expect, it } from 'vitest';
import { likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn, removeIn, returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { injectRecord } from '@atoll/test/simulation/harness/cluster-faults.js';
import { PeerUnavailable } from '../ports/peers.js';
import type { RegionPorts } from '../ports/region-ports.js';
import type { Transport } from '../ports/transport.js';

const regions = ['us', 'eu'];
const limits = { reorderBufferBytesMax: 0 };

async function started(more: Partial<Parameters<typeof MemoryWorld.started>[0]> = {}): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, shards: 1, limits, ...more });
  for (const region of regions) await write(world, region, 1, 'first');
  return world;
}

/** Writes, and waits until the events are published. */
async function write(world: MemoryWorld, region: string, count: number, id = 'a'): Promise<void> {
  for (let done = 0; done < count; done += 1) await like(world, region, id);
  await world.clock.advance(2_000);
}

async function stop(world: MemoryWorld, region: string): Promise<void> {
  await world.run(world.region(region).stop());
  for (const peers of world.network.of(region)) peers.crash();
}

/** eu is lost, and us starts. */
async function switchToUs(world: MemoryWorld): Promise<void> {
  await stop(world, 'eu');
  await world.start('us');
  await world.clock.advance(15_000);
}

const untilJoined = (world: MemoryWorld, region: string): Promise<void> =>
  world.clock.until(() => world.region(region).lifecycle.rejection === undefined, `${region} has joined`);

async function replaceEu(world: MemoryWorld): Promise<void> {
  await world.restore('eu', world.emptyDatabase('eu').withActor('eu~3', ['eu~1', 'eu~2']));
  await untilJoined(world, 'eu');
}

const removeEu = (world: MemoryWorld): Promise<void> => removeIn(world, ['us'], 'eu');

/** As the retention of a Kafka cluster does. */
function expireRecordsOfEu(world: MemoryWorld, cluster: string): void {
  const partition = world.clusters.cluster(cluster).partition('eu', 0);
  partition.start += partition.records.splice(0).length;
}

/** The earliest record that us has not read arrives last, so us drops the others. */
function delayNextRecord(world: MemoryWorld): void {
  const { records } = world.clusters.cluster('us').partition('eu', 0);
  records.push(...records.splice(1, 1));
}

function failFetchesWhile(isFailing: () => boolean) {
  return (_region: string, ports: RegionPorts): RegionPorts => {
    const fetch = ports.peers.fetch.bind(ports.peers);
    ports.peers.fetch = (to, range) =>
      isFailing() ? Promise.reject(new PeerUnavailable('no response')) : fetch(to, range);
    return ports;
  };
}

describe.for([
  ['a removal', removeEu],
  ['a replacement', replaceEu],
] as const)('%s', ([, endStreams]) => {
  it('keeps the events that a full reorder buffer has dropped', async () => {
    const world = await started({ limits: { ...limits, recordEventsMax: 1 } });
    await stop(world, 'us');
    await write(world, 'eu', 50);
    delayNextRecord(world);
    await switchToUs(world);
    expireRecordsOfEu(world, 'eu');
    expect(world.count('reorder_dropped_total')).toBeGreaterThan(0);
    await endStreams(world);
    expect(await likesIn(world, 'us')).toBe(50);
  });

  it('keeps dropped events that many duplicates follow', async () => {
    const world = await started({ limits: { ...limits, recordEventsMax: 1 } });
    await stop(world, 'us');
    await write(world, 'eu', 5);
    delayNextRecord(world);
    await switchToUs(world);
    expireRecordsOfEu(world, 'eu');
    const cluster = world.clusters.cluster('us');
    for (let count = 0; count < 200; count += 1)
      injectRecord(cluster, 'eu', 0, cluster.partition('eu', 0).records[0]!);
    await endStreams(world);
    expect(await likesIn(world, 'us')).toBe(5);
  });

  it('keeps a record that has overtaken many stored ones', async () => {
    const world = await started({ limits: { recordEventsMax: 1 } });
    await write(world, 'eu', 30);
    await stop(world, 'us');
    await write(world, 'eu', 1);
    const { records } = world.clusters.cluster('us').partition('eu', 0);
    records.unshift(records.pop()!);
    await switchToUs(world);
    expireRecordsOfEu(world, 'eu');
    await endStreams(world);
    expect(await likesIn(world, 'us')).toBe(31);
  });

  it('ends at a gap that nothing can close', async () => {
    const world = await started({ limits: { ...limits, recordEventsMax: 1 } });
    await stop(world, 'us');
    await write(world, 'eu', 50);
    world.clusters.cluster('us').partition('eu', 0).records.splice(-20, 1);
    await switchToUs(world);
    expireRecordsOfEu(world, 'eu');
    await endStreams(world);
    expect(await likesIn(world, 'us')).toBe(30);
  });
});

it('a removal does not rely on what an abandoned one has read', async () => {
  let isConnected = true;
  const world = await started({
    limits: { ...limits, recordEventsMax: 1 },
    observe(_, ports) {
      ports.transport.isConnected = () => isConnected;
      return ports;
    },
  });
  await stop(world, 'us');
  await write(world, 'eu', 2);
  // The first removal reads the topic to its end, and then waits for this gap.
  world.clusters.cluster('us').partition('eu', 0).records.splice(1, 1);
  await stop(world, 'eu');
  await world.start('us');
  await world.clock.advance(4_000);
  const abandoned = world.region('us').removalAdmin.remove('eu', { apply: true, waitMillis: 2_000 });
  await expect(world.run(abandoned)).rejects.toMatchObject({ code: 'unavailable' });
  await world.start('eu');
  await world.converged();

  const resume = world.pauseDeliveries('us');
  world.links.cut('us', 'eu');
  await write(world, 'eu', 5);
  await stop(world, 'eu');
  await world.clock.advance(15_000);
  isConnected = false;
  world.clock.after(1_000, () => (isConnected = true));
  world.clock.after(3_000, resume);
  await removeEu(world);
  expect(await likesIn(world, 'us')).toBe(7);
});

it('a removal waits for a gap that another region can close, and keeps the events behind it', async () => {
  let isFetchFailing = false;
  const world = await started({
    regions: [...regions, 'ap'],
    observe: failFetchesWhile(() => isFetchFailing),
  });
  await stop(world, 'us');
  await write(world, 'eu', 5);
  expireRecordsOfEu(world, 'us');
  world.links.isolate('eu', ['ap']);
  await write(world, 'eu', 50);
  isFetchFailing = true;
  await switchToUs(world);
  world.clock.after(5_000, () => (isFetchFailing = false));
  // The heartbeats of ap are missing at first.
  world.links.isolate('ap', ['us']);
  await world.clock.advance(2_000);
  world.clock.after(4_500, () => world.links.healAll());
  await removeIn(world, ['us', 'ap'], 'eu');
  expect([await likesIn(world, 'us'), await likesIn(world, 'ap')]).toEqual([55, 55]);
});

it('a removal keeps the events of a paused stream if the quarantine ends in time', async () => {
  const other = new Map(
    [...likes].map(([name, type]) => [name, { ...type, onDelete: 'delete-wins' as const }]),
  );
  const releases = new Map([['us', other]]);
  const world = await MemoryWorld.started({ regions, shards: 1, releases, limits: { unappliedBytesMax: 1 } });
  await write(world, 'eu', 100);
  await write(world, 'eu', 50);
  await stop(world, 'eu');
  await world.clock.advance(5_000);
  await expect(removeEu(world)).rejects.toMatchObject({ code: 'unavailable' });

  releases.delete('us');
  await world.restart('us');
  await world.clock.advance(15_000);
  await removeEu(world);
  expect(await likesIn(world, 'us')).toBe(150);
});

it('restored regions keep the events that a paused stream has dropped', async () => {
  // With the short queue, each delivery waits for its commit, as in a long backlog.
  const world = await started({
    limits: { recordEventsMax: 1, applyQueueBytesMax: 10_000, unappliedBytesMax: 1 },
  });
  const snapshots = regions.map((region) => snapshotOf(world, region));
  await write(world, 'eu', 800);
  await world.converged();
  await write(world, 'us', 400);
  for (const region of regions) await stop(world, region);
  const resumes = regions.map((region) => world.pauseDeliveries(region));
  await Promise.all(snapshots.map((snapshot) => returnTo(world, snapshot)));
  await world.clock.advance(5_000);
  for (const resume of resumes) resume();
  for (const region of regions) await untilJoined(world, region);
  await world.converged();
  expect(world.count('records_rejected_total')).toBeGreaterThan(0);
  expect([await likesIn(world, 'us'), await likesIn(world, 'eu')]).toEqual([1_200, 1_200]);
});

it('an empty database keeps the dropped events behind a gap that its join fetches', async () => {
  let isFetchFailing = false;
  const world = await started({
    observe: failFetchesWhile(() => isFetchFailing),
  });
  expireRecordsOfEu(world, 'eu');
  world.links.isolate('eu', ['us']);
  await write(world, 'eu', 50);
  await stop(world, 'eu');
  world.links.healAll();
  isFetchFailing = true;
  world.clock.after(5_000, () => (isFetchFailing = false));
  await replaceEu(world);
  expect(await likesIn(world, 'eu')).toBe(50);
});

describe('a removal while Kafka is slow', () => {
  const faults = { isConnected: true, unreadTopic: '' };

  /** us has dropped 50 events of eu, which only its Kafka has. */
  async function withDropped(
    more: readonly string[] = [],
    observe?: (transport: Transport) => void,
  ): Promise<MemoryWorld> {
    Object.assign(faults, { isConnected: true, unreadTopic: '' });
    const world = await started({
      regions: [...regions, ...more],
      limits: { ...limits, recordEventsMax: 1 },
      observe(_, ports) {
        const { transport } = ports;
        const isBehind = transport.isBehind.bind(transport);
        observe?.(transport);
        transport.isConnected = () => faults.isConnected;
        transport.isBehind = (origin, shard) => origin === faults.unreadTopic || isBehind(origin, shard);
        return ports;
      },
    });
    for (const region of ['us', ...more]) await stop(world, region);
    await write(world, 'eu', 50);
    delayNextRecord(world);
    await switchToUs(world);
    return world;
  }

  const remove = (world: MemoryWorld, waitMillis = 90_000) =>
    world.run(world.region('us').removalAdmin.remove('eu', { apply: true, waitMillis }));

  const givenUpIn = async (world: MemoryWorld): Promise<readonly string[]> =>
    (await world.run(world.region('us').status.read())).problems
      .map(({ problem }) => problem)
      .filter((problem) => problem.includes('gave up'));

  it('outlasts two failed attempts to open a reader', async () => {
    const world = await withDropped();
    faults.isConnected = false;
    world.clock.after(21_000, () => (faults.isConnected = true));
    await remove(world);
    expect(await likesIn(world, 'us')).toBe(50);
  });

  it('reads dropped events again although the partition of a third region is silent', async () => {
    const world = await withDropped(['ap']);
    faults.unreadTopic = 'ap';
    await remove(world);
    expect(await likesIn(world, 'us')).toBe(50);
  });

  it.for([0, 2])('waits while the reader skips stored records, and fails every %d s', async (period) => {
    const world: MemoryWorld = await withDropped([], (transport) => {
      const subscribe = transport.subscribe.bind(transport);
      transport.subscribe = (subscriber) => {
        const subscription = subscribe(subscriber);
        const add = subscription.add.bind(subscription);
        // A long partition: 50 s pass before the reader reaches the first dropped record.
        subscription.add = (origin, shard, overlapRecords) => {
          if (overlapRecords < Infinity) return add(origin, shard, overlapRecords);
          const [stored] = world.clusters.cluster('us').partition(origin, shard).records;
          const skip = (second: number): void => {
            faults.unreadTopic = second < 50 ? origin : '';
            faults.isConnected = second % period !== 1;
            if (second === 50) return add(origin, shard, overlapRecords);
            subscriber.isMissing({ ...stored!, origin, shard, offset: String(second) });
            world.clock.after(1_000, () => skip(second + 1));
          };
          skip(0);
        };
        return subscription;
      };
    });
    await remove(world);
    expect(await likesIn(world, 'us')).toBe(50);
  });

  it('does not count the time before it has found a gap', async () => {
    const world = await started({ limits: { recordEventsMax: 1 } });
    await stop(world, 'us');
    await write(world, 'eu', 50);
    const cluster = world.clusters.cluster('us');
    const [late] = cluster.partition('eu', 0).records.splice(-20, 1);
    await switchToUs(world);
    await expect(remove(world, 0)).rejects.toThrow('not removed');
    await world.clock.advance(8_000);
    world.clock.after(5_000, () => injectRecord(cluster, 'eu', 0, late!));
    await remove(world);
    expect(await likesIn(world, 'us')).toBe(50);
  });

  it('reports dropped events that Kafka has deleted since', async () => {
    const world = await withDropped();
    expireRecordsOfEu(world, 'us');
    await remove(world);
    expect(await givenUpIn(world)).toEqual([expect.stringContaining('eu~1:0:3 is missing')]);
  });
});
