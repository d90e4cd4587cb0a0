import { describe, expect, it } from 'vitest';
import { formatDot } from '@atoll/core/clocks/dot.js';
import { boundedCounter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import type { Command, FieldOperation } from '../ports/commands.js';

const name = lastWriterWins();
const fields = { name, units: boundedCounter({ min: 0 }) };
const { entityTypes: types } = defineAtoll({
  entities: {
    stock: entity({ fields }),
    article: entity({ fields, onDelete: 'delete-wins' }),
    offer: entity({ fields, historyDays: 7, expires: true }),
    quota: entity({ fields: { units: boundedCounter({ min: 0, max: 100 }) } }),
    credit: entity({ fields: { units: boundedCounter({ min: -31 }) } }),
    account: entity({
      fields: { name, units: boundedCounter({ min: 0, max: 100 }) },
      consistency: 'strong',
      partitionBy: { idBefore: ':' },
    }),
  },
});
const regions = ['us', 'eu', 'ap'];
const wait = { maxWaitMillis: 8_000 };

const add = (by: number) => ({ field: 'units', op: 'increment', by });
const spend = (by: number) => ({ field: 'units', op: 'spend', by });
const reserve = (by: number, forMillis: number) => ({ field: 'units', op: 'reserve', by, forMillis });
const rename = { field: 'name', op: 'set', value: 'tea' };
const insufficient = { code: 'insufficient_escrow' };

async function start(type: string, options: Partial<MemoryWorldOptions> = {}) {
  const world = await MemoryWorld.started({ regions, types, shards: 1, ...options });
  const entity = { type, id: 'p:1' };
  const send = (region: string, command: Partial<Command>) =>
    world.run(
      world.region(region).commands.handle({ entity, kind: 'update', operations: [], ...command }, wait),
    );
  const change = (region: string, operation: FieldOperation, more: Partial<Command> = {}) =>
    send(region, { operations: [operation], ...more });
  const read = (region: string, id = entity.id) =>
    world.run(world.region(region).reader.read({ type, id }, wait));
  const unitsIn = async (region: string, id?: string) =>
    (await read(region, id)).value?.['units'] as { readonly escrowHere: number } | undefined;
  const others = (region: string) => regions.filter((one) => one !== region);
  const isolate = (region: string) => {
    world.links.isolate(region, others(region));
    return (): void => {
      for (const other of others(region)) {
        world.links.heal(region, other);
        world.links.heal(other, region);
      }
    };
  };
  const lead = async (region: string) => {
    await world.run(world.region(region).leaderAdmin.handover(0, region, false));
    await world.converged();
  };
  const row = (region: string) => world.databases.get(region)!.entities.get(`${type}/${entity.id}`);
  return { world, entity, send, change, read, unitsIn, isolate, lead, row };
}

describe('the bookkeeping of a bounded counter', () => {
  it.each([
    ['a transfer', 'stock'],
    ['an expired reservation', 'stock'],
    ['a transfer', 'article'],
  ])('neither revives a deleted entity nor conflicts with the delete (%s, %s)', async (kind, type) => {
    const { world, send, change, isolate, row } = await start(type);
    await change('us', add(30));
    if (kind !== 'a transfer') await change('us', reserve(1, 2_000));
    await world.clock.advance(1_000);
    const heal = isolate('eu');
    await send('eu', { kind: 'delete' });
    if (kind === 'a transfer') await world.run(world.region('us').escrowAdmin.drain('ap', true));
    await world.clock.advance(2_000);
    heal();
    await world.converged();
    for (const region of regions)
      expect([row(region)?.value, row(region)?.conflicts]).toEqual([null, undefined]);
  });

  it.each(
    ['refund', 'confirm', 'cancel', 'note'].flatMap((op) => ['stock', 'article'].map((type) => [op, type])),
  )('leaves a concurrently deleted entity deleted when a sale ends (%s, %s)', async (op, type) => {
    const { world, send, change, isolate, row } = await start(type);
    await change('us', add(30));
    const { dot, shard } = await change('us', reserve(1, 60_000));
    await change('us', spend(1));
    await world.converged();
    const heals = regions.map(isolate);
    await send('eu', { kind: 'delete' });
    const argument: object = op === 'refund' ? { by: 1 } : { reservation: formatDot(dot, shard) };
    const operations = op === 'note' ? [] : [{ field: 'units', op, ...argument }];
    // Two attempts make each region replay the log.
    for (const region of op === 'refund' || op === 'note' ? ['us', 'ap'] : ['us'])
      await send(region, { operations, ifMatch: 'exists', mutationId: 'end-of-sale' });
    for (const heal of heals) heal();
    await world.converged();
    for (const region of regions)
      expect([row(region)?.value, row(region)?.conflicts]).toEqual([null, undefined]);
  });

  it.each([
    ['counts each of them', false, { value: 33 }],
    ['leaves the entity deleted after a concurrent delete', true, undefined],
  ])('takes refunds from all regions during a network partition, and %s', async (_name, deletes, units) => {
    const { world, send, change, isolate, unitsIn, row } = await start('stock');
    await change('us', add(30));
    await world.clock.advance(1_000);
    for (const region of regions) await change(region, spend(1));
    await world.converged();
    const heals = regions.map(isolate);
    for (const [index, region] of regions.entries())
      await change(region, { field: 'units', op: 'refund', by: index + 1 });
    if (deletes) await send('eu', { kind: 'delete' });
    for (const heal of heals) heal();
    await world.converged();
    for (const region of regions) {
      expect(await unitsIn(region)).toEqual(units && expect.objectContaining(units));
      expect(row(region)?.conflicts).toBeUndefined();
    }
  });

  it.each([
    ['stock', { name: null, units: expect.objectContaining({ value: 0 }) }],
    ['article', undefined],
  ])(
    'leaves a spend in conflict with a concurrent delete, also after its refund (%s)',
    async (type, value) => {
      const { world, send, change, isolate, read, row } = await start(type);
      await send('us', { operations: [rename, add(30)] });
      await world.converged();
      const heal = isolate('eu');
      await send('eu', { kind: 'delete' });
      await change('us', spend(1));
      await change('us', { field: 'units', op: 'refund', by: 1 });
      heal();
      await world.converged();
      for (const region of regions)
        expect([(await read(region)).value, row(region)?.conflicts]).toEqual([value, '{"*":1}']);
    },
  );

  it('adds the units of a refund, within the bounds and only to an entity that exists', async () => {
    const { change, unitsIn } = await start('quota');
    const refund = (by: number) => change('eu', { field: 'units', op: 'refund', by });
    await expect(refund(1)).rejects.toMatchObject({ code: 'precondition_failed' });
    const { session } = await change('us', add(10));
    await change('eu', { field: 'units', op: 'refund', by: 5 }, { session });
    await expect(refund(86)).rejects.toMatchObject(insufficient);
    expect(await unitsIn('eu')).toMatchObject({ value: 15 });
  });

  it('lets a client create an entity whose initial escrow has to be claimed', async () => {
    const { change, unitsIn } = await start('quota');
    await change('us', add(10), { ifMatch: 'absent' });
    expect(await unitsIn('us')).toMatchObject({ value: 10 });
  });

  it('is not announced as the delete of an entity that is being created', async () => {
    const { world, change } = await start('quota');
    const causes: string[] = [];
    const feed = world.region('us').feeds.follow({}, async ({ cause }) => void causes.push(cause));
    await world.run(feed.started);
    await change('us', add(1));
    await world.clock.advance(1_000);
    expect(causes).toEqual(['local']);
  });

  it('creates no entity for a rejected write, and a drain still finds the claim', async () => {
    const { world, change, read } = await start('quota');
    await expect(change('us', add(101))).rejects.toMatchObject(insufficient);
    expect((await read('us')).value).toBeUndefined();
    expect(await world.run(world.region('us').escrowAdmin.drain('eu', false))).toMatchObject({
      counters: [{ region: 'us' }],
    });
  });

  it.each(['stock', 'account'])('fails no If-Match, unlike the write of a client (%s)', async (type) => {
    const { world, change } = await start(type);
    await change('us', add(30));
    const { seen } = await change('us', reserve(1, 500));
    await world.clock.advance(3_000);
    await change('eu', spend(25), { ifMatch: [seen], observed: seen });
    await expect(change('eu', rename, { ifMatch: [seen] })).rejects.toMatchObject({
      code: 'precondition_failed',
    });
  });

  it('fails no If-Match if it was concurrent with an erasure', async () => {
    const { world, send, change, isolate, row } = await start('stock');
    await change('us', add(30));
    await world.clock.advance(1_000);
    const heal = isolate('eu');
    await send('eu', { kind: 'erase' });
    const { seen } = await change('eu', rename, { ifMatch: 'absent' });
    await world.run(world.region('us').escrowAdmin.drain('ap', true));
    heal();
    await world.converged();
    expect(row('us')?.state).toBe(row('eu')?.state);
    await change('eu', rename, { ifMatch: [seen] });
  });

  it('does not delay the expiry of the entity', async () => {
    const short = { retentionCheckMillis: 250, watermarkMillis: 500, historyDayMillis: 500 };
    const { world, change, read } = await start('offer', {
      timing: new Map(regions.map((one) => [one, short])),
    });
    await change('us', add(90));
    for (let second = 1; second <= 12; second += 1) await change('us', reserve(1, second * 1_000));
    await world.clock.advance(11_000);
    expect((await read('us')).value).toBeUndefined();
  });
});

describe('shares of a bounded counter', () => {
  it.each([
    [1_000, {}],
    [30, { escrowSharesMax: 4, bookkeepingEntitiesMax: 10 }],
  ])('reach every region after an import of %i entities, with the limits %j', async (length, limits) => {
    const { world, unitsIn } = await start('stock', { limits });
    const ids = Array.from({ length }, (_, id) => String(id));
    const stock = (id: string) =>
      world
        .region('us')
        .commands.handle({ entity: { type: 'stock', id }, kind: 'update', operations: [add(30)] }, wait);
    await world.run(Promise.all(ids.map(stock)));
    await world.clock.advance(5_000);
    for (const id of ids) expect(await unitsIn('eu', id)).toEqual({ value: 30, escrowHere: 10 });
    expect(world.count('escrow_requests_total')).toBe(2 * ids.length);
  });

  it('are requested when the units become stable, also after a restart', async () => {
    const { world, change, unitsIn, isolate } = await start('stock');
    const heal = isolate('ap');
    await change('us', add(30), { mutationId: 'without a region' });
    await world.clock.advance(5_000);
    await world.restart('eu');
    heal();
    await world.clock.advance(10_000);
    for (const region of regions) expect(await unitsIn(region)).toEqual({ value: 30, escrowHere: 10 });
  });

  it('stay for some time where a client has transferred them', async () => {
    const timing = new Map([['us', { escrowPlacedMillis: 8_000 }]]);
    const { world, change, unitsIn } = await start('stock', { timing });
    await change('us', add(30));
    await world.clock.advance(1_000);
    await change('us', { field: 'units', op: 'transfer', to: 'eu', by: 10 });
    for (const escrowHere of [0, 10]) {
      await world.clock.advance(5_000);
      expect(await unitsIn('us')).toEqual({ value: 30, escrowHere });
    }
  });

  it('include the initial escrow', async () => {
    const { world, change, unitsIn } = await start('credit');
    await change('us', spend(1));
    await world.clock.advance(5_000);
    expect(await unitsIn('eu')).toEqual({ value: -1, escrowHere: 10 });
  });

  it('do not move between regions that both have too few', async () => {
    const { world, change, isolate } = await start('stock');
    await change('us', add(3));
    await world.clock.advance(1_000);
    await change('us', add(300), { mutationId: 'without a region' });
    await world.converged();
    isolate('us');
    await world.clock.advance(10_000);
    const requests = world.count('escrow_requests_total');
    await world.clock.advance(20_000);
    expect(world.count('escrow_requests_total')).toBe(requests);
  });

  it('do not reach a drained region, also after its restart, until an operator resumes them', async () => {
    const { world, change, unitsIn } = await start('stock');
    const sharesInEu = async () => {
      await world.clock.advance(10_000);
      return [(await unitsIn('eu'))?.escrowHere, (await unitsIn('eu', 'new'))?.escrowHere];
    };
    await change('us', add(31));
    await world.clock.advance(2_000);
    await world.run(world.region('eu').escrowAdmin.drain('us', true));
    await world.restart('eu');
    await change('us', add(30), { entity: { type: 'stock', id: 'new' } });
    await change('eu', spend(1));
    expect(await sharesInEu()).toEqual([0, 0]);
    expect(await world.run(world.region('eu').escrowAdmin.resume(false))).toEqual({ wasDrained: true });
    expect(await sharesInEu()).toEqual([0, 0]);
    await world.run(world.region('eu').escrowAdmin.resume(true));
    expect(await sharesInEu()).toEqual([10, 10]);
  });
});

describe('a bounded counter of a strong type', () => {
  it('INV-12: has all its units under each leader, and stays within its bounds', async () => {
    const { world, change, unitsIn, lead } = await start('account');
    await change('us', rename);
    await lead('us');
    await change('us', add(20));
    await lead('eu');
    await change('ap', spend(1));
    await expect(change('us', spend(20))).rejects.toMatchObject(insufficient);
    await expect(change('us', add(82))).rejects.toMatchObject(insufficient);
    await change('us', add(81));
    await world.clock.advance(1_000);
    for (const region of regions) expect(await unitsIn(region)).toEqual({ value: 100, escrowHere: 100 });
    expect(world.count('escrow_requests_total')).toBe(0);
  });

  it('needs only a majority, also after a delete', async () => {
    const { world, send, change, unitsIn, isolate, lead } = await start('account');
    await change('us', rename);
    await lead('us');
    isolate('ap');
    await change('eu', add(20));
    await send('eu', { kind: 'delete' });
    await change('eu', add(5), { ifMatch: 'absent' });
    await change('eu', spend(2));
    await world.clock.advance(1_000);
    expect(await unitsIn('us')).toMatchObject({ value: 3 });
  });

  it('has reservations that the next leader confirms and expires', async () => {
    const { world, change, unitsIn, isolate, lead } = await start('account');
    await change('us', add(20));
    await lead('us');
    const { dot, shard } = await change('eu', reserve(5, 60_000));
    await change('eu', reserve(3, 2_000));
    isolate('us');
    await world.clock.advance(20_000);
    await change('eu', { field: 'units', op: 'confirm', reservation: formatDot(dot, shard) });
    await world.clock.advance(1_000);
    expect(await unitsIn('ap')).toEqual({ value: 15, escrowHere: 15 });
  });

  it('rejects a whole transaction that would overdraw it', async () => {
    const { world, change, unitsIn } = await start('account');
    await change('us', add(20));
    const pay = (by: number) =>
      change('eu', spend(by), {
        also: [{ entity: { type: 'account', id: 'p:2' }, kind: 'update', operations: [add(by)] }],
      });
    await pay(15);
    await expect(pay(6)).rejects.toMatchObject(insufficient);
    await world.clock.advance(1_000);
    expect([await unitsIn('ap'), await unitsIn('ap', 'p:2')]).toMatchObject([{ value: 5 }, { value: 15 }]);
  });

  it('cannot be transferred, or moved to eventual', async () => {
    const { world, change } = await start('account');
    await change('us', add(20));
    const move = { type: 'account', to: 'eventual', isAbort: false, dryRun: false } as const;
    await expect(world.run(world.region('us').typeAdmin.move(move, wait))).rejects.toMatchObject({
      code: 'level_not_available',
    });
    await expect(change('us', { field: 'units', op: 'transfer', to: 'eu', by: 1 })).rejects.toMatchObject({
      code: 'unknown_operation',
    });
  });
});

it.each([
  ['account', 'eventual', 'strong'],
  ['stock', 'strong', 'eventual'],
] as const)(
  'rejects a bounded counter that was added to %s after a move to %s, until the type is back',
  async (type, moved, declared) => {
    const earlier = new Map([
      [type, { ...types.get(type)!, fields: new Map([['name', { policy: name.policy }]]) }],
    ]);
    const releases = new Map(regions.map((region) => [region, earlier]));
    const { world, change } = await start(type, { releases });
    const move = (to: typeof moved) =>
      world.run(world.region('us').typeAdmin.move({ type, to, isAbort: false, dryRun: false }, wait));
    await move(moved);
    releases.clear();
    for (const region of regions) await world.restart(region);
    await expect(change('us', add(1))).rejects.toThrow(`move it back to ${declared}`);
    await move(declared);
    await change('us', add(1));
  },
);

it('cancels an expired reservation soon after a wall clock that was behind is corrected', async () => {
  const { world, change, unitsIn } = await start('stock', {
    limits: { escrowSharesMax: 0 },
    skewMillis: new Map(),
  });
  await change('us', add(3));
  await change('us', reserve(3, 1_000));
  world.setSkew('us', -500_000);
  await world.clock.advance(2_000);
  world.setSkew('us', 0);
  await world.clock.advance(15_000);
  expect(await unitsIn('us')).toMatchObject({ escrowHere: 3 });
});
