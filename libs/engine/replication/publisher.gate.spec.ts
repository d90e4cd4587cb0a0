import { describe, expect, it } from 'vitest';
import { unpackEvents } from '@atoll/core/events/event-pack.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { publishIntervalMillisMax, timingDefault } from '../ports/limits.js';

const wait = { maxWaitMillis: 5_000 };
const limits = { publishRequestEventsMax: 2, publishWindowEventsMax: 4 };
const written = 40;

async function write(world: MemoryWorld): Promise<void> {
  const commands = Array.from({ length: written }, (_, i) => world.incrementCommand('likes', `post-${i}`, 1));
  await world.run(Promise.all(commands.map((command) => world.region('eu').commands.handle(command, wait))));
}

/** Number of events of eu on the cluster of a region. */
function sentTo(region: string, world: MemoryWorld): number {
  const records = world.clusters
    .cluster(region)
    .partitionsOf('eu')
    .flatMap((partition) => partition.records);
  return records.reduce((sum, { value }) => sum + (unpackEvents(value)?.length ?? 0), 0);
}

describe('publishing to a region that is behind', () => {
  it('slows down while the region makes no progress, and continues when it does', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'], limits });
    await world.clock.advance(1_000);
    const release = world.pauseDeliveries('us');
    await write(world);
    await world.clock.advance(150);
    const early = sentTo('us', world);
    expect(early).toBeGreaterThan(limits.publishWindowEventsMax);
    expect(early).toBeLessThan(written / 2);
    await world.clock.advance(200);
    expect(sentTo('us', world)).toBeGreaterThan(early);
    release();
    await world.converged();
    expect(sentTo('us', world)).toBe(written);
  });

  it('does not slow down for a region that sends no heartbeats', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'], limits, notStarted: ['us'] });
    await world.clock.advance(1_000);
    await write(world);
    await world.clock.advance(150);
    expect(sentTo('us', world)).toBe(written);
  });
});

it('tries a cluster that fails with one slot, and sends everything when it is back', async () => {
  const slots = new Set<number>();
  const world = await MemoryWorld.started({
    regions: ['eu', 'us'],
    limits: { publishRequestEventsMax: 2 },
    observe(_region, ports) {
      const publish = ports.transport.publish.bind(ports.transport);
      ports.transport.publish = (cluster, slot, records) => {
        if (cluster === 'us') slots.add(slot);
        return publish(cluster, slot, records);
      };
      return ports;
    },
  });
  await world.clock.advance(1_000);
  world.links.isolate('eu', ['us']);
  await write(world);
  await world.clock.advance(10_000);
  slots.clear();
  await world.clock.advance(10_000);
  expect([...slots]).toEqual([0]);
  world.links.healAll();
  await world.clock.until(() => sentTo('us', world) >= written, 'the cluster has all events');
});

/** A world in which only eu writes. `requests` counts its requests to each cluster. */
async function steadyWorld(options: Partial<MemoryWorldOptions> = {}) {
  const requests: Record<string, number> = {};
  let count = 0;
  const world = await MemoryWorld.started({
    regions: ['eu', 'us'],
    observe(_region, ports) {
      const publish = ports.transport.publish.bind(ports.transport);
      ports.transport.publish = (cluster, ...rest) => {
        requests[cluster] = (requests[cluster] ?? 0) + 1;
        return publish(cluster, ...rest);
      };
      return ports;
    },
    ...options,
  });
  await world.clock.advance(1_000);
  /** Writes every 5 ms in eu. @returns the most events that the cluster of eu was missing */
  async function writeFor(millis: number): Promise<number> {
    let missingMax = 0;
    for (let passed = 0; passed < millis; passed += 5) {
      const command = world.incrementCommand('likes', `post-${(count += 1)}`, 1);
      await Promise.all([world.region('eu').commands.handle(command, wait), world.clock.advance(5)]);
      missingMax = Math.max(missingMax, count - sentTo('eu', world));
    }
    return missingMax;
  }
  return { world, requests, writeFor, written: () => count };
}

/** The writes of one round, and those that are on their way. */
const roundEventsMax = 6;

describe('the cluster of the own region', () => {
  it('gets a round every 250 ms, and the others every 20 ms', async () => {
    const { world, requests, writeFor, written } = await steadyWorld();
    expect(await writeFor(2_000)).toBeLessThanOrEqual(250 / 5 + roundEventsMax);
    expect(requests['eu']).toBeLessThanOrEqual(2_000 / 250 + 1);
    expect(requests['us']).toBeGreaterThanOrEqual(2_000 / 20);
    await world.clock.advance(250 + 20);
    expect(sentTo('eu', world)).toBe(written());
  });

  it('gets every round while another cluster fails, and fewer afterwards', async () => {
    const { world, writeFor } = await steadyWorld({ regions: ['eu', 'us', 'ap'] });
    world.links.isolate('eu', ['us']);
    while (world.count('publish_failures_total') === 0) await writeFor(5);
    expect(await writeFor(3_000)).toBeLessThanOrEqual(roundEventsMax);
    world.links.healAll();
    await writeFor(6_000);
    expect(await writeFor(500)).toBeGreaterThan(5 * roundEventsMax);
  });

  it('gets every round if there is no other region', async () => {
    const { writeFor } = await steadyWorld({ regions: ['eu'] });
    expect(await writeFor(1_000)).toBeLessThanOrEqual(roundEventsMax);
  });

  it('gets all events before a stop, also if they need many requests', async () => {
    const few = { publishRequestEventsMax: 2, publishSlots: 2 };
    const { world, writeFor, written } = await steadyWorld({ limits: few });
    expect(await writeFor(200)).toBeGreaterThan(5 * roundEventsMax);
    await world.run(world.region('eu').stop());
    expect(sentTo('eu', world)).toBe(written());
  });
});

it.each([5, publishIntervalMillisMax])(
  'publishes at an interval of %i ms, and a region with another interval fetches nothing',
  async (publishIntervalMillis) => {
    const timing = new Map([['eu', { publishIntervalMillis }]]);
    const { world, requests, writeFor } = await steadyWorld({ timing, linkMillis: 40 });
    await writeFor(2_000);
    await world.clock.advance(timingDefault.gapFetchDelayMillisMax);
    const rounds = 2_000 / publishIntervalMillis;
    expect(requests['us']).toBeGreaterThanOrEqual(0.9 * rounds);
    expect(requests['us']).toBeLessThanOrEqual(rounds + 6);
    expect(world.count('events_fetched_total')).toBe(0);
  },
);
