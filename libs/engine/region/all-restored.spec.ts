import { describe, expect, it } from 'vitest';
import { addWinsSet, counter, lastWriterWins, orderedStatus } from '@atoll/core/crdt/policies.js';
import type { AnyPolicy } from '@atoll/core/crdt/policy.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { returnTo, snapshotOf } from '@atoll/test/simulation/harness/world-steps.js';
import type { Command } from '../ports/commands.js';

const regions = ['us', 'eu', 'ap'];
const wait = { maxWaitMillis: 10_000 };
const note = { type: 'note', id: '1' };

function typeOf(
  name: string,
  fields: Record<string, AnyPolicy>,
  more: Partial<EntityType> = {},
): [string, EntityType] {
  const declared = new Map(Object.entries(fields).map(([field, policy]) => [field, { policy }]));
  return [
    name,
    { name, schemaVersion: 1, onDelete: 'update-wins', consistency: 'eventual', fields: declared, ...more },
  ];
}

const title = lastWriterWins();
const old: EntityTypes = new Map([typeOf('note', { title, state: orderedStatus(['draft', 'sent']) })]);
const next: EntityTypes = new Map([
  typeOf('note', {
    title,
    state: orderedStatus(['draft', 'checked', 'sent'], [0, 0.5, 1]),
    tags: addWinsSet(),
  }),
  typeOf('parcel', { count: counter() }, { partitionBy: { idBefore: ':' } }),
  typeOf('seat', { title }, { consistency: 'strong' }),
]);
const setTitle = (value: string) => ({ field: 'title', op: 'set', value });
const addTag = (element: string) => ({ field: 'tags', op: 'add', element });

async function started() {
  const releases = new Map(regions.map((region) => [region, old]));
  const world = await MemoryWorld.started({ regions, shards: 2, releases });
  const write = (region: string, entity: EntityRef, ...operations: Command['operations']): Promise<unknown> =>
    world.run(world.region(region).commands.handle({ entity, kind: 'update', operations }, wait));
  await write('us', note, setTitle('first'));
  await world.converged();
  const snapshots = regions.map((region) => snapshotOf(world, region));
  const deploy = async (region: string): Promise<void> => {
    releases.set(region, next);
    await world.restart(region);
    await world.clock.advance(2_000);
  };
  /** Follows the runbook, with the release before. */
  const restoreAll = async (): Promise<void> => {
    await world.converged();
    await world.run(Promise.all(regions.map((region) => world.region(region).stop())));
    for (const region of regions) releases.set(region, old);
    await Promise.all(snapshots.map((snapshot) => returnTo(world, snapshot)));
    await world.clock.until(
      () => regions.every((one) => !world.region(one).lifecycle.rejection),
      'all have joined',
    );
  };
  const expectEverywhere = async (entity: EntityRef, expected: object): Promise<void> => {
    for (const region of regions) if (releases.get(region) !== next) await deploy(region);
    for (const region of regions) {
      expect(
        await world.run(world.region(region).log.shards.unapplied({ limit: 9, isQuarantined: true })),
        region,
      ).toEqual([]);
      expect((await world.run(world.region(region).reader.read(entity, wait))).value, region).toMatchObject(
        expected,
      );
    }
  };
  return { world, write, deploy, restoreAll, expectEverywhere };
}

describe('when all databases are restored and a release is taken back, its next deploy shows', () => {
  it('its fields, and later writes to the same entity', async () => {
    const { write, deploy, restoreAll, expectEverywhere } = await started();
    await deploy('us');
    for (const tag of ['blue', 'red']) await write('us', note, addTag(tag));
    await restoreAll();
    await write('eu', note, setTitle('after'));
    await expectEverywhere(note, { title: 'after', tags: ['blue', 'red'] });
  });

  it('its statuses', async () => {
    const { write, deploy, restoreAll, expectEverywhere } = await started();
    await write('eu', { ...note, id: '2' }, { field: 'state', op: 'advance', to: 'sent' });
    await deploy('us');
    const notes = ['1', '3', '4', '5'].map((id) => ({ ...note, id }));
    for (const one of notes) await write('us', one, { field: 'state', op: 'advance', to: 'checked' });
    await restoreAll();
    for (const one of notes) await expectEverywhere(one, { state: 'checked' });
  });

  it('its types, with their partition keys', async () => {
    const { write, deploy, restoreAll, expectEverywhere } = await started();
    await deploy('us');
    const parcels = ['a:1', 'b:2', 'c:3'].map((id) => ({ type: 'parcel', id }));
    for (const parcel of parcels) await write('us', parcel, { field: 'count', op: 'increment', by: 2 });
    await restoreAll();
    for (const parcel of parcels) await expectEverywhere(parcel, { count: 2 });
  });

  it('its strong types', async () => {
    const { write, deploy, restoreAll, expectEverywhere } = await started();
    for (const region of regions) await deploy(region);
    const seat = { type: 'seat', id: '1' };
    await write('us', seat, setTitle('taken'));
    await restoreAll();
    await write('us', note, setTitle('after'));
    await expectEverywhere(seat, { title: 'taken' });
  });
});
