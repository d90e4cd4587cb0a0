import { describe, expect, it } from 'vitest';
import { unpackEvents } from '@atoll/core/events/event-pack.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';

const wait = { maxWaitMillis: 5_000 };
const limits = { publishRequestEventsMax: 2, publishWindowEventsMax: 4 };
const written = 40;

async function write(world: MemoryWorld): Promise<void> {
  const commands = Array.from({ length: written }, (_, i) => world.incrementCommand('likes', `post-${i}`, 1));
  await world.run(Promise.all(commands.map((command) => world.region('eu').commands.handle(command, wait))));
}

/** Number of events of eu on the cluster of us. */
function sentToUs(world: MemoryWorld): number {
  const records = world.clusters
    .cluster('us')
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
    const early = sentToUs(world);
    expect(early).toBeGreaterThan(limits.publishWindowEventsMax);
    expect(early).toBeLessThan(written / 2);
    await world.clock.advance(200);
    expect(sentToUs(world)).toBeGreaterThan(early);
    release();
    await world.converged();
    expect(sentToUs(world)).toBe(written);
  });

  it('does not slow down for a region that sends no heartbeats', async () => {
    const world = await MemoryWorld.started({ regions: ['eu', 'us'], limits, notStarted: ['us'] });
    await world.clock.advance(1_000);
    await write(world);
    await world.clock.advance(150);
    expect(sentToUs(world)).toBe(written);
  });
});

it('tries a cluster that fails with one connection, and sends everything when it is back', async () => {
  const connections = new Set<number>();
  const world = await MemoryWorld.started({
    regions: ['eu', 'us'],
    limits: { publishRequestEventsMax: 2 },
    observe(_region, ports) {
      const publish = ports.transport.publish.bind(ports.transport);
      ports.transport.publish = (cluster, connection, records) => {
        if (cluster === 'us') connections.add(connection);
        return publish(cluster, connection, records);
      };
      return ports;
    },
  });
  await world.clock.advance(1_000);
  world.links.isolate('eu', ['us']);
  await write(world);
  await world.clock.advance(10_000);
  connections.clear();
  await world.clock.advance(10_000);
  expect([...connections]).toEqual([0]);
  world.links.healAll();
  await world.clock.until(() => sentToUs(world) >= written, 'the cluster has all events');
});
