import { describe, expect, it } from 'vitest';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { likes, MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn, returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { PeerUnavailable, type ProvenEvents } from '../ports/peers.js';

const regions = ['us', 'eu', 'ap'];
const maxWaitMillis = 1_000;

const started = (more: Partial<MemoryWorldOptions> = {}): Promise<MemoryWorld> =>
  MemoryWorld.started({ regions, shards: 2, types: likes, ...more });

const joined = (world: MemoryWorld, region: string): Promise<void> =>
  expect(
    world.clock.until(() => world.region(region).lifecycle.rejection === undefined, `${region} has joined`),
  ).resolves.toBeUndefined();

/** A database that no longer counts runs once more, and publishes a write to the Kafka of all regions. */
async function writeLate(world: MemoryWorld, old: MemoryDatabase): Promise<void> {
  const current = world.databases.get('eu')!;
  await world.restore('eu', old);
  await like(world, 'eu');
  await world.clock.advance(1_000);
  await world.restore('eu', current);
}

async function destroy(world: MemoryWorld, region: string, remaining: readonly string[]): Promise<void> {
  await world.run(world.region(region).stop());
  world.links.isolate(region, remaining);
  await world.clock.advance(4_000);
}

async function remove(world: MemoryWorld, region: string, remaining: readonly string[]): Promise<void> {
  for (const one of remaining) {
    const removing = world.region(one).removalAdmin.remove(region, { apply: true, waitMillis: 15_000 });
    await expect(world.run(removing)).resolves.toMatchObject({ isApplied: true });
  }
  await world.clock.advance(3_000);
}

/** Regions in which no event of shard 0 leaves eu while `isHolding`. */
async function withSlowShard() {
  const fault = { isHolding: false };
  const world = await started({
    observe: (region, ports) => {
      const { transport, peers } = ports;
      const [publish, fetch] = [transport.publish.bind(transport), peers.fetch.bind(peers)];
      transport.publish = (cluster, connection, records) =>
        publish(
          cluster,
          connection,
          records.filter(({ shard }) => !fault.isHolding || region !== 'eu' || shard !== 0),
        );
      peers.fetch = (from, range) =>
        fault.isHolding && range.shard === 0 && range.actor === 'eu~1' && region === 'ap'
          ? Promise.reject(new PeerUnavailable(from))
          : fetch(from, range);
      return ports;
    },
  });
  const [post = '', reply = ''] = [0, 1].map((shard) =>
    ['a', 'b', 'c', 'd', 'e', 'f'].find((id) => world.shardOf('likes', id) === shard),
  );
  return { world, fault, post, reply };
}

describe('what an earlier database publishes after its end stays lost', () => {
  /** eu has another database. The earlier one has published one more write. */
  async function replaced(all: readonly string[]) {
    const world = await started({ regions: all });
    await like(world, 'eu');
    await world.converged();
    const [old, snapshotOfUs] = [snapshotOf(world, 'eu'), snapshotOf(world, 'us')];
    await returnTo(world, old);
    await joined(world, 'eu');
    await writeLate(world, old.copy());
    return { world, old, snapshotOfUs };
  }

  it('in a region that is restored while its links are down', async () => {
    const { world, snapshotOfUs } = await replaced(regions);
    world.links.isolate('us', ['eu', 'ap']);
    await returnTo(world, snapshotOfUs);
    await world.clock.advance(15_000);
    world.links.healAll();
    await joined(world, 'us');
    expect(await likesIn(world, 'us')).toBe(1);
  });

  it('in the only other region, which is restored', async () => {
    const { world, snapshotOfUs } = await replaced(['us', 'eu']);
    await returnTo(world, snapshotOfUs);
    await joined(world, 'us');
    expect(await likesIn(world, 'us')).toBe(1);
  });

  it('in its own region, which is restored again', async () => {
    const { world, old } = await replaced(regions);
    await returnTo(world, old, 3);
    await joined(world, 'eu');
    expect(await likesIn(world, 'eu')).toBe(1);
  });

  it('in a region that is restored to a moment before a removal', async () => {
    const world = await started();
    await like(world, 'eu');
    await world.converged();
    const [old, snapshotOfUs] = [snapshotOf(world, 'eu'), snapshotOf(world, 'us')];
    await destroy(world, 'eu', ['us', 'ap']);
    await remove(world, 'eu', ['us', 'ap']);
    world.links.healAll();
    await writeLate(world, old);
    await destroy(world, 'eu', ['us', 'ap']);
    await returnTo(world, snapshotOfUs);
    await joined(world, 'us');
    expect([await likesIn(world, 'us'), await likesIn(world, 'ap')]).toEqual([1, 1]);
  });
});

it('a region serves only when all others have stored where its earlier database ends', async () => {
  const world = await started();
  const { shard } = await like(world, 'eu');
  await world.converged();
  await returnTo(world, snapshotOf(world, 'eu'));
  await world.clock.until(() => world.databases.get('eu')!.shard(shard).actors.isJoined, 'eu has joined');
  for (const region of regions)
    expect(world.databases.get(region)!.shard(shard).actors.lastSeqs.get('eu~1'), region).toBe(1);
});

it('a region stores no part of a longer range that an earlier database sends, because it could not pass it on', async () => {
  let respond: ((real: () => Promise<ProvenEvents>) => Promise<ProvenEvents>) | undefined;
  const world = await started({
    shards: 1,
    observe: (region, ports) => {
      const fetch = ports.peers.fetch.bind(ports.peers);
      if (region === 'us')
        ports.peers.fetch = (from, range) => respond?.(() => fetch(from, range)) ?? fetch(from, range);
      return ports;
    },
  });
  await world.clock.advance(1_000);
  const snapshot = snapshotOf(world, 'eu');
  for (const region of regions) world.loseRecordsTo(region, true);
  respond = () => Promise.reject(new PeerUnavailable('eu'));
  await like(world, 'eu');
  await world.clock.until(() => world.storedOf('ap', 'eu', 'likes', 'a') === 1, 'ap stores the event');
  world.links.isolate('eu', ['us', 'ap']);
  await like(world, 'eu');
  const range = { shard: 0, actor: 'eu~1', from: 1, limit: 10, bytesMax: 100_000 };
  const responses = [await world.run(world.region('eu').handlers.fetch({ ...range, caller: 'us' }))];
  await returnTo(world, snapshot);
  world.links.healAll();
  const shard = world.databases.get('us')!.shard(0);
  await world.clock.until(() => shard.actors.replacementRecords.get('eu')?.actor === 'eu~2', 'us accepts eu');
  await world.clock.advance(3_000);
  respond = async (real) => responses.pop() ?? real();
  await world.clock.until(() => world.storedOf('us', 'eu', 'likes', 'a') > 0, 'us stores the event');
  expect(responses).toEqual([]);
  expect(shard.events.get('eu~1')?.map(({ proof }) => proof !== undefined)).toEqual([true]);
});

it('a database that has a lost event of another region does not join', async () => {
  const world = await started();
  await like(world, 'eu');
  await world.converged();
  const snapshot = snapshotOf(world, 'eu');
  // Only ap receives it, and is removed.
  world.links.isolate('us', ['eu', 'ap']);
  world.loseRecordsTo('eu', true);
  await like(world, 'eu');
  await world.clock.advance(1_000);
  const snapshotOfAp = snapshotOf(world, 'ap');
  await destroy(world, 'ap', ['us', 'eu']);
  await returnTo(world, snapshot);
  world.links.reconnect('us', ['eu']);
  await remove(world, 'ap', ['us']);
  await joined(world, 'eu');
  world.links.healAll();
  await returnTo(world, snapshotOfAp);
  await world.clock.advance(30_000);
  expect(world.region('ap').lifecycle.rejection?.message).toContain('empty database');
  expect(world.databases.get('ap')!.shard(world.shardOf('likes', 'a')).actors.isJoined).toBe(false);
});

describe('a causal write whose dependency is lost', () => {
  async function replied() {
    const { world, fault, post, reply } = await withSlowShard();
    const snapshot = snapshotOf(world, 'eu');
    await world.clock.advance(1_000);
    fault.isHolding = true;
    const { session } = await like(world, 'eu', post);
    await like(world, 'eu', reply, { consistency: 'causal', session });
    await world.clock.advance(50);
    expect(world.cursorOf('us', 'eu', 'likes', reply)).toMatchObject({ stored: 1, applied: 0 });
    return { world, snapshot, post, reply };
  }

  it('is applied when its region has joined, and can be read in a session', async () => {
    const { world, snapshot, post, reply } = await replied();
    await returnTo(world, snapshot);
    await joined(world, 'eu');
    await world.converged();
    for (const region of regions) {
      expect(await likesIn(world, region, post)).toBeUndefined();
      const read = (more: { readonly session?: string }) =>
        world.run(
          world
            .region(region)
            .reader.read({ type: 'likes', id: reply }, { maxWaitMillis, level: { kind: 'causal' }, ...more }),
        );
      const { session } = await read({});
      await expect(read({ session })).resolves.toMatchObject({ value: { count: 1 } });
      const twice = [reply, reply].map((id) => ({ type: 'likes', id }));
      for (const kind of ['causal', 'quorum'] as const) {
        const reads = world.region(region).reader.readMany(twice, { maxWaitMillis, level: { kind } });
        await expect(world.run(reads)).resolves.toHaveLength(2);
      }
    }
  });

  it('is applied when its region is removed, also in a region that joins meanwhile', async () => {
    const { world, reply } = await replied();
    await destroy(world, 'eu', ['us', 'ap']);
    await returnTo(world, snapshotOf(world, 'us'));
    await remove(world, 'eu', ['ap']);
    await joined(world, 'us');
    await world.clock.advance(3_000);
    for (const region of ['us', 'ap']) expect(await likesIn(world, region, reply)).toBe(1);
  });
});

it('two regions serve again although a write has survived without the one that it had seen', async () => {
  const { world, fault, post } = await withSlowShard();
  const snapshots = ['us', 'eu'].map((region) => snapshotOf(world, region));
  const announced: string[] = [];
  await world.run(world.region('ap').feeds.follow({}, async ({ dot }) => void announced.push(dot)).started);
  fault.isHolding = true;
  await like(world, 'eu', post);
  await world.clock.until(() => world.storedOf('us', 'eu', 'likes', post) === 1, 'us has fetched it');
  await like(world, 'us', post);
  await world.clock.until(() => world.storedOf('ap', 'us', 'likes', post) === 1, 'ap has the second write');
  await Promise.all(snapshots.map((snapshot) => returnTo(world, snapshot)));
  for (const region of regions) await joined(world, region);
  for (const region of regions) await like(world, region, post);
  await world.converged();
  await world.clock.advance(1_000);
  expect(announced.map((dot) => dot.split(':')[0]).sort()).toEqual(['ap~1', 'eu~2', 'us~2']);
  for (const region of regions) expect(await likesIn(world, region, post)).toBe(3);
  const history = await world.run(
    world.region('ap').history.ofEntity({ type: 'likes', id: post }, { limit: 9 }),
  );
  expect(history.filter(({ state }) => state === 'discarded')).toMatchObject([
    { event: { dot: { actor: 'us~1' } } },
  ]);
});

it('an operator removes a region for which all others wait with new databases', async () => {
  const world = await started();
  const snapshots = ['us', 'ap'].map((region) => snapshotOf(world, region));
  await like(world, 'eu');
  await world.converged();
  await destroy(world, 'eu', ['us', 'ap']);
  await Promise.all(snapshots.map((snapshot) => returnTo(world, snapshot)));
  await world.clock.advance(4_000);
  await remove(world, 'eu', ['us', 'ap']);
  for (const region of ['us', 'ap']) {
    await joined(world, region);
    expect(await likesIn(world, region)).toBe(1);
  }
});

it('a region has more databases than the limit for actors that were not accepted', async () => {
  const world = await started({ shards: 1, limits: { actorsPerRegionMax: 1 } });
  for (let next = 2; next <= 6; next += 1) {
    await like(world, 'eu');
    await world.clock.advance(1_000);
    expect(await likesIn(world, 'us')).toBe(next - 1);
    await returnTo(world, snapshotOf(world, 'eu'), next);
    await joined(world, 'eu');
  }
  const nowMillis = (): number => world.clock.wallMillis();
  await returnTo(world, new MemoryDatabase({ region: 'us', actor: 'us~1', shards: 1, nowMillis }));
  await joined(world, 'us');
  await like(world, 'eu');
  await world.converged();
  for (const region of regions) expect(await likesIn(world, region)).toBe(6);
});
