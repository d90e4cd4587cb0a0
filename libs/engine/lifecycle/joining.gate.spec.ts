import { describe, expect, it } from 'vitest';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { likes, MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn, returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';
import type { OperatingError } from '@atoll/core/errors.js';
import { emptyCluster, recreateTopic } from '@atoll/test/simulation/harness/cluster-faults.js';
import type { WriteOutcome } from '../ports/commands.js';
import { LogUnavailable } from '../ports/event-log.js';
import { PeerUnavailable } from '../ports/peers.js';
import { decodeResponse, encodeRequest } from '../protocol/messages.js';

const regions = ['us', 'eu', 'ap'];
const types = new Map([...likes, ['seat', strongType('seat')]]);

const started = (more: Partial<MemoryWorldOptions> = {}): Promise<MemoryWorld> =>
  MemoryWorld.started({ regions, shards: 2, types, ...more });

const book = (world: MemoryWorld, region: string, state: string): Promise<WriteOutcome> =>
  world.run(
    world.region(region).commands.handle(
      {
        entity: { type: 'seat', id: '1' },
        kind: 'update',
        operations: [{ field: 'state', op: 'set', value: state }],
      },
      { maxWaitMillis: 20_000 },
    ),
  );

async function seatIn(world: MemoryWorld, region: string): Promise<unknown> {
  const read = world
    .region(region)
    .reader.read({ type: 'seat', id: '1' }, { maxWaitMillis: 20_000, level: { kind: 'strong' } });
  return (await world.run(read)).value?.['state'];
}

const joined = (world: MemoryWorld, region: string): Promise<void> =>
  world.clock.until(() => world.region(region).lifecycle.rejection === undefined, `${region} has joined`);

describe('a region that returns to a snapshot', () => {
  it('fetches its own lost events from the others, and continues under another actor', async () => {
    const world = await started();
    await like(world, 'eu');
    await world.converged();
    const snapshot = snapshotOf(world, 'eu');
    for (let count = 0; count < 9; count += 1) await like(world, 'eu');
    await world.converged();
    for (const next of [2, 3]) {
      await returnTo(world, snapshot, next);
      await expect(like(world, 'eu')).rejects.toMatchObject({ code: 'unavailable' });
      await joined(world, 'eu');
      expect(await likesIn(world, 'eu')).toBe(8 + next);
      expect((await like(world, 'eu')).dot.actor).toBe(`eu~${next}`);
      await world.converged();
      expect(await likesIn(world, 'us')).toBe(9 + next);
    }
    expect(world.count('forks_total')).toBe(0);
  });

  it('makes the others fetch nothing more from its earlier database, if that still responds', async () => {
    const world = await started({ shards: 1 });
    await like(world, 'eu');
    await world.converged();
    const snapshot = snapshotOf(world, 'eu');
    // The others learn of the second write by heartbeats, and cannot fetch it.
    const earlier = world.region('eu').handlers;
    let isReachable = false;
    for (const peers of ['us', 'ap'].flatMap((other) => world.network.of(other))) {
      const fetch = peers.fetch.bind(peers);
      peers.fetch = async (region, range) => {
        if (region !== 'eu' || range.actor !== 'eu~1') return fetch(region, range);
        if (!isReachable) throw new PeerUnavailable(region);
        return earlier.fetch({ ...range, caller: 'us' });
      };
    }
    for (const region of regions) world.loseRecordsTo(region, true);
    await like(world, 'eu');
    await world.clock.advance(1_000);

    await returnTo(world, snapshot);
    const shard = world.databases.get('eu')!.shard(0);
    await world.clock.until(() => shard.actors.lastSeqs.has('eu~1'), 'eu has ended its earlier stream');
    for (const other of ['us', 'ap']) world.links.cut('eu', other);
    isReachable = true;
    await world.clock.advance(2_000);
    for (const other of ['us', 'ap']) expect(await likesIn(world, other), `likes in ${other}`).toBe(1);
    world.links.healAll();
    await joined(world, 'eu');
    await world.clock.advance(2_000);
    for (const region of regions) expect(await likesIn(world, region)).toBe(1);
  });

  it('does not vote before it has what it had confirmed, so no strong write is lost', async () => {
    const world = await started();
    await book(world, 'us', 'free');
    await world.converged();
    const snapshot = snapshotOf(world, 'eu');
    world.links.isolate('ap', ['us', 'eu']);
    await book(world, 'us', 'sold');
    // Only us and eu store it. Now eu forgets it, and ap could elect a leader with eu.
    world.links.isolate('us', ['eu']);
    world.links.reconnect('ap', ['eu']);
    await returnTo(world, snapshot);
    const promisesOfEu = (): string[] =>
      [...world.databases.get('eu')!.shards.values()].map(({ promised }) => promised);
    const restored = promisesOfEu();
    await world.clock.advance(30_000);
    expect(promisesOfEu()).toEqual(restored);
    expect(world.region('eu').lifecycle.rejection?.message).toContain('us');
    world.links.reconnect('us', ['eu', 'ap']);
    await joined(world, 'eu');
    for (const region of regions) expect(await seatIn(world, region)).toBe('sold');
  });

  it('has an empty database, and serves only when it has everything', async () => {
    const world = await started();
    for (let id = 0; id < 50; id += 1) await like(world, 'us', `${id}`);
    await world.converged();
    const { shards } = world.databases.get('eu')!.identity;
    const nowMillis = (): number => world.clock.wallMillis();
    const empty = new MemoryDatabase({ region: 'eu', actor: 'eu~empty', shards, nowMillis });
    const resumes = [world.pauseDeliveries('eu'), world.pauseReads('us'), world.pauseReads('ap')];
    await world.restore('eu', empty.withActor('eu~2', ['eu~1']));
    await world.clock.advance(500);
    await expect(likesIn(world, 'eu', '49')).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringMatching(/it is missing 5\d events/) as string,
    });
    for (const resume of resumes) resume();
    await joined(world, 'eu');
    expect(await likesIn(world, 'eu', '49')).toBe(1);
  });
});

