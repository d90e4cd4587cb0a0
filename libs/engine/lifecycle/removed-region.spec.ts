import { expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like, removeIn, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';

const removed = { code: 'database_replaced', message: expect.stringContaining('it was removed') as unknown };

async function started(regions = ['us', 'eu', 'ap']): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, shards: 2, hasGuards: true });
  for (const region of regions) await like(world, region);
  await world.converged();
  return world;
}

async function stop(world: MemoryWorld, region: string): Promise<void> {
  await world.run(world.guarded(region).stop());
  for (const peers of world.network.of(region)) peers.crash();
  await world.clock.advance(4_000);
}

it('a removed region does not serve after another region has lost its database', async () => {
  const world = await started();
  await stop(world, 'ap');
  await removeIn(world, ['us', 'eu'], 'ap');
  await world.restore('eu', world.emptyDatabase('eu'));
  await world.start('ap');
  expect(world.region('ap').lifecycle.rejection).toMatchObject(removed);
});

it('a removed region does not serve while another region checks a backup from before the removal', async () => {
  const world = await started();
  const backup = snapshotOf(world, 'eu');
  await stop(world, 'ap');
  await removeIn(world, ['us', 'eu'], 'ap');
  world.links.isolate('eu', ['us']);
  world.clusters.cluster('eu').crash();
  await world.restore('eu', backup.restartServer());
  await world.start('ap');
  expect(world.region('eu').lifecycle.standing.state).toBe('checking');
  expect(world.region('ap').lifecycle.rejection).toMatchObject(removed);
});

it('a removed region does not serve while it waits for the answer of a further region', async () => {
  const world = await started(['us', 'eu', 'sa', 'ap']);
  await stop(world, 'ap');
  await removeIn(world, ['us', 'eu', 'sa'], 'ap');
  world.links.isolate('ap', ['sa']);
  await world.start('ap');
  expect(world.region('ap').lifecycle.rejection).toMatchObject(removed);
});

it('a removed region stops as soon as another component has the answers', async () => {
  const world = await started(['us', 'ap']);
  await stop(world, 'ap');
  await removeIn(world, ['us'], 'ap');
  world.links.isolate('ap', ['us']);
  await world.start('ap');
  await world.clock.advance(2_000);
  expect(world.region('ap').lifecycle.rejection).toBeUndefined();
  world.links.reconnect('ap', ['us']);
  await world.run(world.guarded('ap').join(false));
  expect(world.region('ap').lifecycle.rejection).toMatchObject(removed);
});
