import { expect, it } from 'vitest';
import { SeededRandom } from '../harness/seeded-random.js';
import { whyNotQuiet } from '../checks/commit-checks.js';
import { SimWorld } from '../world/sim-world.js';
import { checkUniqueValues, raceForAddresses } from './sign-ups.js';

it('200 sign-ups and renames race for 20 addresses through partitions and crashes, and each claim has one owner', async () => {
  const random = new SeededRandom(1);
  const world = new SimWorld(
    { regions: ['eu', 'us', 'ap'], shards: 1, regionsWithTwoProcesses: [] },
    random.branch('world'),
  );
  await world.start();
  // First the leader is partitioned, and then no region has a majority.
  for (const [region, fromMillis] of [
    ['eu', 2_520],
    ['us', 4_120],
  ] as const)
    world.clock.after(fromMillis, () =>
      world.clock.after(5_500 - fromMillis, world.links.separate(region, world.others(region))),
    );
  let isOver = false;
  raceForAddresses(world, random, { requests: 280, addresses: 20, spanMillis: 8_000 }).then(
    () => (isOver = true),
    world.fail,
  );
  for (let steps = 0; !isOver || whyNotQuiet(world.databases) !== undefined; steps += 1) {
    expect(steps).toBeLessThan(1_000);
    await world.step(() => false, 50);
    world.databases.forEach(checkUniqueValues);
  }
  expect(world.situations.get('unique: sign-up or rename')).toBeGreaterThanOrEqual(200);
  const situations = [
    ' create',
    ' update',
    ' delete',
    ': value_taken',
    ': invalid_value',
    ': unique_misconfigured',
    ': no_majority',
    ': crash',
    ': user gave up',
  ];
  expect(situations.filter((name) => !world.situations.has(`unique${name}`))).toEqual([]);
});
