import { expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like, returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import type { ChangeNotification } from './change-feed.js';

const erasure = { kind: 'erase', operations: [], note: 'ticket 17' } as const;

async function catchUp(
  world: MemoryWorld,
  after: string,
  values = true,
): Promise<readonly ChangeNotification[]> {
  const delivered: ChangeNotification[] = [];
  const feed = world.region('us').feeds.follow({ after, values }, async (one) => void delivered.push(one));
  await world.clock.advance(1_000);
  feed.stop();
  return delivered;
}

it.each([0, 250])('delivers the changes of an entity in causal order, behind %i others', async (others) => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 1 });
  const written = [await like(world, 'us')];
  for (let done = 0; done < others; done += 1) await like(world, 'eu', 'other');
  for (const [region, command] of [['eu', erasure], ['us', { ifMatch: 'absent' }], ['eu'], ['us']] as const) {
    await world.converged();
    written.push(await like(world, region, 'a', command));
  }
  const delivered = (await catchUp(world, 'beginning')).filter(({ entity }) => entity.id === 'a');
  expect(delivered.map(({ dot }) => dot)).toEqual(written.map(({ dot }) => `${dot.actor}:0:${dot.seq}`));
});

it('delivers the later value again after an erasure that comes again', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 1 });
  await like(world, 'eu');
  await like(world, 'eu', 'a', erasure);
  await world.converged();
  const { dot } = await like(world, 'us', 'a', { ifMatch: 'absent' });
  // A pending event of another entity keeps the position of its stream back.
  const position = world.region('us').sessions.signPosition(new Map([[0, new Map([[dot.actor, dot.seq]])]]));
  const delivered = await catchUp(world, position);
  expect(delivered.map(({ isErasure }) => isErasure)).toEqual([false, true, false]);
  const withoutValues = await catchUp(world, position, false);
  expect(withoutValues.map(({ isErasure }) => isErasure)).toEqual([false, true, false]);
  const resumed = await catchUp(world, delivered[1]!.position);
  expect(resumed.at(-1)).toMatchObject({ isErasure: false, value: { count: 1 } });
});

it('delivers the changes of an entity in causal order after they were pending', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap', 'sa'], shards: 1 });
  const delivered: string[] = [];
  await world.run(world.region('eu').feeds.follow({}, async ({ dot }) => void delivered.push(dot)).started);
  // eu receives the changes of us and ap, and cannot fetch the one of sa that they have seen.
  world.links.isolate('sa', ['eu']);
  for (const region of ['us', 'ap']) world.links.cut('eu', region);
  const written: string[] = [];
  for (const region of ['sa', 'us', 'ap', 'us', 'ap']) {
    const { dot } = await like(world, region);
    written.push(`${dot.actor}:0:${dot.seq}`);
    await world.clock.advance(1_000);
  }
  expect(delivered).toEqual([]);
  world.links.healAll();
  await world.converged();
  await world.clock.advance(1_000);
  expect(delivered).toEqual(written);
});

it('delivers a causal write whose dependency was lost with its database', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 1 });
  await world.clock.advance(1_000);
  const snapshot = snapshotOf(world, 'eu');
  world.links.isolate('eu', ['us']);
  world.loseRecordsTo('eu', true);
  const { session } = await like(world, 'eu', 'lost');
  const command = { ...world.incrementCommand('likes', 'a', 1), session, consistency: 'causal' } as const;
  const written = world.region('us').commands.handle(command, { maxWaitMillis: 60_000 });
  await returnTo(world, snapshot);
  world.links.healAll();
  await world.run(written);
  expect(await catchUp(world, 'beginning')).toMatchObject([{ entity: { id: 'a' } }]);
});

it('does not start from now while the cursors of a peer process cannot be read', async () => {
  const world = await MemoryWorld.started({ regions: ['us'], regionsWithTwoProcesses: ['us'] });
  await world.clock.advance(10_000);
  world.stoppedDatabases.add('us');
  const feed = world.region('us').feeds.follow({}, async () => undefined);
  await expect(world.run(Promise.race([feed.started, feed.ended]))).rejects.toMatchObject({
    code: 'unavailable',
  });
});
