import { beforeEach, describe, expect, it } from 'vitest';
import type { Json } from '@atoll/core/encoding/json.js';
import { addWinsMap, boundedCounter, defineAtoll, entity, growOnlyCounter } from '@atoll/schema';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { removeIn } from '@atoll/test/simulation/harness/world-steps.js';
import type { Command, FieldOperation } from '../ports/commands.js';

const regions = ['us', 'eu', 'ap'];
const wait = { maxWaitMillis: 3_000 };
const ref = { type: 'show', id: '1' };
const fields = {
  seats: boundedCounter({ min: 0 }),
  boxes: boundedCounter({ min: 0, max: 100 }),
  views: growOnlyCounter(),
  byDay: addWinsMap(growOnlyCounter()),
};
const types = defineAtoll({ entities: { show: entity({ fields }) } }).entityTypes;

let world: MemoryWorld;

async function start(options: Partial<MemoryWorldOptions> = {}) {
  world = await MemoryWorld.started({ regions, types, shards: 1, hasGuards: true, ...options });
  await world.clock.advance(5_000);
}

const send = (region: string, operation: FieldOperation, more: Partial<Command> = {}) =>
  world.run(
    world
      .region(region)
      .commands.handle({ entity: ref, kind: 'update', operations: [operation], ...more }, wait),
  );
const create = (region: string, operation: FieldOperation, more: Partial<Command> = {}) =>
  send(region, operation, { ifMatch: 'absent', ...more });
const add = (by: number, field = 'seats') => ({ field, op: 'increment', by });
const set = (value: Json, more = {}) => ({ field: 'views', op: 'set', value, ...more });
const read = (region = 'us') => world.run(world.region(region).reader.read(ref, wait));
const valueOf = async (field: string) => (await read()).value?.[field];
const conflicts = async (state: 'open' | 'past') =>
  (await world.run(world.region('us').conflicts.page({ ...ref, state, limit: 10 }))).conflicts.map(
    ({ field }) => field,
  );

function cutAll() {
  for (const region of regions)
    world.links.isolate(
      region,
      regions.filter((other) => other !== region),
    );
}

async function heal() {
  world.links.healAll();
  await world.clock.advance(15_000);
}

/** Sends single units until one is rejected. */
async function countAccepted(region: string, field = 'seats', op = 'spend') {
  for (let count = 0; ; count += 1) {
    const error = await send(region, { field, op, by: 1 }).then(
      () => undefined,
      (error: unknown) => error,
    );
    if (!error) continue;
    expect(error).toMatchObject({ code: 'insufficient_escrow' });
    return count;
  }
}

describe('a bounded counter', () => {
  beforeEach(() => start());

  it.for(['seats', 'boxes'])('has 40 %s after three regions have created it with 40', async (field) => {
    cutAll();
    const sold = [];
    for (const region of regions) {
      await create(region, add(40, field));
      sold.push(await countAccepted(region, field));
    }
    await heal();
    expect([sold, await valueOf(field), await conflicts('open')]).toMatchObject([
      [13, 13, 14],
      { value: 0 },
      [],
    ]);
  });

  it('lets one region sell all units of its creation while the regions are connected', async () => {
    await create('us', add(40));
    await send('us', { field: 'seats', op: 'spend', by: 40 });
    expect(await valueOf('seats')).toMatchObject({ value: 0 });
  });

  it('keeps the room below its maximum, even after a purchase that came before the creation', async () => {
    await expect(send('us', add(101, 'boxes'))).rejects.toMatchObject({ code: 'insufficient_escrow' });
    await send('us', { field: 'boxes', op: 'transfer', to: 'eu', by: 50, of: 'increment' });
    await heal();
    cutAll();
    for (const region of ['us', 'eu']) await create(region, add(40, 'boxes'));
    await heal();
    expect(await valueOf('boxes')).toMatchObject({ value: 40 });
    expect(await countAccepted('ap', 'boxes', 'increment')).toBe(60);
  });

  it('adds two deliveries up', async () => {
    cutAll();
    for (const region of ['us', 'eu']) await send(region, add(40));
    await heal();
    expect(await valueOf('seats')).toMatchObject({ value: 80 });
  });

  it('takes the greater of two creations, with a conflict that the next sale ends', async () => {
    cutAll();
    await create('us', add(40));
    await send('us', { field: 'seats', op: 'spend', by: 1 });
    await create('eu', add(60));
    await heal();
    expect([await valueOf('seats'), await conflicts('open')]).toMatchObject([{ value: 59 }, ['seats']]);
    await send('us', { field: 'seats', op: 'spend', by: 1 });
    expect([await conflicts('open'), await conflicts('past')]).toEqual([[], ['seats']]);
  });

  it('gives a removed region no share, and takes over the one that it had', async () => {
    await create('us', add(30));
    await heal();
    await world.run(world.guarded('ap').stop());
    await world.clock.advance(15_000);
    await removeIn(world, ['us', 'eu'], 'ap');
    await world.clock.advance(5_000);
    await world.run(world.region('eu').escrowAdmin.revoke('ap', true, undefined));
    expect(await countAccepted('us')).toBe(30);
    const other = { entity: { ...ref, id: '2' } };
    await create('us', add(30), other);
    await send('us', { field: 'seats', op: 'spend', by: 30 }, other);
  });

  it('gives no share to a region whose removal has just finished', async () => {
    await world.run(world.guarded('ap').stop());
    await world.clock.advance(15_000);
    const removals = ['us', 'eu'].map((region) =>
      world.region(region).removalAdmin.remove('ap', { apply: true, waitMillis: 15_000 }),
    );
    const isRemoved = () => world.databases.get('us')!.shard(0).actors.removed.get('ap')?.isComplete === true;
    await world.clock.until(isRemoved, 'ap is removed');
    await create('us', add(40));
    await world.run(Promise.all(removals));
    expect(await countAccepted('us')).toBe(40);
  });
});

