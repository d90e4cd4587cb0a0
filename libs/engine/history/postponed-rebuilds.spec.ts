import { expect, it, onTestFinished, vi } from 'vitest';
import { policyOf } from '@atoll/core/crdt/field-key.js';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { removeEvents } from '@atoll/adapters/memory/stores/table-rows.js';
import { like, likesIn } from '@atoll/test/simulation/harness/world-steps.js';

const entity = { type: 'likes', id: 'a' };

/** us has postponed a delete of eu, which removes five of six likes. It reads the history after `resume`. */
async function withPostponedDelete(options: Partial<MemoryWorldOptions> = {}) {
  const world = await MemoryWorld.started({
    regions: ['us', 'eu'],
    shards: 1,
    limits: { rebuildEventsMax: 2 },
    ...options,
  });
  for (let count = 0; count < 5; count += 1) await like(world, 'us');
  await world.converged();
  world.links.isolate('us', ['eu']);
  await like(world, 'us');
  await like(world, 'eu', 'a', { kind: 'delete', operations: [] });
  const resume = world.pauseHistories('us', entity.id);
  world.links.healAll();
  await world.clock.advance(5_000);
  const table = world.databases.get('us')!.shard(0);
  expect([...table.unapplied.values()]).toMatchObject([{ reason: 'rebuilding' }]);
  return { world, table, resume };
}

it.each([
  ['a pending event', 'eu~1'],
  ['an event of the history', 'us~1'],
])('reports %s that is missing, and continues when only that event is restored', async (_name, actor) => {
  const { world, table, resume } = await withPostponedDelete();
  const dot = `${actor}:0:1`;
  removeEvents(table, entity, (record) => record.actor === actor && record.seq === 1);
  resume();
  await world.clock.advance(1_000);
  const { problems } = await world.run(world.region('us').status.read());
  expect(problems.map(({ problem }) => problem)).toEqual([expect.stringContaining(`${dot} is missing`)]);
  await world.run(
    world.region('us').repair({ entity: undefined, events: [dot], from: undefined, dryRun: false }),
  );
  await world.clock.advance(1_000);
  expect(await likesIn(world, 'us')).toBe(1);
});

it('serves other entities if a policy throws during the replay for a rebuild or a checkpoint', async () => {
  const rebuild = vi.spyOn(policyOf('count:counter'), 'rebuild').mockImplementation(() => {
    throw new TypeError('a bug');
  });
  onTestFinished(() => rebuild.mockRestore());
  const { world, table, resume } = await withPostponedDelete({
    limits: { rebuildEventsMax: 2, checkpointEvents: 4 },
  });
  resume();
  await world.clock.advance(5_000);
  await like(world, 'us', 'b');
  expect(table.unapplied.size).toBe(1);
  expect(world.count('unexpected_errors_total')).toBeGreaterThan(0);
});
