import { expect, it } from 'vitest';
import { counter, defineAtoll, entity } from '@atoll/schema';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { like } from '@atoll/test/simulation/harness/world-steps.js';

const regions = ['us', 'eu', 'ap'];
const add = (by: number) => ({ operations: [{ field: 'count', op: 'increment', by }] });

const deletion = { kind: 'delete', operations: [] } as const;

/**
 * ap has deleted a count of 1,000. Concurrently us has added 100, eu 10, and then both have executed one
 * command that adds 1.
 */
async function partitioned(onDelete: 'update-wins' | 'delete-wins'): Promise<MemoryWorld> {
  const schema = defineAtoll({ entities: { likes: entity({ fields: { count: counter() }, onDelete }) } });
  const world = await MemoryWorld.started({ regions, types: schema.entityTypes, shards: 1 });
  await like(world, 'us', 'a', add(1_000));
  await world.converged();
  world.links.isolate('us', ['eu', 'ap']);
  world.links.isolate('eu', ['ap']);
  await like(world, 'ap', 'a', deletion);
  await like(world, 'us', 'a', add(100));
  await like(world, 'eu', 'a', add(10));
  const mutationId = world.newMutationId('us');
  for (const region of ['us', 'eu']) await like(world, region, 'a', { ...add(1), mutationId });
  return world;
}

async function editsAfterHealing(world: MemoryWorld) {
  world.links.healAll();
  await world.converged();
  const query = { state: 'open', type: 'likes', id: 'a', limit: 9 } as const;
  const { conflicts } = await world.run(world.region('us').conflicts.page(query));
  return conflicts.flatMap(({ sides }) => sides).filter(({ kind }) => kind === 'update');
}

it.each(['update-wins', 'delete-wins'] as const)(
  'gives a retried edit the writes before each of its attempts as its value, under %s',
  async (onDelete) => {
    const edits = await editsAfterHealing(await partitioned(onDelete));
    expect(edits).toMatchObject([{ value: { count: 1_111 }, changes: [{ change: { by: 1 } }] }]);
  },
);

it('lists a lost edit without changes if another attempt of it may have been restored', async () => {
  const world = await partitioned('delete-wins');
  world.links.heal('us', 'ap');
  world.links.heal('ap', 'us');
  await world.clock.until(() => world.cursorOf('ap', 'us', 'likes', 'a').applied === 3, 'ap has the edit');
  await like(world, 'ap', 'a', { ...add(1_101), isRestoring: true });
  expect(await editsAfterHealing(world)).toMatchObject([{ kept: false, changes: [] }]);
});
