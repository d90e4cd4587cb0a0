import { expect, it } from 'vitest';
import { MemoryWorld } from '@atoll/simulation/memory-world.js';
import type { EntityRow } from '../ports/entity-row.js';

const wait = { maxWaitMillis: 2_000 };

it('an entity that a later release has changed here is not rebuilt before that release runs again', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'] });
  const write = (region: string, id: string): Promise<unknown> =>
    world.run(world.region(region).submit(world.incrementCommand('likes', id, 1), wait));
  await write('us', 'a');
  await world.converged();
  world.links.cut('us', 'eu');
  await write('us', 'a');
  const { events } = world.databases.get('us')!.shard(world.shardOf('likes', 'a'));
  const original = events.get('us~1')!.map((record) => ({ record, bytes: record.bytes }));
  // As if us had been rolled back after a release with longer notes.
  for (const { record, bytes } of original)
    Object.assign(record, {
      bytes: Buffer.from(
        Buffer.from(bytes)
          .toString()
          .replace('"prev"', `"note":"${'x'.repeat(600)}","prev"`),
      ),
    });
  await world.restart('us');
  // This delete has not seen the second change, so us has to rebuild the entity from its log.
  const deletion = { entity: { type: 'likes', id: 'a' }, kind: 'delete', operations: [] } as const;
  await world.run(world.region('eu').submit(deletion, wait));
  world.links.heal('us', 'eu');
  await write('eu', 'b');
  await world.clock.advance(10_000);
  const read = async (region: string): Promise<unknown> =>
    (await world.run(world.region(region).read({ type: 'likes', id: 'a' }, wait))).value;
  expect(await read('us')).toMatchObject({ count: 2 });
  expect(world.storedOf('us', 'eu', 'likes', 'a')).toBe(1);
  for (const { record, bytes } of original) Object.assign(record, { bytes });
  await world.restart('us');
  await world.converged();
  expect(await read('us')).toMatchObject({ count: 1 });
  expect(await read('eu')).toMatchObject({ count: 1 });
});

it('an outdated entity that a later release has changed here waits for that release, and delays no other one', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 1 });
  const write = (id: string, region = 'us'): Promise<unknown> =>
    world.run(world.region(region).submit(world.incrementCommand('likes', id, 1), wait));
  await write('a');
  await world.converged();
  const database = world.databases.get('us')!;
  for (const record of database.shard(0).events.get('us~1')!)
    Object.assign(record, {
      bytes: Buffer.from(
        Buffer.from(record.bytes)
          .toString()
          .replace('"prev"', `"note":"${'x'.repeat(600)}","prev"`),
      ),
    });
  const [[key, row]] = [...database.entities] as [[string, EntityRow]];
  database.entities.set(key, { ...row, state: row.state.replace('"count"', '"count.1"') });
  await world.restart('us');
  await write('a', 'eu');
  await world.clock.advance(1_000);
  await expect(write('a')).rejects.toMatchObject({ code: 'entity_quarantined' });
  await write('b');
});
