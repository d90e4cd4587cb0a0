import { beforeEach, describe, expect, it } from 'vitest';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  custom,
  lastWriterWins,
  orderedStatus,
} from '@atoll/core/crdt/policies.js';
import type { AnyPolicy, ValueSchema } from '@atoll/core/crdt/policy.js';
import type { EntityType, EntityTypes } from '@atoll/core/entity/entity-type.js';
import { describeType } from '@atoll/core/entity/type-compatibility.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import { MemoryEventLog } from '@atoll/adapters/memory/memory-event-log.js';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { storedEventsOf } from '@atoll/test/simulation/harness/stored-events.js';
import type { Command } from '../ports/commands.js';
import type { RegionPorts } from '../ports/region-ports.js';
import { decodeRequest, encodeResponse } from '../protocol/messages.js';

type Fields = Readonly<Record<string, AnyPolicy>>;

const typeOf = (name: string, fields: Fields, more: Partial<EntityType> = {}): EntityType => ({
  name,
  schemaVersion: 1,
  onDelete: 'update-wins',
  consistency: 'eventual',
  ...more,
  fields: new Map(Object.entries(fields).map(([field, policy]) => [field, { policy }])),
});
const release = (...types: readonly EntityType[]): EntityTypes =>
  new Map(types.map((type) => [type.name, type]));

const oldFields = { title: lastWriterWins(), state: orderedStatus(['draft', 'sent']) };
const newFields = {
  ...oldFields,
  state: orderedStatus(['draft', 'checked', 'sent']),
  tags: addWinsSet(),
  stock: boundedCounter({ min: 0 }),
};
const old = release(typeOf('note', oldFields));
const next = release(typeOf('note', newFields, { schemaVersion: 2 }), typeOf('likes', { count: counter() }));
const longest = custom({
  name: 'longest',
  version: 1,
  operations: ['write'],
  initial: '',
  decide: () => ({ change: 'x' }),
  apply: (value: string, change: string) => (change.length > value.length ? change : value),
});
const regions = ['us', 'eu', 'ap'];

let releases: Map<string, EntityTypes>;
let world: MemoryWorld;

const wait = { maxWaitMillis: 5_000 };
const note = { type: 'note', id: '1' };
const set = (field: string, value: string): Command['operations'][number] => ({ field, op: 'set', value });

const advance = (to: string): Command['operations'][number] => ({ field: 'state', op: 'advance', to });

async function writeTo(
  entity: EntityRef,
  region: string,
  ...operations: Command['operations']
): Promise<void> {
  await world.run(world.region(region).commands.handle({ entity, kind: 'update', operations }, wait));
  await world.clock.advance(100);
}

const write = (region: string, ...operations: Command['operations']): Promise<void> =>
  writeTo(note, region, ...operations);

async function deploy(region: string, types: EntityTypes): Promise<void> {
  releases.set(region, types);
  await world.restart(region);
}

/** What every region shows, which must be the same, and how many events it has quarantined. */
async function everywhere(entity = note): Promise<unknown> {
  await world.clock.advance(5_000);
  const shown = await Promise.all(
    regions.map(async (region) => {
      const { value } = await world.run(world.region(region).reader.read(entity, { maxWaitMillis: 1_000 }));
      const { stock, ...shared } = value ?? {};
      // The rest of a bounded counter is what this region may spend.
      const units = typeof stock === 'object' && stock !== null && 'value' in stock ? stock.value : undefined;
      return {
        value: units === undefined ? shared : { ...shared, stock: units },
        quarantined: (
          await world.run(world.region(region).log.shards.unapplied({ limit: 100, isQuarantined: true }))
        ).length,
      };
    }),
  );
  for (const one of shown) expect(one).toEqual(shown[0]);
  return shown[0];
}

beforeEach(async () => {
  releases = new Map(regions.map((region) => [region, old]));
  world = await MemoryWorld.started({ regions, shards: 2, releases });
  await write('us', set('title', 'first'));
  await world.converged();
});

const operationsOfUs: Command['operations'] = [
  set('title', 'second'),
  { field: 'state', op: 'advance', to: 'checked' },
  { field: 'tags', op: 'add', element: 'red' },
  { field: 'stock', op: 'increment', by: 5 },
];

