import { expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/simulation/memory-world.js';

const regions = ['us', 'eu', 'ap'];
const options = { maxWaitMillis: 1_000 };

it.each(['restored', 'empty'])(
  'stops with a database that is %s, and serves all writes after the join command',
  async (kind) => {
    const world = await MemoryWorld.started({ regions, hasGuards: true });
    const snapshot = world.databases.get('eu')!.copy();
    await world.run(world.region('eu').submit(world.incrementCommand('likes', 'a', 2), options));
    await world.converged();

    await world.restore('eu', kind === 'empty' ? world.emptyDatabase('eu') : snapshot.restartServer());
    await world.clock.until(
      () => world.guarded('eu').process.rejection?.code === 'database_replaced',
      'eu stops',
    );
    expect(await world.run(world.guarded('eu').join(true))).toMatchObject({ isApplied: true, missing: 1 });
    await world.clock.until(() => world.guarded('eu').process.rejection === undefined, 'eu serves');

    const { value } = await world.run(
      world.region('eu').read({ type: 'likes', id: 'a' }, { ...options, level: { kind: 'eventual' } }),
    );
    expect(value).toMatchObject({ count: 2 });
  },
);
