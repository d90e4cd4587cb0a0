import { expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { encodeRequest } from '../protocol/messages.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';

const regions = ['us', 'eu', 'ap'];
const options = { maxWaitMillis: 1_000 };

it.each(['restored', 'empty'])(
  'stops with a database that is %s, and serves all writes after the join command',
  async (kind) => {
    const world = await MemoryWorld.started({ regions, hasGuards: true });
    const snapshot = world.databases.get('eu')!.copy();
    await world.run(world.region('eu').commands.handle(world.incrementCommand('likes', 'a', 2), options));
    await world.converged();

    await world.restore('eu', kind === 'empty' ? world.emptyDatabase('eu') : snapshot.restartServer());
    await world.clock.until(
      () => world.guarded('eu').process.lifecycle.rejection?.code === 'database_replaced',
      'eu stops',
    );
    expect(await world.run(world.guarded('eu').join(true))).toMatchObject({ isApplied: true, missing: 1 });
    await world.clock.until(() => world.guarded('eu').process.lifecycle.rejection === undefined, 'eu serves');

    const { value } = await world.run(
      world.region('eu').reader.read({ type: 'likes', id: 'a' }, { ...options, level: { kind: 'eventual' } }),
    );
    expect(value).toMatchObject({ count: 2 });
  },
);

it('rejects writes, reads, verifications and repairs while the region is stopped', async () => {
  const world = await MemoryWorld.started({ regions, hasGuards: true });
  const command = world.incrementCommand('likes', 'a', 2);
  await world.run(world.region('eu').commands.handle(command, options));
  await world.converged();
  await world.restore('eu', world.emptyDatabase('eu'));
  const eu = world.region('eu');
  await world.clock.until(() => eu.lifecycle.rejection?.code === 'database_replaced', 'eu stops');

  const { entity } = command;
  const period = { sinceMillis: 0, untilMillis: 1 };
  const calls: Record<string, () => Promise<unknown>> = {
    write: () => eu.commands.handle(command, options),
    read: () => eu.reader.read(entity, options),
    query: () => eu.queries.query('likes', { index: 'byTitle', limit: 1 }, options),
    readAt: () => eu.pointInTime.read(entity, { atMillis: 0 }, options),
    changed: () => eu.pointInTime.changed({ type: 'likes', period, limit: 1, bytesMax: 1 }, options),
    verify: () => eu.verifications.step({ isDeep: false }),
    repair: () => eu.repair({ entity, events: [], from: undefined, dryRun: true }),
    cursors: () => eu.handlers.request('us', encodeRequest({ kind: 'cursors', ofShard: 0 }, testHashing)),
  };
  for (const [name, call] of Object.entries(calls))
    await expect.soft(world.run(call()), name).rejects.toMatchObject({ code: 'database_replaced' });
});