describe('a release in one region', () => {
  it('writes fields, statuses and types that the others show before they have it', async () => {
    await deploy('us', next);
    await write('us', ...operationsOfUs);
    const likes = { type: 'likes', id: '1' };
    await world.run(
      world.region('us').commands.handle(world.incrementCommand('likes', '1', 2), { maxWaitMillis: 5_000 }),
    );
    await write('eu', set('title', 'third'));
    await world.clock.advance(5_000);
    expect(await everywhere()).toMatchObject({
      value: { title: 'third', state: 'checked', tags: ['red'], stock: 5 },
      quarantined: 0,
    });
    expect(await everywhere(likes)).toEqual({ value: { count: 2 }, quarantined: 0 });
  });

  it('can be taken back, and deployed again', async () => {
    await deploy('us', next);
    await write('us', ...operationsOfUs);
    for (const region of regions) {
      await deploy(region, old);
      await write(region, set('title', `old ${region}`));
    }
    expect(await everywhere()).toMatchObject({ value: { title: 'old ap', tags: ['red'] }, quarantined: 0 });
    for (const region of regions) await deploy(region, next);
    await write('ap', { field: 'tags', op: 'add', element: 'blue' });
    expect(await everywhere()).toMatchObject({
      value: { title: 'old ap', state: 'checked', tags: ['blue', 'red'] },
      quarantined: 0,
    });
  });

  it('can be taken back before the others have received it', async () => {
    world.links.isolate('us', regions);
    await deploy('us', next);
    await write('us', ...operationsOfUs);
    await deploy('us', old);
    world.links.reconnect('us', regions);
    await world.clock.advance(10_000);
    expect(await everywhere()).toEqual({
      value: { title: 'second', state: 'checked', tags: ['red'], stock: 5 },
      quarantined: 0,
    });
  });

  it('marks events with the schema version of its code, also after it was taken back', async () => {
    await deploy('us', next);
    await everywhere();
    await write('us', set('title', 'new release'));
    await write('eu', set('title', 'old release'));
    await deploy('us', old);
    await write('us', set('title', 'taken back'));
    await everywhere();
    const events = await storedEventsOf(
      new MemoryEventLog(world.databases.get('ap')!),
      note,
      world.shardOf('note', '1'),
    );
    const versions = events.map((event) => [event.dot.actor, event.schemaVersion]);
    expect(versions).toEqual([
      ['eu~1', 1],
      ['us~1', 1],
      ['us~1', 2],
      ['us~1', 1],
    ]);
  });

  it('renames a field: all regions show both, and each writes the one that it declares', async () => {
    await deploy('us', release(typeOf('note', { heading: lastWriterWins(), state: oldFields.state })));
    await write('us', set('heading', 'renamed'));
    await expect(write('us', set('title', 'removed'))).rejects.toMatchObject({ code: 'unknown_field' });
    await write('eu', set('title', 'still declared'));
    expect(await everywhere()).toEqual({
      value: { heading: 'renamed', title: 'still declared', state: 'draft' },
      quarantined: 0,
    });
  });

  it('reaches a region with an empty database, also when no code declares it any more', async () => {
    await deploy('us', next);
    await write('us', ...operationsOfUs);
    await world.run(world.region('us').commands.handle(world.incrementCommand('likes', '1', 2), wait));
    await deploy('us', old);
    await world.converged();
    const nowMillis = (): number => world.clock.wallMillis();
    const empty = new MemoryDatabase({ region: 'eu', actor: 'eu~empty', shards: 2, nowMillis });
    await world.restore('eu', empty.withActor('eu~2', ['eu~1']));
    await world.clock.until(() => world.region('eu').lifecycle.rejection === undefined, 'eu has joined');
    expect(await everywhere()).toEqual({
      value: { title: 'second', state: 'checked', tags: ['red'], stock: 5 },
      quarantined: 0,
    });
    expect(await everywhere({ type: 'likes', id: '1' })).toEqual({ value: { count: 2 }, quarantined: 0 });
  });

  it('alone accepts writes of its fields and types; the error of the others names it', async () => {
    await deploy('us', next);
    await everywhere();
    await expect(write('eu', { field: 'tags', op: 'add', element: 'red' })).rejects.toMatchObject({
      code: 'unknown_field',
      message: expect.stringMatching(/note\.tags.* The release in us does\./) as string,
    });
    const command = world.incrementCommand('likes', '1', 2);
    await expect(
      world.run(world.region('eu').commands.handle(command, { maxWaitMillis: 5_000 })),
    ).rejects.toMatchObject({ code: 'unknown_field' });
    await expect(
      world.run(
        world
          .region('eu')
          .commands.handle({ ...command, kind: 'delete', operations: [] }, { maxWaitMillis: 5_000 }),
      ),
    ).rejects.toMatchObject({ code: 'unknown_type' });
    // The share of a region whose clients cannot use it would be locked.
    await write('us', { field: 'stock', op: 'increment', by: 30 });
    await world.clock.advance(10_000);
    world.links.isolate('us', regions);
    await write('us', { field: 'stock', op: 'spend', by: 30 });
  });

  it('with a custom policy holds back only the entities in which it was written', async () => {
    await deploy('us', release(typeOf('note', { ...oldFields, longest })));
    await write('us', { field: 'longest', op: 'write' });
    const other = { type: 'note', id: '2' };
    const command: Command = { entity: other, kind: 'update', operations: [set('title', 'free')] };
    await world.run(world.region('us').commands.handle(command, { maxWaitMillis: 5_000 }));
    await world.clock.advance(5_000);
    for (const region of ['eu', 'ap']) {
      const read = await world.run(world.region(region).reader.read(other, { maxWaitMillis: 1_000 }));
      expect(read.value).toMatchObject({ title: 'free' });
      const rows = await world.run(
        world.region(region).log.shards.unapplied({ limit: 100, isQuarantined: true }),
      );
      expect(rows.map(({ entity, reason }) => [entity.id, reason])).toEqual([['1', 'unknown_field']]);
    }
    for (const region of ['eu', 'ap']) await deploy(region, releases.get('us')!);
    expect(await everywhere()).toMatchObject({ value: { longest: 'x' }, quarantined: 0 });
  });
});