it('all regions return to the same moment: what had reached Kafka is not lost, and strong writes succeed', async () => {
  const world = await started();
  await book(world, 'us', 'free');
  await world.converged();
  // The snapshots of us and ap have accepted eu~2, and not what comes after it.
  await returnTo(world, snapshotOf(world, 'eu'));
  await joined(world, 'eu');
  const snapshots = regions.map((region) => snapshotOf(world, region));
  for (const region of regions) await like(world, region);
  await book(world, 'us', 'sold');
  await world.converged();
  const resume = regions.map((region) => world.pauseDeliveries(region));
  await Promise.all(
    snapshots.map((snapshot) => returnTo(world, snapshot, snapshot.identity.region === 'eu' ? 3 : 2)),
  );
  await world.clock.advance(5_000);
  for (const one of resume) one();
  for (const region of regions) await joined(world, region);
  await world.converged();
  for (const region of regions) {
    expect(await likesIn(world, region)).toBe(3);
    expect(await seatIn(world, region)).toBe('sold');
  }
  await book(world, 'ap', 'free');
  expect(await seatIn(world, 'eu')).toBe('free');
});

describe('all databases are lost, and nothing is left of the database of ap', () => {
  async function loseAll(world: MemoryWorld, beforeJoins?: () => Promise<void>): Promise<void> {
    await world.converged();
    await world.run(Promise.all(regions.map((region) => world.region(region).stop())));
    for (const region of regions) recreateTopic(world.clusters.cluster(region), 'ap');
    const nowMillis = (): number => world.clock.wallMillis();
    await Promise.all(
      regions.map((region) => {
        const { shards } = world.databases.get(region)!.identity;
        const empty = new MemoryDatabase({ region, actor: `${region}~2`, shards, nowMillis });
        return world.restore(region, empty.withActor(`${region}~3`, [`${region}~2`]));
      }),
    );
    await beforeJoins?.();
    await world.clock.advance(30_000);
  }

  it('the join ends although an event had seen that database', async () => {
    const world = await started({ shards: 1, types: likes });
    await like(world, 'ap');
    await world.converged();
    for (const id of ['a', 'b']) await like(world, 'eu', id);
    await loseAll(world);
    for (const region of regions)
      expect([await likesIn(world, region, 'a'), await likesIn(world, region, 'b')]).toEqual([undefined, 1]);
  });

  it('the join ends although a causal write in the same shard depends on that database', async () => {
    const world = await started({ shards: 1, types: likes });
    const { session } = await like(world, 'ap');
    await like(world, 'eu', 'b', { consistency: 'causal', session });
    await loseAll(world);
    for (const region of regions) expect(await likesIn(world, region, 'b')).toBe(1);
  });

  const reportsOf = (world: MemoryWorld, name: string) =>
    world.telemetry
      .get(name)!
      .problems()
      .filter(({ subject }) => subject === 'lost events');

  it('reports the strong writes of the next leader as lost, but not a write that an election discards', async () => {
    const world = await started({ shards: 1 });
    expect((await book(world, 'ap', 'free')).dot.actor).toBe('ap~1');
    await world.converged();
    world.links.isolate('ap', ['us', 'eu']);
    await expect(book(world, 'ap', 'held')).rejects.toThrow();
    const { dot } = await book(world, 'us', 'sold');
    world.links.healAll();
    await world.converged();
    await world.clock.advance(2_000);
    expect(await seatIn(world, 'ap')).toBe('sold');
    for (const region of regions) expect(reportsOf(world, region)).toEqual([]);

    await loseAll(world);
    for (const region of regions)
      expect(reportsOf(world, region)).toMatchObject([
        { problem: expect.stringContaining(`strong writes of the leader ${dot.actor}`) as unknown },
      ]);
    expect(await seatIn(world, 'us')).toBeUndefined();
  });

  describe('after a causal write in another shard', () => {
    async function written() {
      const world = await started({ types: likes });
      const id = ['b', 'c', 'd', 'e', 'f'].find(
        (one) => world.shardOf('likes', one) !== world.shardOf('likes', 'a'),
      )!;
      const { session } = await like(world, 'ap');
      await like(world, 'eu', id, { consistency: 'causal', session });
      return { world, id };
    }

    it('each region gives the dependency up and reports it, also if two processes own the shards', async () => {
      const { world, id } = await written();
      await loseAll(world, () => world.start('us', 2));
      expect(new Set(world.databases.get('us')!.shards.map(({ owner }) => owner)).size).toBe(2);
      for (const region of regions) expect(await likesIn(world, region, id)).toBe(1);
      expect(reportsOf(world, 'eu')).toMatchObject([{ problem: expect.stringContaining('ap~1') as unknown }]);
    });

    it('the joins end if ap does not return', async () => {
      const { world, id } = await written();
      await loseAll(world, () => world.takeOut('ap'));
      for (const region of ['us', 'eu']) expect(await likesIn(world, region, id)).toBe(1);
    });
  });
});

