import { describe, expect, it } from 'vitest';
import { encodeEvent } from '@atoll/core/events/event-codec.js';
import { testAuth, testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { injectRecord } from '@atoll/test/simulation/harness/cluster-faults.js';
import { OriginProofs } from '../replication/origin-proofs.js';

const regions = ['us', 'eu'];

const reaches = (world: MemoryWorld, state: string, ...names: string[]): Promise<void> =>
  world.clock.until(() => names.every((one) => world.region(one).lifecycle.standing.state === state), state);

/** Regions that have started with empty databases, and so have accepted each other: us~2 and eu~2. */
async function started(first = regions): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, shards: 1, hasGuards: true, notStarted: regions });
  for (const region of regions) world.databases.set(region, world.emptyDatabase(region));
  for (const region of first) await world.start(region);
  await reaches(world, 'serving', ...first);
  return world;
}

async function stop(world: MemoryWorld, region: string): Promise<void> {
  await world.run(world.guarded(region).stop());
  for (const peers of world.network.of(region)) peers.crash();
}

/** Another deployment with the same keys adds 100 to the entity, and publishes that to these clusters. */
function writeInOtherDeployment(
  world: MemoryWorld,
  { region = 'us', clusters = regions, deployment = 'default', database = 'staging' } = {},
): void {
  const actor = `${region}~${database}`;
  const value = testHashing.utf8(
    encodeEvent({
      shard: 0,
      dot: { actor, seq: 1 },
      prev: '',
      entity: { type: 'likes', id: 'a' },
      kind: 'update',
      schemaVersion: 1,
      changes: [{ fieldKey: 'count:counter', change: { by: 100 } }],
      context: new Map(),
      time: { wallMillis: world.clock.wallMillis(), counter: 0, actor },
      mutation: { id: world.newMutationId(region), digest: 'digest' },
    }),
  );
  const proofs = new OriginProofs({ deployment, region, auth: testAuth(region), hashing: testHashing });
  const [proof] = proofs.create([testHashing.sha256Hex(value)]);
  for (const cluster of clusters)
    injectRecord(world.clusters.cluster(cluster), region, 0, { key: '', value, proof });
}

const actorsIn = (world: MemoryWorld, region: string): readonly string[] =>
  [...snapshotOf(world, region).shard(0).cursors.keys()].sort();
const problemsIn = (world: MemoryWorld, region: string): readonly string[] =>
  world.telemetry
    .get(region)!
    .problems()
    .map(({ problem }) => problem);

async function join(world: MemoryWorld, ...names: string[]): Promise<void> {
  await world.clock.advance(5_000);
  for (const region of names) await world.run(world.guarded(region).join(true));
  await world.clock.advance(1_000);
  await reaches(world, 'serving', ...regions);
  await world.converged();
}

describe('events of another deployment with the same keys', () => {
  it('are rejected if it has another name, also under an accepted actor', async () => {
    const world = await started();
    writeInOtherDeployment(world, { database: '2', deployment: 'staging' });
    await world.clock.advance(1_000);
    expect(actorsIn(world, 'eu')).toEqual([]);
  });

  it('are rejected if it has the same name, and reported until ten minutes after the last one', async () => {
    const world = await started();
    writeInOtherDeployment(world);
    await like(world, 'us');
    await world.clock.advance(5_000);
    expect(actorsIn(world, 'eu')).toEqual(['us~2']);
    expect(problemsIn(world, 'eu')).toEqual([expect.stringContaining('events of us~staging')]);
    await stop(world, 'us');
    await world.clock.advance(600_000);
    expect(problemsIn(world, 'eu')).toEqual([]);
  });

  it('are rejected for a region that has never started', async () => {
    const world = await started(['eu']);
    writeInOtherDeployment(world);
    await world.clock.advance(15_000);
    expect(actorsIn(world, 'eu')).toEqual([]);
  });

  it.each(['empty', 'restored'])(
    'do not reach a database that is %s, and those that only Kafka has of its earlier one do',
    async (kind) => {
      const world = await started();
      const database = kind === 'empty' ? world.emptyDatabase('us') : snapshotOf(world, 'us').restartServer();
      world.links.cut('us', 'eu');
      await like(world, 'us');
      await world.clock.advance(3_000);
      for (const region of regions) writeInOtherDeployment(world, { region });
      await world.restore('us', database);
      world.links.healAll();
      await join(world, 'us');
      for (const region of regions) expect(actorsIn(world, region)).toEqual(['us~2']);
    },
  );
});