describe('while a region joins', () => {
  beforeEach(async () => {
    world = await MemoryWorld.started({ regions, types, shards: 1, hasGuards: true, notStarted: regions });
    for (const region of regions) world.databases.set(region, world.emptyDatabase(region));
    for (const region of ['us', 'eu']) await world.start(region);
    await world.clock.advance(30_000);
  });

  it('gives no share to a region that only the settings name', async () => {
    await create('us', add(40));
    expect(await countAccepted('us')).toBe(40);
  });

  it('lets no region divide among three while another still divides among two', async () => {
    await world.start('ap');
    await world.clock.until(() => world.databases.get('ap')!.shard(0).actors.isJoined, 'ap has joined');
    cutAll();
    await create('us', add(40));
    await expect(create('ap', add(40))).rejects.toMatchObject({ code: 'not_yet_stable', retryable: true });
    await heal();
    expect(await valueOf('seats')).toMatchObject({ value: 40 });
    cutAll();
    const other = { entity: { ...ref, id: '2' } };
    expect(await create('ap', add(40), other)).toMatchObject({ replayed: false });
  });
});

it('records a conflict if regions that have never met create one counter', async () => {
  world = await MemoryWorld.started({ regions, types, shards: 1, hasGuards: true, notStarted: regions });
  cutAll();
  for (const region of regions) {
    world.databases.set(region, world.emptyDatabase(region));
    await world.start(region);
  }
  await world.clock.advance(30_000);
  for (const region of ['us', 'eu']) await create(region, add(40));
  await heal();
  expect([await valueOf('seats'), await conflicts('open')]).toMatchObject([{ value: 80 }, ['seats']]);
  cutAll();
  const other = { entity: { ...ref, id: '2' } };
  for (const region of regions) await create(region, add(40), other);
  await heal();
  const { value } = await world.run(world.region('us').reader.read(other.entity, wait));
  expect(value?.seats).toMatchObject({ value: 40 });
});

it('counts a whole value once if its first attempt has the form of protocol version 1', async () => {
  const protocols = new Map([['us', { version: 2, oldest: 1 }]]);
  world = await MemoryWorld.started({ regions, types, shards: 1, protocols, notStarted: ['us'] });
  const database = world.emptyDatabase('us');
  database.protocol = { inUse: 1, isSwitched: false };
  world.databases.set('us', database);
  await world.start('us');
  await world.clock.advance(15_000);
  cutAll();
  const mutationId = world.newMutationId('us');
  for (const region of ['us', 'eu']) await create(region, set(100), { mutationId });
  expect(world.region('us').protocol.mayWrite(2)).toBe(false);
  await heal();
  expect(await valueOf('views')).toBe(100);
});

describe('a grow-only counter', () => {
  beforeEach(() => start());

  it('has 100 after three regions have created it with 100', async () => {
    cutAll();
    for (const region of regions) await create(region, set(100));
    await heal();
    expect([await valueOf('views'), await conflicts('open')]).toEqual([100, []]);
  });

  it('does so in a map too', async () => {
    cutAll();
    for (const region of regions) await create(region, { field: 'byDay', op: 'set', value: { monday: 100 } });
    await heal();
    expect(await valueOf('byDay')).toEqual({ monday: 100 });
  });

  it('keeps the greater of two whole values with a conflict, and adds a concurrent increment', async () => {
    cutAll();
    await create('us', set(100));
    await create('eu', set(50));
    await send('ap', add(1, 'views'));
    await heal();
    expect([await valueOf('views'), await conflicts('open')]).toEqual([101, ['views']]);
  });

  it.for([
    { between: set(120, { basedOn: 100 }), expected: 120 },
    { between: set(130, { basedOn: 100 }), expected: 130 },
    { between: add(1, 'views'), expected: 121 },
  ])(
    'is $expected if a write comes between the read of 100 and the save of 120',
    async ({ between, expected }) => {
      await create('us', set(90));
      const { seen: observed } = await send('us', add(10, 'views'));
      await send('us', between, { observed });
      await send('us', set(120, { basedOn: 100 }), { observed });
      expect(await valueOf('views')).toBe(expected);
    },
  );

  it('starts again after a delete', async () => {
    await create('us', set(100));
    await send('us', add(1), { kind: 'delete', operations: [] });
    await create('us', set(5));
    expect(await valueOf('views')).toBe(5);
  });
});
