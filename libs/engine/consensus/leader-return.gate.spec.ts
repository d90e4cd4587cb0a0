import { describe, expect, it } from 'vitest';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { counter } from '@atoll/core/crdt/policies.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { strongType } from '@atoll/test/simulation/harness/strong-type.js';

const types: EntityTypes = new Map([
  ['likes', strongType('likes', { fields: { count: { policy: counter() } } })],
]);
const regions = ['us', 'eu', 'ap'];
const shards = 2;
const leaderReturnMillis = 8_000;

async function startWorld(preferredLeader?: string): Promise<MemoryWorld> {
  return MemoryWorld.started({
    regions,
    types,
    shards,
    timing: new Map(regions.map((region) => [region, { leaderReturnMillis }])),
    ...(preferredLeader !== undefined && { preferredLeader }),
  });
}

/** The leaders of all shards, as eu knows them. */
const leadersOf = (world: MemoryWorld): readonly string[] =>
  [...world.region('eu').status.leaders().values()].map(({ region }) => region);

/** Partitions us from the others, and waits until the others have elected new leaders. */
async function partitionUs(world: MemoryWorld): Promise<void> {
  world.links.isolate('us', ['eu', 'ap']);
  await world.clock.advance(3_000);
  await world.clock.until(() => !leadersOf(world).includes('us'), 'the others have elected new leaders');
}

/** Writes in eu until the time has passed. Returns how many writes succeeded. */
async function writeFor(world: MemoryWorld, millis: number): Promise<number> {
  const until = world.clock.monotonicMillis() + millis;
  let count = 0;
  while (world.clock.monotonicMillis() < until) {
    const command = world.incrementCommand('likes', `${count % 5}`, 1);
    await world.run(world.region('eu').commands.handle(command, { maxWaitMillis: 10_000 }));
    await world.clock.advance(500);
    count += 1;
  }
  return count;
}

async function sumOf(world: MemoryWorld): Promise<number> {
  let sum = 0;
  for (const id of ['0', '1', '2', '3', '4']) {
    const read = world
      .region('ap')
      .reader.read({ type: 'likes', id }, { level: { kind: 'strong' }, maxWaitMillis: 5_000 });
    sum += Number((await world.run(read)).value?.['count'] ?? 0);
  }
  return sum;
}

describe('the preferred leader', () => {
  it('takes strong shards back by planned handovers when it has been healthy for a while', async () => {
    const world = await startWorld('us');
    let written = await writeFor(world, 1_000);
    await partitionUs(world);
    written += await writeFor(world, 1_000);
    expect(leadersOf(world)).not.toContain('us');
    world.links.healAll();
    written += await writeFor(world, leaderReturnMillis - 2_000);
    expect(leadersOf(world)).not.toContain('us');
    world.requests.splice(0);
    written += await writeFor(world, 5_000);
    expect(leadersOf(world)).toEqual(['us', 'us']);
    const asked = world.requests.flatMap(({ from, request }) =>
      request.kind === 'handover' ? [{ from, to: request.to, force: request.force }] : [],
    );
    expect(asked).toEqual(Array(shards).fill({ from: 'us', to: 'us', force: false }));
    expect(await sumOf(world)).toBe(written);
  });

  it('takes nothing back while it is interrupted again and again', async () => {
    const world = await startWorld('us');
    await writeFor(world, 1_000);
    await partitionUs(world);
    world.links.healAll();
    const won = world.count('elections_won_total');
    for (let turn = 0; turn < 3; turn += 1) {
      await writeFor(world, leaderReturnMillis - 2_000);
      await partitionUs(world);
      world.links.healAll();
    }
    expect(leadersOf(world)).not.toContain('us');
    expect(world.count('elections_won_total')).toBe(won);
  });

  it('waits again for all shards when it is interrupted while one returns', async () => {
    const world = await startWorld('us');
    await writeFor(world, 1_000);
    await partitionUs(world);
    world.links.healAll();
    const handovers = (): number =>
      world.requests.filter(({ request }) => request.kind === 'handover').length;
    await world.clock.until(() => handovers() > 0, 'us asks for its first shard');
    await partitionUs(world);
    world.links.healAll();
    const before = handovers();
    await world.clock.advance(leaderReturnMillis - 500);
    expect(handovers()).toBe(before);
    await world.clock.until(() => handovers() > before, 'us asks again');
  });
});

it('without a preferred leader, leaders stay where they are after a failure', async () => {
  const world = await startWorld();
  await writeFor(world, 1_000);
  await partitionUs(world);
  world.links.healAll();
  await writeFor(world, leaderReturnMillis + 3_000);
  expect(leadersOf(world)).not.toContain('us');
});