it('does not give up the events of an unknown database while another region is silent', async () => {
  const world = await started({ shards: 1, types: likes });
  world.links.isolate('us', ['ap']);
  // Events and heartbeats of eu arrive, but us cannot fetch.
  world.links.cut('us', 'eu');
  await like(world, 'ap');
  await world.clock.advance(1_000);
  await like(world, 'eu');
  await world.clock.advance(20_000);
  expect(world.cursorOf('us', 'eu', 'likes', 'a')).toMatchObject({ stored: 1, applied: 0 });
  world.links.healAll();
  await world.converged();
  expect(await likesIn(world, 'us')).toBe(2);
});

it('with two regions, strong writes succeed after one has joined', async () => {
  const both = ['us', 'eu'];
  const world = await started({ regions: both });
  await book(world, 'us', 'free');
  await world.converged();
  const snapshot = snapshotOf(world, 'eu');
  await book(world, 'eu', 'held');
  await book(world, 'us', 'sold');
  await returnTo(world, snapshot);
  await joined(world, 'eu');
  for (const region of both) expect(await seatIn(world, region)).toBe('sold');
  for (const region of both) {
    await book(world, region, `free in ${region}`);
    for (const reader of both) expect(await seatIn(world, reader)).toBe(`free in ${region}`);
  }
});

it('a session that has seen lost writes learns of them once, in every region', async () => {
  const world = await started();
  await like(world, 'eu');
  await world.converged();
  const snapshot = snapshotOf(world, 'eu');
  world.links.isolate('eu', ['us', 'ap']);
  world.loseRecordsTo('eu', true);
  const { session } = await like(world, 'eu');
  await returnTo(world, snapshot);
  world.loseRecordsTo('eu', false);
  world.links.reconnect('eu', ['us', 'ap']);
  await joined(world, 'eu');
  await world.clock.advance(2_000);
  for (const region of regions) {
    const read = (token: string) =>
      world.run(
        world.region(region).reader.read({ type: 'likes', id: 'a' }, { maxWaitMillis: 500, session: token }),
      );
    const rejected = await read(session).catch((error: unknown) => error as OperatingError);
    expect(rejected).toMatchObject({ code: 'session_lost_writes' });
    const { properties } = rejected as OperatingError;
    expect((await read(String(properties.session))).value?.['count']).toBe(1);
  }
});

it('has again what only the Kafka cluster of its region has', async () => {
  const world = await started();
  await like(world, 'us');
  await world.converged();
  const snapshot = snapshotOf(world, 'eu');
  world.links.isolate('eu', ['us', 'ap']);
  for (let count = 0; count < 5; count += 1) await like(world, 'eu');
  await world.clock.advance(1_000);
  await world.run(world.region('eu').stop());
  world.links.reconnect('eu', ['us', 'ap']);
  await returnTo(world, snapshot);
  await joined(world, 'eu');
  await world.converged();
  for (const region of regions) expect(await likesIn(world, region)).toBe(6);
});

