import { expect, it, vi } from 'vitest';
import { MemoryWorld } from '@atoll/simulation/memory-world.js';
import { MemoryShardStore } from '@atoll/simulation/stores/memory-shard-store.js';
import type { FieldOperation } from '../ports/commands.js';

it('does not let an entity grow beyond its limit, but deletes it', async () => {
  const world = await MemoryWorld.started({ regions: ['us', 'eu'], limits: { entityBytesMax: 1_000 } });
  const entity = { type: 'likes', id: 'large' };
  const submit = (command: object) =>
    world.run(
      world
        .region('us')
        .commands.handle({ entity, kind: 'update', operations: [], ...command }, { maxWaitMillis: 5_000 }),
    );
  const increment = { operations: [{ field: 'count', op: 'increment', by: 1 }] };
  await submit(increment);
  await submit({ operations: [{ field: 'title', op: 'set', value: 'x'.repeat(1_000) }] });
  await expect(submit(increment)).rejects.toMatchObject({ code: 'too_large' });
  await submit({ kind: 'delete' });
  await submit(increment);
  await world.converged();
  const { value } = await world.run(world.region('eu').reader.read(entity, { maxWaitMillis: 5_000 }));
  expect(value).toEqual({ count: 1, title: null });
});

it.each([
  ['in memory', {}],
  ['only in the database', { cacheBytesMax: 1 }],
])('splits a batch of small changes whose entities are large together, and %s', async (_, cache) => {
  const [count, bytesEach, batchBytesMax] = [48, 10_000, 100_000];
  const limits = { ...cache, batchBytesMax };
  const world = await MemoryWorld.started({ regions: ['us'], shards: 2, limits });
  const changeAll = (operation: FieldOperation) => {
    const change = (id: number) =>
      world
        .region('us')
        .commands.handle(
          { entity: { type: 'likes', id: `${id}` }, kind: 'update', operations: [operation] },
          { maxWaitMillis: 5_000 },
        );
    return world.run(Promise.all(Array.from({ length: count }, (_, id) => change(id))));
  };
  await changeAll({ field: 'title', op: 'set', value: 'x'.repeat(bytesEach) });
  const commits = vi.spyOn(MemoryShardStore.prototype, 'commit');
  await changeAll({ field: 'count', op: 'increment', by: 1 });
  const sizes = commits.mock.calls.map(([shards]) => shards.flatMap(({ entities }) => entities).length);
  commits.mockRestore();
  expect(sizes.reduce((sum, size) => sum + size, 0)).toBe(count);
  expect(Math.max(...sizes)).toBeLessThanOrEqual(batchBytesMax / bytesEach);
});
