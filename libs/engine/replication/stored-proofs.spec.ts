import { describe, expect, it } from 'vitest';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { emptyCluster } from '@atoll/test/simulation/harness/cluster-faults.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { like, likesIn } from '@atoll/test/simulation/harness/world-steps.js';
import { PeerUnavailable } from '../ports/peers.js';

/** eu has written once, and us `count` times. No Kafka cluster has these events any more. */
async function written(count: number, options: Partial<MemoryWorldOptions> = {}): Promise<MemoryWorld> {
  const { regions = ['us', 'eu'] } = options;
  // As with the default limits, a Kafka record fits into a fetch. Only its last event has a proof.
  const limits = { fetchEventsMax: 16, recordEventsMax: 16 };
  const world = await MemoryWorld.started({ regions, shards: 1, hasGuards: true, limits, ...options });
  await like(world, 'eu');
  for (let done = 0; done < count; done += 1) await like(world, 'us');
  await world.clock.advance(2_000);
  for (const region of regions) emptyCluster(world.clusters.cluster(region));
  return world;
}

const reaches = (world: MemoryWorld, region: string, state: string): Promise<void> =>
  world.clock.until(() => world.region(region).lifecycle.standing.state === state, `${region} is ${state}`);

async function beginJoin(world: MemoryWorld, database: MemoryDatabase): Promise<void> {
  const { region } = database.identity;
  await world.restore(region, database);
  await reaches(world, region, 'stopped');
  await world.run(world.guarded(region).join(true));
}

async function join(world: MemoryWorld, database: MemoryDatabase): Promise<void> {
  await beginJoin(world, database);
  await reaches(world, database.identity.region, 'serving');
}

const problemsOf = (world: MemoryWorld, region: string): string =>
  JSON.stringify(world.telemetry.get(region)?.problems());

describe('a clone of the database of us', () => {
  it.each([3, 203])('fetches one event to join, and rebuilds us with its %i events', async (count) => {
    let fetched = 0;
    const world = await written(count, {
      observe(_region, ports) {
        const fetch = ports.peers.fetch.bind(ports.peers);
        ports.peers.fetch = async (from, range) => {
          const response = await fetch(from, range);
          if (!range.isComparison) fetched += response.events.length;
          return response;
        };
        return ports;
      },
    });
    await join(world, world.cloneDatabase('us', 'eu'));
    const fetchedByClone = fetched;
    await join(world, world.emptyDatabase('us'));
    expect(await likesIn(world, 'us')).toBe(count + 1);
    expect(fetchedByClone).toBe(1);
  });

  it('rebuilds us if few events fit into a response', async () => {
    const world = await written(203, { limits: { fetchBytesMax: 8_000 } });
    await join(world, world.cloneDatabase('us', 'eu'));
    await beginJoin(world, world.emptyDatabase('us'));
    await world.clock.advance(60_000);
    expect(world.region('us').lifecycle.standing.state).toBe('serving');
    expect(await likesIn(world, 'us')).toBe(204);
  });

  it('rebuilds us from an old backup that has the events of two databases of us', async () => {
    const world = await written(103);
    await join(world, world.cloneDatabase('eu', 'us'));
    for (let done = 0; done < 71; done += 1) await like(world, 'us');
    const clone = world.cloneDatabase('us', 'eu');
    for (let done = 0; done < 30; done += 1) await like(world, 'us');
    await world.clock.advance(2_000);
    for (const region of ['us', 'eu']) emptyCluster(world.clusters.cluster(region));
    await join(world, clone);
    await join(world, world.emptyDatabase('us'));
    expect(await likesIn(world, 'us')).toBe(1 + 103 + 71 + 30);
  });

  it('does not serve before it has the last signature, and says so', async () => {
    let isFailing = true;
    const world = await written(3, {
      observe(_region, ports) {
        const fetch = ports.peers.fetch.bind(ports.peers);
        ports.peers.fetch = (from, range) =>
          isFailing ? Promise.reject(new PeerUnavailable('timeout')) : fetch(from, range);
        return ports;
      },
    });
    await beginJoin(world, world.cloneDatabase('us', 'eu'));
    await world.clock.advance(10_000);
    expect(world.region('eu').lifecycle.standing.state).toBe('joining');
    expect(problemsOf(world, 'eu')).toContain('it waits for a response from us');
    isFailing = false;
    await reaches(world, 'eu', 'serving');
  });

  it('is named as the remedy if us was lost before the clone joined', async () => {
    const world = await written(3);
    const clone = world.cloneDatabase('us', 'eu').withActor('eu~9', ['eu~1']);
    world.links.isolate('us', ['eu']);
    await world.restore('eu', clone);
    await world.restore('us', world.emptyDatabase('us').withActor('us~9', ['us~1']));
    world.links.healAll();
    await world.clock.advance(30_000);
    expect(problemsOf(world, 'us')).toMatch(/which eu stores without the signature of us.*ATOLL_CLONE_OF=eu/);
    await join(world, world.cloneDatabase('eu', 'us'));
    expect(await likesIn(world, 'us')).toBe(4);
  });
});