it('has again what another region had begun to store when its process failed', async () => {
  const world = await started({ types: likes, limits: { batchItemsMax: 2 } });
  await world.clock.advance(1_000);
  const snapshot = snapshotOf(world, 'eu');
  for (const region of regions) world.loseRecordsTo(region, true);
  world.links.isolate('eu', ['us', 'ap']);
  for (let count = 0; count < 5; count += 1) await like(world, 'eu');
  const stored = (): number => world.storedOf('us', 'eu', 'likes', 'a');
  const database = world.databases.get('us')!;
  const commit = database.commit.bind(database);
  database.commit = (...parts) => {
    if (stored() > 0) throw new LogUnavailable('the database is away');
    return commit(...parts);
  };
  world.links.reconnect('eu', ['us']);
  await world.clock.until(() => stored() > 0, 'us stores the first events');
  await world.run(world.region('eu').stop());
  await world.run(world.region('us').stop());
  database.commit = commit;
  await world.restart('us');
  world.links.healAll();
  await returnTo(world, snapshot);
  await expect(joined(world, 'eu')).resolves.toBeUndefined();
  for (const region of regions) expect(await likesIn(world, region)).toBe(5);
});

it('an earlier database that still runs changes nothing in the other regions', async () => {
  const world = await started();
  await like(world, 'eu');
  await world.converged();
  const old = snapshotOf(world, 'eu');
  await returnTo(world, snapshotOf(world, 'eu'));
  await joined(world, 'eu');
  await like(world, 'eu');
  await world.converged();
  await world.restore('eu', old);
  await like(world, 'eu');
  await world.clock.advance(20_000);
  expect(await likesIn(world, 'us')).toBe(2);
  expect(await likesIn(world, 'ap')).toBe(2);
});

describe('an earlier database that still responds', () => {
  /**
   * us leads and is partitioned. ap and the new database of eu sell the seat. Then only the earlier database
   * of eu reaches us.
   */
  async function soldWithoutUs() {
    const world = await started({ shards: 1 });
    await book(world, 'us', 'free');
    await world.converged();
    const old = snapshotOf(world, 'eu');
    await returnTo(world, old);
    await joined(world, 'eu');
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    world.links.isolate('us', ['eu', 'ap']);
    await world.run(world.region('ap').leaderAdmin.handover(0, 'ap', true));
    await book(world, 'ap', 'sold');
    const current = world.databases.get('eu')!;
    world.links.isolate('ap', ['eu']);
    // The earlier database would otherwise read the sale there.
    emptyCluster(world.clusters.cluster('eu'));
    await world.restore('eu', old);
    world.links.reconnect('us', ['eu']);
    return { world, current };
  }

  it('confirms no leader, so no strong read returns an old value', async () => {
    const { world } = await soldWithoutUs();
    await expect(seatIn(world, 'us')).rejects.toMatchObject({ code: 'no_majority' });
  });

  it('elects no leader, so no strong write is lost', async () => {
    const { world, current } = await soldWithoutUs();
    for (let count = 0; count < 3; count += 1)
      await expect(world.run(world.region('us').leaderAdmin.handover(0, 'us', true))).rejects.toMatchObject({
        code: 'no_majority',
      });
    await world.restore('eu', current);
    world.links.healAll();
    await world.clock.advance(10_000);
    for (const region of regions) expect(await seatIn(world, region)).toBe('sold');
  });
});

it('has again what only its Kafka cluster has, although another process took the shards over', async () => {
  const world = await started({ shards: 1 });
  const snapshot = snapshotOf(world, 'eu');
  world.links.isolate('eu', ['us', 'ap']);
  await like(world, 'eu');
  await world.clock.advance(1_000);
  await returnTo(world, snapshot);
  await world.start('eu', 2);
  await world.clock.advance(2_000);
  await world.run(world.region('eu').stop());
  world.links.healAll();
  await world.clock.until(() => world.databases.get('eu')!.shard(0).actors.isJoined, 'eu has joined');
  expect(world.storedOf('eu', 'eu', 'likes', 'a')).toBe(1);
});

it('no region can speak for the new database of another region', async () => {
  const world = await started();
  await returnTo(world, snapshotOf(world, 'eu'));
  await joined(world, 'eu');
  const { request } = world.requests.find((one) => one.request.kind === 'join')!;
  const response = world.region('us').handlers.request('ap', encodeRequest(request, testHashing));
  const payload = await world.run(response);
  expect(() => decodeResponse(payload, testHashing)).toThrow(/'ap' cannot send 'join' in the name of 'eu~/);
});