it('other regions learn the release of one process from another process of its region', async () => {
  releases.set('us#2', next);
  await world.start('us', 2);
  await world.clock.advance(10_000);
  const ids = Array.from({ length: 8 }, (_, id) => String(id));
  // The process with the new release owns one of the shards.
  const written = await Promise.allSettled(
    ids.map((id) =>
      world.run(world.region('us#2').commands.handle(world.incrementCommand('likes', id, 1), wait)),
    ),
  );
  const own = ids.filter((_, at) => written[at]?.status === 'fulfilled');
  expect(own.length).toBeGreaterThan(0);
  for (const id of own)
    expect(await everywhere({ type: 'likes', id })).toEqual({ value: { count: 1 }, quarantined: 0 });
});

it('a process of the release before takes over the shards in which a new field was written', async () => {
  const notes = Array.from({ length: 8 }, (_, id) => ({ type: 'note', id: `n${id}` }));
  // No other region can describe the field to the process of the release before.
  world.links.isolate('us', ['eu', 'ap']);
  releases.set('us#2', next);
  await world.start('us', 2);
  await world.clock.advance(10_000);
  const { owned } = await world.run(world.region('us#2').status.readLocal());
  const isOwned = ({ type, id }: EntityRef): boolean => owned.includes(world.shardOf(type, id));
  const [ofNew, ofOld] = [notes.find(isOwned)!, notes.find((one) => !isOwned(one))!];
  const add = { field: 'tags', op: 'add', element: 'red' };
  await writeTo(ofNew, 'us', add);
  await expect(writeTo(ofOld, 'us#2', add)).rejects.toMatchObject({ code: 'unknown_field' });
  await world.run(world.region('us#2').stop());
  await world.clock.advance(10_000);
  await writeTo(ofNew, 'us', set('title', 'taken over'));
  world.links.reconnect('us', ['eu', 'ap']);
  await world.clock.advance(10_000);
  expect(await everywhere(ofNew)).toMatchObject({
    value: { title: 'taken over', tags: ['red'] },
    quarantined: 0,
  });
});