describe('Kafka has events of an actor that no database knows', () => {
  it('because all databases were restored to a time before it joined: they are stored again', async () => {
    const world = await started();
    await like(world, 'us');
    await world.converged();
    const snapshots = regions.map((region) => snapshotOf(world, region).restartServer());
    await world.restore('us', world.emptyDatabase('us'));
    await join(world, 'us');
    await like(world, 'us');
    await world.converged();

    for (const region of regions) await stop(world, region);
    for (const snapshot of snapshots) world.databases.set(snapshot.identity.region, snapshot);
    for (const region of regions) await world.start(region);
    await join(world, ...regions);
    for (const region of regions) expect(await likesIn(world, region)).toBe(2);
  });

  it('because the regions first started without each other: they are fetched, and not reported', async () => {
    const world = await started([]);
    world.links.isolate('us', ['eu']);
    for (const region of regions) await world.start(region);
    await reaches(world, 'serving', ...regions);
    await like(world, 'us');
    world.links.healAll();
    await world.clock.advance(15_000);
    expect([await likesIn(world, 'eu'), problemsIn(world, 'eu')]).toEqual([1, []]);
  });
});

describe('atoll region join is rejected while a database of the region writes', () => {
  async function expectRejection(write: (world: MemoryWorld) => void, message: RegExp): Promise<void> {
    const world = await started();
    await world.restore('us', world.emptyDatabase('us'));
    await reaches(world, 'stopped', 'us');
    for (let second = 1; second <= 10; second += 1) world.clock.after(second * 1_000, () => write(world));
    await expect(world.run(world.guarded('us').join(true))).rejects.toThrow(message);
    await world.clock.advance(10_000);
    await join(world, 'us');
  }

  it.each(regions)('events to the cluster of %s', (cluster) =>
    expectRejection(
      (world) => writeInOtherDeployment(world, { clusters: [cluster] }),
      new RegExp(`cluster of ${cluster} is receiving new records from us~staging`),
    ),
  );

  it('only heartbeats', () =>
    expectRejection((world) => {
      const heartbeat = { deployment: 'default', actor: 'us~staging', renewals: 1 };
      const value = testHashing.utf8(JSON.stringify(heartbeat));
      world.clusters
        .cluster('us')
        .writeControlRecord('p', { key: 'p', value, proof: testAuth('us').sign(value) });
    }, /new records from us~staging/));
});

describe('a new database beside the heartbeats of a deployment with other keys', () => {
  async function waiting() {
    const world = await MemoryWorld.started({ regions: ['us'], notStarted: ['us'], hasGuards: true });
    world.databases.set('us', world.emptyDatabase('us'));
    const cluster = world.clusters.cluster('us');
    const sender = { isPaused: false };
    const record = { key: 'p', value: testHashing.utf8('{}'), proof: testHashing.utf8('of another key') };
    for (let second = 0; second < 120; second += 1)
      world.clock.after(second * 1_000, () => sender.isPaused || cluster.writeControlRecord('p', record));
    for (const place of [1, 2]) await world.start('us', place);
    await world.clock.advance(10_000);
    return { world, cluster, sender };
  }

  it('keeps waiting if they pause because Kafka is down', async () => {
    const { world, cluster, sender } = await waiting();
    sender.isPaused = true;
    cluster.crash();
    await world.clock.advance(40_000);
    cluster.restart();
    await world.clock.advance(5_000);
    expect(world.region('us').lifecycle.rejection?.message).toContain('another deployment');
  });

  it('serves in all its processes after a join in one of them', async () => {
    const { world } = await waiting();
    await world.run(world.guarded('us').join(true));
    await world.clock.advance(10_000);
    expect(['us', 'us#2'].map((one) => world.region(one).lifecycle.rejection)).toEqual([
      undefined,
      undefined,
    ]);
  });
});
