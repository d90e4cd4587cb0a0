import { describe, expect, it } from 'vitest';
import { counter } from '@atoll/core/crdt/policies.js';
import { likes, MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import { like, likesIn, removeIn, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';

const regions = ['us', 'eu', 'ap'];
const types = new Map([
  ...likes,
  ['seats', strongType('seats', { fields: { count: { policy: counter() } } })],
]);

async function started(): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, types, shards: 1, hasGuards: true });
  await like(world, 'eu');
  await book(world, 'eu');
  await world.converged();
  return world;
}

/** A strong write, which waits for a leader. */
async function book(world: MemoryWorld, region: string): Promise<void> {
  const command = world.incrementCommand('seats', 'a', 1);
  await world.run(world.region(region).commands.handle(command, { maxWaitMillis: 20_000 }));
}

async function stop(world: MemoryWorld, region: string): Promise<void> {
  await world.run(world.guarded(region).stop());
  for (const peers of world.network.of(region)) peers.crash();
}

/** Without Kafka, the region that joins and each other region wait 30 s for it, one after the other. */
const joinMillisMax = 90_000;

const stateOf = (world: MemoryWorld, region: string): string => world.region(region).lifecycle.standing.state;
const reaches = (world: MemoryWorld, region: string, state: string): Promise<void> =>
  world.clock.until(() => stateOf(world, region) === state, `${region} is ${state}`, joinMillisMax);

describe('a region that is restored while its Kafka is down and one region is partitioned', () => {
  async function restored(): Promise<MemoryWorld> {
    const world = await started();
    await stop(world, 'ap');
    const snapshot = snapshotOf(world, 'eu');
    await like(world, 'eu');
    await book(world, 'eu');
    await world.clock.advance(1_000);
    world.links.isolate('us', ['eu', 'ap']);
    for (const region of ['eu', 'ap']) world.clusters.cluster(region).crash();
    await world.restore('eu', snapshot.restartServer());
    await world.start('ap');
    await world.clock.advance(30_000);
    return world;
  }

  it('waits while only a region responds that was down since before the snapshot, and stops when the link returns', async () => {
    const world = await restored();
    expect(world.region('eu').lifecycle.standing).toMatchObject({ state: 'checking', waitsFor: ['us'] });
    await expect(like(world, 'eu')).rejects.toThrow('atoll region join eu --apply');
    await expect(world.run(world.guarded('eu').join(true))).rejects.toThrow('atoll region remove us');

    world.links.healAll();
    await reaches(world, 'eu', 'stopped');
    await expect(world.run(world.guarded('eu').join(true, { notRestored: true }))).rejects.toMatchObject({
      code: 'precondition_failed',
    });
    await world.run(world.guarded('eu').join(true));
    await reaches(world, 'eu', 'serving');
    await world.converged();
    for (const region of regions) expect(await likesIn(world, region)).toBe(2);
  });

  it('joins with the command that it names, when the silent region is removed', async () => {
    const world = await restored();
    await stop(world, 'us');
    await world.run(world.region('ap').removalAdmin.remove('us', { apply: true, waitMillis: 35_000 }));
    expect(await world.run(world.guarded('eu').join(true))).toMatchObject({ isApplied: true });
    await reaches(world, 'eu', 'serving');
    await like(world, 'eu');
  });
});

it('does not take the responses of regions as evidence that have lost commits themselves', async () => {
  const world = await started();
  const snapshots = regions.map((region) => [region, snapshotOf(world, region)] as const);
  for (const region of regions) await like(world, region);
  await world.converged();
  for (const region of regions) await stop(world, region);
  world.clusters.cluster('ap').crash();
  for (const [region, snapshot] of snapshots) world.databases.set(region, snapshot.restartServer());
  for (const region of regions) await world.start(region);
  await world.clock.advance(30_000);
  expect(regions.map((region) => stateOf(world, region))).toEqual(['stopped', 'stopped', 'checking']);

  world.clusters.cluster('ap').restart();
  await reaches(world, 'ap', 'stopped');
});

it('after an outage of Postgres, a process is ready only when its shards have an owner and the database is checked', async () => {
  const world = await started();
  // The check then waits for this region.
  await stop(world, 'ap');
  const isReady = async (): Promise<boolean> =>
    !(await world.run(world.region('eu').readiness.whyNotReady()));
  expect(await isReady()).toBe(true);
  world.stoppedDatabases.add('eu');
  await world.clock.advance(10_000);
  expect(await isReady()).toBe(false);

  const database = world.databases.get('eu')!.restartServer();
  world.stoppedDatabases.delete('eu');
  while (!(await isReady())) await world.clock.advance(50);
  expect(database.isServerChecked).toBe(true);
});

describe('an ordinary restart of Postgres while one region is down', () => {
  async function restart(world: MemoryWorld): Promise<void> {
    await stop(world, 'eu');
    world.databases.get('eu')!.restartServer();
    await world.start('eu');
  }

  it('continues on the evidence of Kafka, also with strong writes', async () => {
    const world = await started();
    await stop(world, 'ap');
    await restart(world);
    await reaches(world, 'eu', 'serving');
    await book(world, 'eu');
  });

  it('continues without Kafka if the process kept running, in the same epoch', async () => {
    const world = await started();
    await stop(world, 'ap');
    await book(world, 'eu');
    world.clusters.cluster('eu').crash();
    const database = world.databases.get('eu')!.restartServer();
    const { promised } = database.shard(0);
    await world.clock.until(() => database.isServerChecked, 'the database is checked');
    await book(world, 'eu');
    expect(database.shard(0).promised).toBe(promised);
  });

  it('continues without Kafka if that region is removed', async () => {
    const world = await started();
    await stop(world, 'ap');
    await world.clock.advance(4_000);
    await removeIn(world, ['us', 'eu'], 'ap');
    world.clusters.cluster('eu').crash();
    await restart(world);
    await reaches(world, 'eu', 'serving');
  });

  it('waits without Kafka, until an operator states that the database was not restored', async () => {
    const world = await started();
    await stop(world, 'ap');
    world.clusters.cluster('eu').crash();
    await restart(world);
    const join = (apply: boolean) => world.run(world.guarded('eu').join(apply, { notRestored: true }));
    expect(await join(false)).toMatchObject({ state: 'stopped', isApplied: false });
    await world.clock.advance(30_000);
    expect(stateOf(world, 'eu')).toBe('checking');
    expect(await join(true)).toMatchObject({ isApplied: true });
    await reaches(world, 'eu', 'serving');
    expect(world.databases.get('eu')!.identity.actor).toBe('eu~1');
    await book(world, 'eu');
  });
});

it('a process that kept running does not take the count of a restored database for its own memory', async () => {
  const world = await started();
  await stop(world, 'ap');
  world.clusters.cluster('eu').crash();
  // Other processes have renewed leases since this process last reached the database.
  world.databases.get('eu')!.restartServer().renewals += 1_000;
  await world.clock.advance(30_000);
  expect(stateOf(world, 'eu')).toBe('checking');
});

it('a process that kept running reads nothing from a database that is not checked', async () => {
  const world = await started();
  const database = world.databases.get('eu')!.restartServer();
  await expect(likesIn(world, 'eu', 'not-in-memory')).rejects.toThrow(
    'checking that its database has lost no commits',
  );
  await world.clock.until(() => database.isServerChecked, 'the database is checked');
  expect(await likesIn(world, 'eu', 'not-in-memory')).toBeUndefined();
});
