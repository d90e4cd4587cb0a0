import { expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { WriteOutcome } from '../ports/commands.js';

const wait = { maxWaitMillis: 5_000 };
const key = 'order 1';

/** us forgets idempotency keys soon, eu keeps them. */
function startWorld(): Promise<MemoryWorld> {
  const timing = new Map([['us', { mutationRetentionMillis: 1_000, mutationLogCleanMillis: 500 }]]);
  return MemoryWorld.started({ regions: ['eu', 'us'], timing });
}

function increment(world: MemoryWorld, id: string, by: number): Promise<WriteOutcome> {
  const command = { ...world.incrementCommand('likes', id, by), mutationId: key };
  return world.run(world.region('us').commands.handle(command, wait));
}

async function recordIsDropped(world: MemoryWorld): Promise<void> {
  await world.converged();
  await world.clock.until(
    () => !world.databases.get('us')?.mutations.get(key)?.size,
    'us dropped the record',
  );
}

async function valuesOf(world: MemoryWorld, id: string): Promise<readonly unknown[]> {
  await expect(world.converged()).resolves.toBeUndefined();
  const reads = ['eu', 'us'].map((region) => world.region(region).reader.read({ type: 'likes', id }, wait));
  return (await world.run(Promise.all(reads))).map(({ value, quarantined }) => [value?.count, quarantined]);
}

it('a key that is used again after its record was dropped is a new command in every region', async () => {
  const world = await startWorld();
  await increment(world, 'a', 1);
  await recordIsDropped(world);
  expect(await increment(world, 'a', 2)).toMatchObject({ replayed: false });
  expect(await increment(world, 'a', 2)).toMatchObject({ replayed: true });
  const both = [3, false];
  expect(await valuesOf(world, 'a')).toEqual([both, both]);

  world.links.isolate('us', ['eu']);
  const retried = { ...world.incrementCommand('likes', 'a', 4), mutationId: world.newMutationId('us') };
  for (const region of ['eu', 'us']) await world.run(world.region(region).commands.handle(retried, wait));
  world.links.reconnect('us', ['eu']);
  const all = [7, false];
  expect(await valuesOf(world, 'a')).toEqual([all, all]);
  const { dot, shard } = await world.run(
    world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 1), wait),
  );
  const replayed = world
    .region('eu')
    .pointInTime.read({ type: 'likes', id: 'a' }, { before: { dot, shard } }, wait);
  expect((await world.run(replayed)).value?.count, 'a replay of the log').toBe(7);
});

it('a key that is used again for another entity does not stop replication', async () => {
  const world = await startWorld();
  await increment(world, 'a', 1);
  await recordIsDropped(world);
  await increment(world, 'b', 2);
  await recordIsDropped(world);
  await increment(world, 'a', 4);
  const [a, b] = [
    [5, false],
    [2, false],
  ];
  expect(await valuesOf(world, 'a')).toEqual([a, a]);
  expect(await valuesOf(world, 'b')).toEqual([b, b]);
  const command = { ...world.incrementCommand('likes', 'a', 4), mutationId: key };
  const retry = await world.run(world.region('eu').commands.handle(command, wait));
  expect(retry, 'eu knows the latest use').toMatchObject({ replayed: true });
});

it.each(['us', 'eu'])(
  'two access tokens that use one mutation id in %s execute both commands',
  async (second) => {
    const world = await startWorld();
    const mutationId = world.newMutationId('us');
    const submit = (region: string, caller: string) => {
      const command = { ...world.incrementCommand('likes', 'a', 1), mutationId, caller };
      return world.run(world.region(region).commands.handle(command, wait));
    };
    world.links.isolate('us', ['eu']);
    expect(await submit('us', 'cart-service')).toMatchObject({ replayed: false });
    expect(await submit(second, 'billing')).toMatchObject({ replayed: false });
    expect(await submit('us', 'cart-service')).toMatchObject({ replayed: true });
    world.links.reconnect('us', ['eu']);
    expect(await valuesOf(world, 'a')).toEqual([
      [2, false],
      [2, false],
    ]);
    for (const region of ['us', 'eu'])
      expect(await submit(region, 'billing'), `retried in ${region}`).toMatchObject({ replayed: true });

    const statusOf = (caller?: string) =>
      world.run(world.region('us').history.writeStatus(mutationId, caller));
    expect(await statusOf('another-service')).toBeUndefined();
    expect((await statusOf('billing'))?.attempts).toEqual([expect.objectContaining({ region: second })]);
    expect((await statusOf('cart-service'))?.attempts).toEqual([expect.objectContaining({ region: 'us' })]);
    expect(await statusOf()).toBeDefined();
  },
);