describe('a strong type', () => {
  const seat = { type: 'seat', id: '1' };
  const withSeats = (fields: Fields): EntityTypes =>
    release(typeOf('note', oldFields), typeOf('seat', fields, { consistency: 'strong' }));
  const first = withSeats({ guest: lastWriterWins() });
  const second = withSeats({ guest: lastWriterWins(), meal: lastWriterWins() });

  async function lead(region: string): Promise<void> {
    await world.clock.advance(10_000);
    await world.run(world.region(region).leaderAdmin.handover(world.shardOf('seat', '1'), region, false));
    await world.clock.advance(1_000);
  }

  it('is written in any region as the release of the leader declares it', async () => {
    for (const region of regions) await deploy(region, first);
    await deploy('us', second);
    await lead('eu');
    await expect(writeTo(seat, 'us', set('meal', 'fish'))).rejects.toMatchObject({ code: 'unknown_field' });
    await lead('us');
    await writeTo(seat, 'ap', set('meal', 'rice'));
    await lead('eu');
    await writeTo(seat, 'ap', set('guest', 'Ann'));
    expect(await everywhere(seat)).toEqual({ value: { guest: 'Ann', meal: 'rice' }, quarantined: 0 });
  });

  it('can be the first one, and is confirmed by regions that do not declare it', async () => {
    await deploy('us', first);
    await lead('us');
    await writeTo(seat, 'us', set('guest', 'Ann'));
    await deploy('us', old);
    expect(await everywhere(seat)).toEqual({ value: { guest: 'Ann' }, quarantined: 0 });
  });
});

it('two releases insert different statuses at one place: a release with both ends the dispute', async () => {
  const withStatuses = (...inserted: readonly string[]): EntityTypes =>
    release(typeOf('note', { ...oldFields, state: orderedStatus(['draft', ...inserted, 'sent']) }));
  for (const region of ['us', 'eu']) world.links.isolate(region, regions);
  await deploy('us', withStatuses('checked'));
  await deploy('eu', withStatuses('packed'));
  await write('us', advance('checked'));
  await write('eu', advance('packed'));
  for (const region of ['us', 'eu']) world.links.reconnect(region, regions);
  await world.clock.advance(10_000);
  for (const region of ['us', 'eu'])
    await expect(write(region, advance('sent'))).rejects.toMatchObject({ code: 'disputed_field' });
  for (const region of ['us', 'eu']) await deploy(region, withStatuses('checked', 'packed'));
  expect(await everywhere()).toMatchObject({ value: { state: 'packed' }, quarantined: 0 });
  await write('ap', advance('sent'));
  expect(await everywhere()).toMatchObject({ value: { state: 'sent' }, quarantined: 0 });
});

