import { expect, it } from 'vitest';
import { text } from '@atoll/core/crdt/policies.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { removeIn, returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import { openConflicts } from '@atoll/core/conflicts/conflicts.js';
import { storedEntities } from '@atoll/test/simulation/checks/commit-checks.js';
import type { TextState } from '@atoll/core/crdt/text/text-state.js';
import type { Command } from '../ports/commands.js';

const entity = { type: 'note', id: 'a' };
const wait = { maxWaitMillis: 2_000 };
const types: EntityTypes = new Map([
  [
    'note',
    {
      name: 'note',
      schemaVersion: 1,
      onDelete: 'update-wins',
      consistency: 'eventual',
      fields: new Map([['body', { policy: text() }]]),
    },
  ],
]);

async function start() {
  const world = await MemoryWorld.started({ regions: ['us', 'eu', 'ap'], shards: 1, types });
  const read = (region: string) => world.run(world.region(region).reader.read(entity, wait));
  const set = (region: string, value: string, more: Partial<Command>) =>
    world.run(
      world
        .region(region)
        .commands.handle(
          { entity, kind: 'update', operations: [{ field: 'body', op: 'set', value }], ...more },
          wait,
        ),
    );
  const save = async (region: string, from: string, to: string) => {
    const { value, seen } = await read(region);
    await set(region, (value!.body as string).replace(from, to), { observed: seen });
  };
  /** What these regions agree on, with the actors of the saves that they keep. */
  const agreed = async (...regions: string[]) => {
    const databases = regions.map((region) => world.databases.get(region)!);
    expect(new Set(databases.map(({ entities }) => String([...entities.values()][0]!.state))).size).toBe(1);
    const { type, state } = storedEntities(databases[0]!)[0]!;
    const { saves } = [...state.fields.values()][0] as unknown as TextState;
    return {
      body: (await read(regions[0]!)).value!.body,
      conflicts: openConflicts(type, state).length,
      kept: saves.recent.map(({ dot }) => dot.actor),
    };
  };
  await set('us', '10 mg\n\n\nday 1', { ifMatch: 'absent' });
  await world.converged();
  await world.clock.advance(5_000);
  return { world, save, agreed };
}

it('a save is kept for one of a lost region, and forgotten after the removal of that region', async () => {
  const { world, save, agreed } = await start();
  // Only ap receives the save of eu, and passes it on much later.
  world.loseRecordsTo('us', true);
  world.links.isolate('us', ['eu', 'ap']);
  await save('us', '10', '20');
  await world.clock.advance(10);
  await save('eu', '10', '30');
  await world.clock.advance(1_000);
  await world.run(world.region('eu').stop());
  world.links.isolate('eu', ['us', 'ap']);
  await world.clock.advance(10_000);
  await save('us', 'day 1', 'day 2');
  world.loseRecordsTo('us', false);
  world.links.reconnect('us', ['ap']);
  await removeIn(world, ['us', 'ap'], 'eu');
  await world.clock.advance(5_000);
  expect(await agreed('us', 'ap')).toEqual({
    body: '30 mg\n\n\nday 2',
    conflicts: 1,
    kept: ['eu~1', 'us~1', 'us~1'],
  });
  await save('ap', 'day 2', 'day 3');
  await world.clock.advance(1_000);
  expect(await agreed('us', 'ap')).toEqual({ body: '30 mg\n\n\nday 3', conflicts: 0, kept: ['ap~1'] });
});

it.each(['an empty database', 'a backup'])(
  'a region that returns with %s has the saves that are kept, and not the forgotten ones',
  async (kind) => {
    const { world, save, agreed } = await start();
    const database = kind === 'a backup' ? snapshotOf(world, 'eu') : world.emptyDatabase('eu');
    await save('eu', '10', '15');
    await world.clock.advance(5_000);
    await save('us', 'day 1', 'day 2');
    await world.converged();
    await returnTo(world, database);
    await world.clock.until(() => world.region('eu').lifecycle.rejection === undefined, 'eu has joined');
    await world.converged();
    expect(await agreed('us', 'eu', 'ap')).toEqual({
      body: '15 mg\n\n\nday 2',
      conflicts: 0,
      kept: ['us~1'],
    });
    const resume = ['us', 'eu'].map((region) => world.pauseDeliveries(region));
    for (const region of ['us', 'eu']) await save(region, '15', '150');
    for (const one of resume) one();
    await world.converged();
    expect(await agreed('us', 'eu', 'ap')).toMatchObject({ body: '150 mg\n\n\nday 2', conflicts: 0 });
    expect((await agreed('eu')).kept).toEqual(expect.arrayContaining(['eu~2', 'us~1']));
  },
);
