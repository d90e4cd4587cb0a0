import { describe, expect, it } from 'vitest';
import { includes } from '@atoll/core/clocks/version-vector.js';
import * as schema from '@atoll/schema';
import { MemoryWorld, type MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import type { Command } from '../ports/commands.js';

const fields = {
  register: schema.lastWriterWins(),
  values: schema.multiValue(),
  set: schema.addWinsSet(),
  removed: schema.removeWinsSet(),
  text: schema.text(),
};
const { entityTypes: types } = schema.defineAtoll({
  entities: {
    customer: schema.entity({ fields }),
    account: schema.entity({ fields: { register: fields.register }, consistency: 'strong' }),
    cart: schema.entity({ fields, historyDays: 7, expires: true }),
    draft: schema.entity({ fields, historyDays: 7, expires: true, onDelete: 'delete-wins' }),
  },
});
const regions = ['us', 'eu', 'ap'];
const wait = { maxWaitMillis: 5_000 };
/** Longer than 7 watermarks. */
const historyMillis = 10_000;

async function start(type: string, options: Partial<MemoryWorldOptions> = {}) {
  const short = { retentionCheckMillis: 250, watermarkMillis: 500, historyDayMillis: 500 };
  const timing = new Map(regions.map((region) => [region, short]));
  const world = await MemoryWorld.started({ regions, types, shards: 1, timing, ...options });
  const entity = { type, id: '1' };
  const send = (region: string, command: Omit<Command, 'entity'>) =>
    world.run(world.region(region).commands.handle({ entity, caller: 'app', ...command }, wait));
  const write = (region: string, value: string, ifMatch?: 'absent') =>
    send(region, {
      ...(ifMatch && { ifMatch }),
      kind: 'update',
      observed: new Map(),
      operations: [
        { field: 'register', op: 'set', value },
        { field: 'values', op: 'set', value },
        { field: 'set', op: 'add', element: value },
        { field: 'removed', op: 'remove', element: value },
        { field: 'text', op: 'splice', index: 0, delete: 0, insert: value },
      ],
    });
  const valueIn = async (region: string) =>
    (await world.run(world.region(region).reader.read(entity, wait))).value;
  const historyIn = async (region: string) =>
    (await world.run(world.region(region).history.ofEntity(entity, { limit: 9 }))).map(({ event }) => event);
  return { world, entity, send, write, valueIn, historyIn };
}

/** Whether any table has the name, also as bytes or within base64. */
function storesName(world: MemoryWorld, region: string): boolean {
  const text = JSON.stringify(
    world.databases.get(region),
    function (this: Record<string, unknown>, key, value: unknown) {
      const raw = this[key];
      if (raw instanceof Uint8Array) return Buffer.from(raw).toString();
      return raw instanceof Map ? [...raw] : value;
    },
  );
  const words = text.match(/[\w+/]{12,}/g) ?? [];
  return text.includes('Maria') || words.some((word) => Buffer.from(word, 'base64').includes('Maria'));
}

describe('erased events', () => {
  it('are deleted after a week in which no region was away; the audit entry and later events stay', async () => {
    const { world, entity, send, write, valueIn, historyIn } = await start('customer');
    await write('us', 'Maria 1');
    await world.converged();
    const beforeMillis = world.clock.wallMillis() - 1;
    world.links.isolate('us', ['eu', 'ap']);
    await send('us', { kind: 'erase', operations: [], note: 'ticket 17' });
    await write('us', 'Ada', 'absent');
    await send('eu', { kind: 'update', operations: [{ field: 'register', op: 'set', value: 'Maria 2' }] });
    await world.clock.advance(historyMillis);
    expect(storesName(world, 'us')).toBe(true);
    const { problems } = await world.run(world.region('us').status.read());
    expect(problems.map(({ problem }) => problem).join()).toContain('Compaction is blocked');
    world.links.healAll();
    await world.converged();
    expect(await world.run(world.region('ap').history.erasures(entity))).toMatchObject([
      { completedMillis: null },
    ]);
    await world.clock.advance(historyMillis);
    for (const region of regions) {
      expect(storesName(world, region)).toBe(false);
      const audit = await world.run(world.region(region).history.erasures(entity));
      expect(audit).toMatchObject([{ completedMillis: expect.any(Number), isSigned: true }]);
      expect((await historyIn(region)).map(({ kind }) => kind)).toEqual(['update', 'delete']);
      const earlier = world.region(region).pointInTime.read(entity, { atMillis: beforeMillis }, wait);
      expect((await world.run(earlier)).value).toBeUndefined();
      expect(await valueIn(region)).toMatchObject({
        register: 'Ada',
        values: 'Ada',
        set: ['Ada'],
        text: 'Ada',
      });
    }
  });

  it('are all gone when the audit entry reports completion, also one that arrived a watermark later', async () => {
    const { world, entity, send, write } = await start('customer');
    await write('us', 'Ada');
    // The watermarks stop at the first one that is not stable. It must be one that includes the erasure.
    await world.clock.advance(2_000);
    world.links.isolate('us', ['eu', 'ap']);
    const erasure = await send('us', { kind: 'erase', operations: [] });
    const operations = [{ field: 'register', op: 'set', value: 'Maria' }];
    const concurrent = await send('eu', { kind: 'update', operations });
    await world.clock.advance(2_000);
    world.links.healAll();
    await world.converged();
    expect(storesName(world, 'us')).toBe(true);
    const { watermarks } = world.databases.get('us')!.shard(0);
    expect(
      watermarks.some(({ cursors }) => includes(cursors, erasure.dot) && !includes(cursors, concurrent.dot)),
    ).toBe(true);
    await world.clock.advance(historyMillis);
    for (const region of regions) {
      const audit = await world.run(world.region(region).history.erasures(entity));
      expect(audit).toMatchObject([{ completedMillis: expect.any(Number) }]);
      expect(storesName(world, region), `${region} stores the erased name`).toBe(false);
    }
  });

  it('stay for their own week if an earlier erasure of the entity is completed', async () => {
    const { world, entity, send, write } = await start('customer');
    await write('us', 'Ada');
    await send('us', { kind: 'erase', operations: [] });
    await world.clock.advance(3_000);
    await write('us', 'Maria', 'absent');
    await send('us', { kind: 'erase', operations: [] });
    await world.clock.advance(3_000);
    const audit = await world.run(world.region('us').history.erasures(entity));
    expect(audit.filter(({ completedMillis }) => completedMillis !== null)).toHaveLength(1);
    expect(storesName(world, 'us')).toBe(true);
    await world.clock.advance(historyMillis);
    expect(storesName(world, 'us')).toBe(false);
  });

  it('are deleted with a strong write of a deposed leader, which was discarded', async () => {
    const { world, entity, send } = await start('account');
    const set = (value: string) =>
      ({ kind: 'update', operations: [{ field: 'register', op: 'set', value }] }) as const;
    await send('us', set('Ada'));
    await world.run(world.region('us').leaderAdmin.handover(0, 'us', false));
    await send('us', set('Ada'));
    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    const undecided = world.region('us').commands.handle({ entity, ...set('Maria') }, { maxWaitMillis: 500 });
    await expect(world.run(undecided)).rejects.toMatchObject({ code: 'deadline_exceeded' });
    await world.run(world.region('eu').leaderAdmin.handover(0, 'eu', true));
    await send('eu', { kind: 'erase', operations: [] });
    world.links.healAll();
    await world.clock.until(
      () => world.databases.get('eu')!.shard(0).discarded.size > 0,
      'the write is discarded',
    );
    expect(storesName(world, 'eu')).toBe(true);
    await world.clock.advance(historyMillis);
    for (const region of regions) expect(storesName(world, region)).toBe(false);
  });
});

describe('an entity of a type with `expires`', () => {
  const addCup = { kind: 'update', operations: [{ field: 'set', op: 'add', element: 'cup' }] } as const;

  it('is deleted once, when it had no change for the time of its history', async () => {
    const { world, send, valueIn } = await start('cart');
    for (const region of [...regions, ...regions, ...regions]) {
      await send(region, { kind: 'update', operations: [{ field: 'set', op: 'add', element: region }] });
      await world.clock.advance(1_000);
    }
    expect(await valueIn('us')).toMatchObject({ set: ['ap', 'eu', 'us'] });
    const row = () => world.databases.get('us')!.entities.get('cart/1')!;
    await world.clock.until(() => row().value === null, 'the cart has expired');
    // Long enough for a second delete, and before the purge.
    await world.clock.advance(3_000);
    for (const region of regions) expect(await valueIn(region)).toBeUndefined();
    expect(JSON.parse(row().state).events).toBe(10);
  });

  it('is deleted on the same day if the region was overloaded at first', async () => {
    const slow = { retentionCheckMillis: 100, watermarkMillis: 2_000, historyDayMillis: 2_000 };
    const timing = new Map(regions.map((region) => [region, slow]));
    const { world } = await start('cart', { timing, limits: { commandsMax: 2 } });
    for (const id of 'abcdef')
      await world.run(world.region('us').commands.handle({ ...addCup, entity: { type: 'cart', id } }, wait));
    const left = () =>
      [...world.databases.get('us')!.entities.values()].filter(({ value }) => value !== null).length;
    await world.clock.until(() => left() < 6, 'a cart has expired');
    await world.clock.advance(1_500);
    expect(left()).toBe(0);
  });

  it('stays while its region is missing a change of another region, also if it is old enough', async () => {
    const slow = { retentionCheckMillis: 250, watermarkMillis: 3_000, historyDayMillis: 3_000 };
    const timing = new Map(regions.map((region) => [region, slow]));
    const { world, send, write, valueIn } = await start('cart', { timing, skewMillis: new Map() });
    const { dot } = await write('us', 'tea');
    const watermarks = () =>
      world.databases
        .get('us')!
        .shard(0)
        .watermarks.filter(({ cursors }) => includes(cursors, dot));
    await world.clock.until(() => watermarks().length === 7, 'the cart is one watermark from its age');
    // Heartbeats arrive, but us quarantines the change.
    world.setSkew('ap', 3_600_000);
    await send('ap', addCup);
    await world.clock.advance(historyMillis);
    expect(watermarks()).toHaveLength(8);
    expect(await valueIn('us')).toMatchObject({ set: ['tea'] });
  });

  it('can be undone, although its earlier events are compacted', async () => {
    const { world, write } = await start('cart');
    await write('us', 'tea');
    const period = { sinceMillis: world.clock.wallMillis() + 1_000, untilMillis: Infinity };
    const { entities, baseSnapshots } = world.databases.get('us')!;
    await world.clock.until(
      () => entities.get('cart/1')?.value === null && baseSnapshots.has('cart/1'),
      'the cart has expired in us',
    );
    const query = { type: 'cart', period, limit: 9, bytesMax: 1e6 };
    expect((await world.run(world.region('us').pointInTime.changed(query, wait))).entities).toMatchObject([
      { inPeriod: { value: { set: ['tea'] }, summary: { first: { caller: 'atoll.expiry' } } } },
    ]);
  });

  it('has a conflict with a change that was on its way', async () => {
    const { world, entity, send, write, valueIn } = await start('cart');
    await write('us', 'tea');
    const { entities } = world.databases.get('us')!;
    await world.clock.until(() => entities.get('cart/1')?.value === null, 'the cart has expired in us');
    await send('ap', addCup);
    await world.converged();
    for (const region of regions) {
      expect(await valueIn(region)).toMatchObject({ set: ['cup'] });
      const { conflicts } = await world.run(
        world.region(region).conflicts.page({ state: 'open', ...entity, limit: 9 }),
      );
      expect(conflicts).toMatchObject([{ field: '*' }]);
    }
  });

  it('needs `historyDays`', () => {
    expect(() => schema.entity({ fields, expires: true })).toThrow('needs historyDays');
  });
});

it('an expiry counts as a delete, so an update does not bring back an entity of a delete-wins type', async () => {
  const { world, send, write, valueIn } = await start('draft');
  await write('us', 'Ada');
  const { entities } = world.databases.get('us')!;
  await world.clock.until(() => entities.get('draft/1')?.value === null, 'the draft has expired');
  expect(await valueIn('us')).toBeUndefined();
  const update = { kind: 'update', operations: [{ field: 'register', op: 'set', value: 'Bo' }] } as const;
  await expect(send('us', update)).rejects.toThrow('This draft was deleted');
  await send('us', { ...update, ifMatch: 'absent' });
  expect(await valueIn('us')).toMatchObject({ register: 'Bo' });
});