describe('a field that two releases declare differently', () => {
  const withTags = (tags: AnyPolicy): EntityTypes => release(typeOf('note', { ...oldFields, tags }));
  const add: Command['operations'][number] = { field: 'tags', op: 'add', element: 'red' };
  const count: Command['operations'][number] = { field: 'tags', op: 'increment', by: 1 };

  it('cannot be written in either region; everything else goes on', async () => {
    await deploy('us', withTags(addWinsSet()));
    await write('us', add);
    await everywhere();
    await deploy('eu', withTags(counter()));
    await world.clock.advance(2_000);
    for (const [region, operation] of [
      ['us', add],
      ['eu', count],
    ] as const)
      await expect(write(region, operation)).rejects.toMatchObject({
        code: 'disputed_field',
        message: expect.stringMatching(/(us and eu|eu and us) declare note\.tags differently/) as string,
      });
    await write('eu', set('title', 'goes on'));
    expect(await everywhere()).toMatchObject({ value: { title: 'goes on', tags: ['red'] }, quarantined: 0 });
  });

  it('is rejected also before the first heartbeat names the other region', async () => {
    await deploy('us', withTags(addWinsSet()));
    await write('us', add);
    await everywhere();
    world.links.isolate('eu', regions);
    await deploy('eu', withTags(counter()));
    await expect(write('eu', count)).rejects.toMatchObject({
      code: 'unknown_field',
      message: expect.stringContaining('An earlier release declared note.tags') as string,
    });
    world.links.reconnect('eu', regions);
    await world.clock.advance(10_000);
    await expect(write('eu', count)).rejects.toMatchObject({ code: 'disputed_field' });
  });

  it.each([
    ['the region that declared it later takes the other policy', 'eu', ['blue', 'red']],
    ['the region that declared it first takes the other policy', 'us', 1],
  ] as const)('can be written again when %s', async (_who, region, expected) => {
    await deploy('us', withTags(addWinsSet()));
    await write('us', add);
    await everywhere();
    await deploy('eu', withTags(counter()));
    await world.clock.advance(2_000);
    await deploy(region, releases.get(region === 'eu' ? 'us' : 'eu')!);
    await world.clock.advance(5_000);
    await write(region, region === 'eu' ? { ...add, element: 'blue' } : count);
    expect(await everywhere()).toMatchObject({ value: { tags: expected }, quarantined: 0 });
  });

  it('cannot be written in either region if the first policy is a custom one', async () => {
    await deploy('us', withTags(longest));
    await world.clock.advance(2_000);
    await deploy('eu', withTags(counter()));
    await world.clock.advance(2_000);
    await expect(write('eu', count)).rejects.toMatchObject({ code: 'disputed_field' });
    await expect(write('us', { field: 'tags', op: 'write' })).rejects.toMatchObject({
      code: 'disputed_field',
    });
  });

  it('is computed again when a region that had written it takes a custom policy', async () => {
    await deploy('us', withTags(longest));
    await world.clock.advance(2_000);
    world.links.isolate('eu', regions);
    await deploy('eu', withTags(counter()));
    await write('eu', count);
    world.links.reconnect('eu', regions);
    await world.clock.advance(10_000);
    for (const region of ['eu', 'ap']) await deploy(region, withTags(longest));
    await world.clock.advance(5_000);
    await write('eu', { field: 'tags', op: 'write' });
    expect(await everywhere()).toMatchObject({ value: { tags: 'x' }, quarantined: 0 });
  });

  it('cannot be written under a policy that a custom one has replaced', async () => {
    for (const region of ['eu', 'ap']) await deploy(region, withTags(counter()));
    world.links.isolate('us', regions);
    await deploy('us', withTags(longest));
    world.links.reconnect('us', regions);
    await world.clock.advance(10_000);
    await deploy('eu', withTags(longest));
    await world.clock.advance(5_000);
    await expect(write('ap', count)).rejects.toMatchObject({ code: 'disputed_field' });
  });

  it.each(['us', 'eu'])('has equal values when %s gives in, also if both had written it', async (region) => {
    const others = regions.filter((one) => one !== 'ap');
    world.links.isolate('us', regions);
    world.links.isolate('eu', regions);
    await deploy('us', withTags(addWinsSet()));
    await deploy('eu', withTags(counter()));
    await write('us', add);
    await write('eu', count, set('title', 'by eu'));
    for (const one of others) world.links.reconnect(one, regions);
    await world.clock.advance(10_000);
    await expect(write('us', add)).rejects.toMatchObject({ code: 'disputed_field' });
    await deploy(region, releases.get(region === 'eu' ? 'us' : 'eu')!);
    await world.clock.advance(10_000);
    expect(await everywhere()).toMatchObject({
      value: { title: 'by eu', tags: region === 'eu' ? ['red'] : 1 },
      quarantined: 0,
    });
    await write('ap', set('title', 'goes on'));
    await write(region, region === 'eu' ? { ...add, element: 'blue' } : count);
    expect(await everywhere()).toMatchObject({
      value: { title: 'goes on', tags: region === 'eu' ? ['blue', 'red'] : 2 },
      quarantined: 0,
    });
  });
});

