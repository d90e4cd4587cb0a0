import { describe, expect, it } from 'vitest';
import { recreateTopic } from '@atoll/test/simulation/harness/cluster-faults.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn, removeIn, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';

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

const beginRemoval = (world: MemoryWorld, from: string, region: string): Promise<unknown> =>
  world.run(world.region(from).removalAdmin.remove(region, { apply: true, waitMillis: 15_000 }));

async function join(world: MemoryWorld, region: string): Promise<void> {
  await world.run(world.guarded(region).join(true));
  await world.clock.until(() => !world.region(region).lifecycle.rejection, `${region} has joined`);
}

/** Each region asks the others twice in this time. */
async function expectToKeepServing(world: MemoryWorld, regions: readonly string[]): Promise<void> {
  await world.clock.advance(12_000);
  for (const region of regions) expect(world.region(region).lifecycle.rejection, region).toBeUndefined();
}

it('a removed region does not serve while the Postgres of another region is gone', async () => {
  const world = await started();
  await stop(world, 'ap');
  await removeIn(world, ['us', 'eu'], 'ap');
  world.stoppedDatabases.add('eu');
  for (const place of [1, 2]) await world.start('ap', place);
  for (const name of ['ap', 'ap#2']) expect(world.region(name).lifecycle.rejection).toMatchObject(removed);
});

it('a removed region stops when it reaches one region that has replaced its database before', async () => {
  const world = await started();
  await world.restore('us', world.emptyDatabase('us'));
  await join(world, 'us');
  world.links.isolate('ap', ['us', 'eu']);
  await world.clock.advance(4_000);
  await removeIn(world, ['us', 'eu'], 'ap');
  world.links.reconnect('ap', ['us']);
  await world.clock.advance(8_000);
  expect(world.region('ap').lifecycle.rejection).toMatchObject(removed);
});

it('an unfinished removal stops a region until it joins, and a backup with that removal does not stop it again', async () => {
  const world = await started();
  await stop(world, 'ap');
  await beginRemoval(world, 'us', 'ap');
  const backup = snapshotOf(world, 'us');
  await world.start('ap');
  expect(world.region('ap').lifecycle.rejection).toMatchObject(removed);
  await join(world, 'ap');
  await like(world, 'ap');
  await world.restore('us', backup.restartServer());
  await expectToKeepServing(world, ['eu', 'ap']);
  await join(world, 'us');
  await expectToKeepServing(world, ['us', 'eu', 'ap']);
  expect(await likesIn(world, 'us')).toBe(4);
});

it('a database whose events were given up stops if it is found later, also while a region is silent', async () => {
  const regions = ['us', 'eu', 'ap'];
  const world = await started();
  const { session } = await like(world, 'ap');
  await like(world, 'eu', 'b', { consistency: 'causal', session });
  await world.converged();
  for (const region of regions) await stop(world, region);
  const found = snapshotOf(world, 'ap');
  for (const region of regions) recreateTopic(world.clusters.cluster(region), 'ap');
  await Promise.all(
    regions.map((region) =>
      world.restore(region, world.emptyDatabase(region).withActor(`${region}~joining`, [`${region}~empty`])),
    ),
  );
  await world.clock.advance(30_000);
  expect(await likesIn(world, 'us', 'b')).toBe(1);
  world.links.isolate('ap', ['eu']);
  await world.restore('ap', found);
  expect(world.region('ap').lifecycle.rejection?.message).toMatch("region 'us' has given up its events");
});

describe('both sides of a network partition have removed each other', () => {
  const majority = ['us', 'eu'];

  async function healed(): Promise<MemoryWorld> {
    const world = await started();
    world.links.isolate('ap', majority);
    await world.clock.advance(4_000);
    for (const region of majority) await beginRemoval(world, 'ap', region);
    await removeIn(world, majority, 'ap');
    world.links.healAll();
    await expectToKeepServing(world, majority);
    expect(world.region('ap').lifecycle.rejection).toMatchObject(removed);
    return world;
  }

  it('the majority keeps serving, also after a restart', async () => {
    const world = await healed();
    await world.restart('us');
    await expectToKeepServing(world, majority);
  });

  it('the majority keeps serving when it accepts the database that has removed it', async () => {
    const world = await healed();
    await world.run(world.guarded('ap').join(true));
    await expectToKeepServing(world, majority);
    expect(world.databases.get('us')!.shard(0).actors.removed.size).toBe(0);
  });

  it('the majority keeps serving when an old backup brings its removal back', async () => {
    const world = await healed();
    const backup = snapshotOf(world, 'ap');
    await world.restore('ap', world.emptyDatabase('ap'));
    await join(world, 'ap');
    await world.restore('ap', backup.restartServer());
    await expectToKeepServing(world, majority);
  });
});
