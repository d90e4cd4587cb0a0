import { describe, expect, it } from 'vitest';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like } from '@atoll/test/simulation/harness/world-steps.js';
import { sleep } from '../ports/clock.js';
import { decodeResponse, encodeResponse } from '../protocol/messages.js';

const shards = 8;
/** Below the timeout of a fetch. */
const delayMillis = 4_000;

/** Every shard has events of eu and of ap. */
async function started(): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards, hasGuards: true });
  const ids = Array.from({ length: 100 }, (_, index) => String(index));
  for (const id of new Map(ids.map((one) => [world.shardOf('likes', one), one])).values())
    for (const region of ['eu', 'ap']) await like(world, region, id);
  await world.converged();
  return world;
}

/** us names another event in each shard. When eu fetches one, it responds late and without a proof. */
function lie(world: MemoryWorld, actor: string, seq: number): void {
  const streams = Array.from({ length: shards }, (_, shard) => ({ shard, actor, seq, hash: 'other' }));
  world.changedResponses.set('us', (_request, bytes) => {
    const response = decodeResponse(bytes, testHashing);
    return response.kind === 'database' ? encodeResponse({ ...response, streams }, testHashing) : bytes;
  });
  for (const peers of world.network.of('eu'))
    peers.fetch = async () => {
      await sleep(world.clock, delayMillis);
      return { events: [], proof: new Uint8Array() };
    };
}

/** In simulated time. */
async function millisOf(world: MemoryWorld, work: () => Promise<unknown>): Promise<number> {
  const beganMillis = world.clock.monotonicMillis();
  await world.run(work());
  return world.clock.monotonicMillis() - beganMillis;
}

describe('the search for forks', () => {
  it('does not make a region look silent when another region has just been partitioned', async () => {
    const world = await started();
    world.links.isolate('us', ['eu', 'ap']);
    expect(await millisOf(world, () => world.region('eu').forks.find())).toBeLessThan(1_000);
  });

  it('lets no faulty region delay the status', async () => {
    const world = await started();
    lie(world, 'ap~1', 1);
    expect(await millisOf(world, () => world.region('eu').forks.find())).toBeLessThan(1_000);
  });

  it('lets no faulty region delay the check after a start of Postgres', async () => {
    const world = await started();
    lie(world, 'ap~1', 1);
    // The guard has begun to compare.
    await world.clock.advance(6_000);
    const database = world.databases.get('eu')!.restartServer();
    await world.clock.advance(delayMillis);
    expect(database.isServerChecked).toBe(true);
  });
});

it('a faulty region delays the check after a start of Postgres by one fetch, not by one for each shard', async () => {
  const world = await started();
  lie(world, 'eu~1', 99);
  const database = world.databases.get('eu')!.restartServer();
  await world.clock.advance(2 * delayMillis);
  expect(database.isServerChecked).toBe(true);
});