it('a policy that was corrected before it was written holds as soon as a second region declares it', async () => {
  const withTags = (tags: AnyPolicy): EntityTypes => release(typeOf('note', { ...oldFields, tags }));
  const add = { field: 'tags', op: 'add', element: 'red' };
  await deploy('us', withTags(counter()));
  await everywhere();
  await deploy('us', old);
  await deploy('eu', withTags(addWinsSet()));
  await everywhere();
  await expect(write('eu', add)).rejects.toThrow(/another policy.* when a second region has this release/);
  await deploy('ap', withTags(addWinsSet()));
  await everywhere();
  await write('eu', add);
  expect(await everywhere()).toMatchObject({ value: { tags: ['red'] }, quarantined: 0 });
});

it('a type that two releases declare differently is applied when the region that has not written it gives in', async () => {
  const withParcels = (more: Partial<EntityType>): EntityTypes =>
    release(typeOf('note', oldFields), typeOf('parcel', { title: lastWriterWins() }, more));
  const parcels = ['a:1', 'b:2', 'c:3', 'd:4'].map((id) => ({ type: 'parcel', id }));
  await deploy('us', withParcels({}));
  await world.clock.advance(2_000);
  await deploy('eu', withParcels({ onDelete: 'delete-wins', partitionBy: { idBefore: ':' } }));
  await world.clock.advance(2_000);
  for (const parcel of parcels) await writeTo(parcel, 'eu', set('title', 'by eu'));
  await world.clock.advance(2_000);
  expect(
    await world.run(world.region('us').log.shards.unapplied({ limit: 100, isQuarantined: true })),
  ).toHaveLength(parcels.length);
  for (const region of ['us', 'ap']) await deploy(region, releases.get('eu')!);
  for (const parcel of parcels)
    expect(await everywhere(parcel)).toEqual({ value: { title: 'by eu' }, quarantined: 0 });
});

describe('a field whose policy was replaced', () => {
  const withTags = (tags: AnyPolicy): EntityTypes => release(typeOf('note', { ...oldFields, tags }));
  const add = (element: string): Command['operations'][number] => ({ field: 'tags', op: 'add', element });
  const count: Command['operations'][number] = { field: 'tags', op: 'increment', by: 1 };

  it('is computed again without the checkpoints of the policy before', async () => {
    const limits = { rebuildEventsMax: 16 };
    world = await MemoryWorld.started({ regions, shards: 2, releases, limits });
    const writeTwice = async (title: string): Promise<void> => {
      const command: Command = {
        entity: note,
        kind: 'update',
        operations: [set('title', title)],
        mutationId: world.newMutationId('us'),
      };
      world.links.isolate('us', regions);
      for (const region of ['us', 'eu']) await world.run(world.region(region).commands.handle(command, wait));
      world.links.reconnect('us', regions);
      await world.clock.advance(10_000);
    };
    await deploy('us', withTags(addWinsSet()));
    for (let written = 0; written < 40; written += 1) await write('us', add(`tag${written}`));
    await world.clock.advance(5_000);
    await writeTwice('earlier');
    await deploy('eu', withTags(counter()));
    await world.clock.advance(5_000);
    await deploy('us', withTags(counter()));
    await world.clock.advance(5_000);
    await write('us', count);
    await writeTwice('later');
    await write('us', set('title', 'latest'));
    expect(await everywhere()).toEqual({
      value: { title: 'latest', state: 'draft', tags: 1 },
      quarantined: 0,
    });
  });

  it('is computed again although the state of another entity is damaged', async () => {
    await deploy('us', withTags(addWinsSet()));
    await write('us', add('red'));
    await everywhere();
    const rows = world.databases.get('ap')!.entities;
    const [row] = rows.values();
    const damaged = { ...row!, entity: { type: 'note', id: '0' }, state: '{}' };
    rows.set(entityKey(damaged.entity), damaged);
    await deploy('eu', withTags(counter()));
    await world.clock.advance(2_000);
    await deploy('us', withTags(counter()));
    expect(await everywhere()).toMatchObject({ value: { tags: 0 }, quarantined: 0 });
  });

  it('can be written when the region with the other policy was removed', async () => {
    await deploy('us', withTags(addWinsSet()));
    await everywhere();
    await deploy('eu', withTags(counter()));
    await everywhere();
    await expect(write('us', add('red'))).rejects.toMatchObject({ code: 'disputed_field' });
    await world.takeOut('eu');
    await write('us', add('red'));
  });

  it('is not written under the policy before by a process that takes over a shard', async () => {
    await deploy('us', withTags(addWinsSet()));
    await everywhere();
    await deploy('eu', withTags(counter()));
    await everywhere();
    world.links.isolate('us', regions);
    releases.set('us#2', withTags(counter()));
    await world.start('us', 2);
    await world.clock.advance(10_000);
    const takenOver = (): number => world.telemetry.get('us')?.counts.get('shards_taken_over_total') ?? 0;
    const before = takenOver();
    await world.run(world.region('us#2').stop());
    await world.clock.advance(10_000);
    expect(takenOver() - before).toBe(2);
  });
});

