import { expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { ReadOutcome } from './read-result.js';
import type { ReadOptions } from './reader.js';

const entity = { type: 'likes', id: 'a' };
const wait = { maxWaitMillis: 5_000 };

/** The result if it is available without advancing the clock. */
async function readNow(
  world: MemoryWorld,
  region: string,
  options: Partial<ReadOptions> = {},
): Promise<ReadOutcome | undefined> {
  let result: ReadOutcome | undefined;
  const reading = world.region(region).reader.read(entity, { ...wait, ...options });
  void reading.then((outcome) => (result = outcome));
  await Promise.resolve();
  await Promise.resolve();
  const immediate = result;
  await world.run(reading);
  return immediate;
}

it('reads from memory without waiting at the levels eventual, session and causal', async () => {
  const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
  const eu = world.region('eu');
  const { session, seen } = await world.run(
    eu.commands.handle(world.incrementCommand('likes', 'a', 3), wait),
  );
  for (const level of ['eventual', 'session', 'causal'] as const) {
    const result = await readNow(world, 'eu', { session, level: { kind: level } });
    expect(result).toMatchObject({
      entity,
      value: { count: 3 },
      seen,
      quarantined: false,
      conflicts: [],
    });
    expect(result?.session).toEqual(expect.any(String));
  }
  expect(await readNow(world, 'eu', { level: { kind: 'quorum' } })).toBeUndefined();
});

it('reads an entity from the database if it is not in memory', async () => {
  const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
  expect(await readNow(world, 'eu')).toBeUndefined();
});

it('waits for events that the session depends on, although an older state is in memory', async () => {
  const world = await MemoryWorld.started({ regions: ['eu', 'us'], linkMillis: 40 });
  const [eu, us] = [world.region('eu'), world.region('us')];
  await world.run(us.commands.handle(world.incrementCommand('likes', 'a', 1), wait));
  await world.converged();
  const { session } = await world.run(eu.commands.handle(world.incrementCommand('likes', 'a', 2), wait));
  expect(await readNow(world, 'us')).toMatchObject({ value: { count: 1 } });
  const { value } = await world.run(us.reader.read(entity, { ...wait, session }));
  expect(value).toMatchObject({ count: 3 });
});

it('rejects a forged session token although the entity is in memory', async () => {
  const world = await MemoryWorld.started({ regions: ['eu', 'us'] });
  const eu = world.region('eu');
  await world.run(eu.commands.handle(world.incrementCommand('likes', 'a', 3), wait));
  await expect(eu.reader.read(entity, { ...wait, session: 'x.y' })).rejects.toMatchObject({
    code: 'invalid_session',
  });
  await expect(eu.reader.read({ type: 'no', id: 'a' }, wait)).rejects.toMatchObject({ code: 'unknown_type' });
});
