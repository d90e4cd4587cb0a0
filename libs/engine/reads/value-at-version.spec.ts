import { expect, it } from 'vitest';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import type { FieldOperation } from '../ports/commands.js';

it('computes the value without a delete from the edits of two regions, of which one has set a counter', async () => {
  const { entityTypes: types } = defineAtoll({
    entities: { cart: entity({ fields: { tea: counter(), jam: counter() } }) },
  });
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], types, shards: 1 });
  const cart = { type: 'cart', id: 'a' };
  const write = (region: string, kind: 'update' | 'delete', ...operations: FieldOperation[]) =>
    world.run(
      world.region(region).commands.handle({ entity: cart, kind, operations }, { maxWaitMillis: 5_000 }),
    );
  const add = (field: string, by: number) => ({ field, op: 'increment', by });
  await write('us', 'update', add('tea', 5), add('jam', 5));
  await world.converged();
  world.links.isolate('us', ['eu', 'ap']);
  world.links.isolate('eu', ['ap']);
  await write('us', 'update', add('jam', 10));
  await write('us', 'delete');
  await write('eu', 'update', { field: 'tea', op: 'reset', to: 2 }, add('jam', 1));
  await write('ap', 'update', add('tea', 1), add('jam', 1));
  world.links.healAll();
  await world.converged();
  const { conflicts } = await world.run(
    world.region('us').conflicts.page({ ...cart, state: 'open', limit: 9 }),
  );
  expect(conflicts).toMatchObject([{ removed: { tea: 5, jam: 15 }, withoutDelete: { tea: 3, jam: 17 } }]);
});