it('a value that was valid where it was written is applied everywhere, also when its time is over', async () => {
  const future: ValueSchema = {
    description: 'a time in the future',
    check: (value) =>
      Number(value) > world.clock.wallMillis()
        ? { kind: 'valid', value }
        : { kind: 'invalid', path: '', message: 'it is over' },
  };
  const types = release(typeOf('note', { ...oldFields, slots: addWinsMap(lastWriterWins(future)) }));
  for (const region of regions) await deploy(region, types);
  world.links.isolate('us', regions);
  const at = world.clock.wallMillis() + 10_000;
  await write('us', { field: 'slots', op: 'at', key: 'dentist', then: { op: 'set', value: at } });
  await world.clock.advance(20_000);
  world.links.reconnect('us', regions);
  await world.clock.advance(20_000);
  expect(await everywhere()).toMatchObject({ value: { slots: { dentist: at } }, quarantined: 0 });
});

it('a faulty region that describes ever more fields does not stop replication between the others', async () => {
  let round = 0;
  const observe = (region: string, ports: RegionPorts): RegionPorts => {
    if (region !== 'ap') return ports;
    const send = ports.peers.sendHeartbeat.bind(ports.peers);
    ports.peers.sendHeartbeat = (to, heartbeat) =>
      send(to, { ...heartbeat, typeHashes: new Map([['note', `hash ${round}`]]) });
    return ports;
  };
  world = await MemoryWorld.started({ regions, shards: 2, releases, observe });
  world.changedResponses.set('ap', (request, response) => {
    if (decodeRequest(request, testHashing).kind !== 'types') return response;
    const fields = Array.from({ length: 600 }, (_, at) => [`field${round}_${at}`, counter()] as const);
    const types = [describeType(typeOf('note', Object.fromEntries(fields)))];
    return encodeResponse({ kind: 'types', types }, testHashing);
  });
  for (round = 1; round < 4; round += 1) await world.clock.advance(300);
  world.links.isolate('ap', regions);
  await deploy('us', next);
  await write('eu', set('title', 'goes on'));
  await world.clock.advance(1_000);
  const { value } = await world.run(world.region('us').reader.read(note, wait));
  expect(value?.title).toBe('goes on');
  expect(world.region('eu').types.get('note')?.fields.size).toBe(1_000);
});

describe('a field counts as removed', () => {
  const isRemovedIn = (process: string): boolean =>
    world.region(process).types.get('note')?.fields.get('tags')?.isRemoved === true;

  it('at no time while one process of one region declares it, and in all regions after that', async () => {
    releases.set('us#2', next);
    await world.start('us', 2);
    for (let step = 0; step < 100; step += 1) {
      await world.clock.advance(100);
      expect(regions.filter(isRemovedIn)).toEqual([]);
    }
    await world.run(world.region('us#2').stop());
    await deploy('us', old);
    await world.clock.advance(5_000);
    expect(regions.filter(isRemovedIn)).toEqual(regions);
  });

  it('not in a region that starts while the only one that declares it is silent', async () => {
    await deploy('us', next);
    await everywhere();
    world.links.isolate('us', regions);
    await deploy('eu', old);
    await world.clock.advance(15_000);
    expect(regions.filter(isRemovedIn)).toEqual([]);
  });
});
