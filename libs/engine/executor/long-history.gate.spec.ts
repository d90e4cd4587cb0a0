import { expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { likesIn } from '@atoll/test/simulation/harness/world-steps.js';

const wait = { maxWaitMillis: 60_000 };
const regions = ['us', 'eu', 'ap'];
const entity = { type: 'likes', id: 'viral' };

/** Small, so that a short history is a long one. */
const limits = { checkpointEvents: 32 };

/**
 * Increments an entity many times in one region, and waits until every region knows that the increments are
 * stable.
 */
async function worldWithHistory(increments: number): Promise<MemoryWorld> {
  const world = await MemoryWorld.started({ regions, limits });
  for (let done = 0; done < increments; done += 50)
    await world.run(
      Promise.all(
        Array.from({ length: 50 }, () => world.region('us').commands.handle(increment(world), wait)),
      ),
    );
  await settled(world);
  return world;
}

async function settled(world: MemoryWorld): Promise<void> {
  await world.converged();
  await world.clock.advance(2_000);
}

function increment(world: MemoryWorld) {
  return world.incrementCommand(entity.type, entity.id, 1);
}

/** Sends one command to two regions at once, as a client does that got no answer in time. */
function sendTwice(world: MemoryWorld): Promise<unknown> {
  const command = { ...increment(world), mutationId: world.newMutationId('us') };
  return Promise.all(['us', 'eu'].map((region) => world.region(region).commands.handle(command, wait)));
}

it('replays nothing for retries, deletes and writes of an entity with a long history', async () => {
  const world = await worldWithHistory(100);
  const ofCheckpoints = world.count('events_replayed_total');
  await world.run(sendTwice(world));
  await settled(world);
  await world.run(
    Promise.all([
      world.region('us').commands.handle({ entity, kind: 'delete', operations: [] }, wait),
      world.region('eu').commands.handle(increment(world), wait),
    ]),
  );
  await settled(world);
  expect(world.count('events_replayed_total')).toBe(ofCheckpoints);
  for (const region of regions) expect(await likesIn(world, region, entity.id)).toBe(1);
});

it('replays each event about once for checkpoints, while two regions write an entity all the time', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], limits, linkMillis: 100 });
  const rounds = 300;
  // A round takes less time than the link, so no event has seen all earlier ones.
  for (let round = 0; round < rounds; round += 1) {
    if (round % 10 === 0) void sendTwice(world);
    else for (const region of ['us', 'eu']) void world.region(region).commands.handle(increment(world), wait);
    await world.clock.advance(50);
  }
  await settled(world);
  const perEvent = world.count('events_replayed_total') / (2 * 2 * rounds);
  expect(perEvent).toBeGreaterThan(0.8);
  expect(perEvent).toBeLessThan(1.2);
  expect(await likesIn(world, 'eu', entity.id)).toBe(2 * rounds - rounds / 10);
});

it('makes a checkpoint of all stable events, also of those written while earlier ones became stable', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], limits, linkMillis: 100 });
  const increments = 800;
  for (let written = 0; written < increments; written += 20) {
    for (let at = 0; at < 20; at += 1) void world.region('us').commands.handle(increment(world), wait);
    await world.clock.advance(50);
  }
  await world.converged();
  await world.clock.advance(5_000);
  for (const region of ['us', 'eu']) {
    const checkpoint = world.databases.get(region)?.checkpoints.get(`${entity.type}/${entity.id}`);
    expect(checkpoint?.events, region).toBeGreaterThan(increments - 2 * limits.checkpointEvents);
  }
});
