import { expect, it } from 'vitest';
import { entityKey } from '@atoll/core/events/event.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';

const wait = { maxWaitMillis: 5_000 };

it('a damaged state fails requests for its entity only, and no process stops', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], shards: 1, notStarted: ['us'] });
  const database = new MemoryDatabase({
    region: 'us',
    actor: 'us~1',
    shards: 1,
    nowMillis: () => world.clock.wallMillis(),
  });
  const damaged = { type: 'likes', id: 'a' };
  database.entities.set(entityKey(damaged), {
    entity: damaged,
    shard: 0,
    state: '{"attempts":{}}',
    value: '{}',
  });
  world.databases.set('us', database);
  await world.start('us');
  const us = world.region('us');

  const error = { code: 'internal', message: expect.stringContaining('cannot be decoded') };
  await expect(world.run(us.reader.read(damaged, wait))).rejects.toMatchObject(error);
  const writes = ['a', 'b', 'c'].map((id) =>
    us.commands.handle(world.incrementCommand('likes', id, 1), wait),
  );
  const results = await world.run(Promise.allSettled(writes));
  expect(results.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled']);
  expect((await world.run(us.reader.read({ type: 'likes', id: 'b' }, wait))).value).toMatchObject({
    count: 1,
  });
});
