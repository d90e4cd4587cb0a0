import { describe, expect, it } from 'vitest';
import { counter, defineAtoll, entity, lastWriterWins, maxRegister } from '@atoll/schema';
import { MemoryWorld } from '@atoll/test/simulation/harness/memory-world.js';
import { assertMayMove } from '../consensus/type-mover.js';
import type { Command } from '../ports/commands.js';

const fields = { count: counter(), token: lastWriterWins(), endsAt: maxRegister() };
const history = { fields, historyDays: 7 };
const deleteWins = { ...history, onDelete: 'delete-wins' } as const;
const types = defineAtoll({
  entities: {
    short: entity({ ...history, expires: '2d' }),
    long: entity({ ...history, expires: '20d' }),
    login: entity({ ...deleteWins, expires: { at: 'endsAt' } }),
    cart: entity({ ...deleteWins, purge: true, publish: { fields: [] } }),
  },
}).entityTypes;

const dayMillis = 1_000;
const clockBoundMillis = 1_000;
const timing = {
  retentionCheckMillis: 100,
  watermarkMillis: 500,
  historyDayMillis: dayMillis,
  restartRecordMillis: 500,
  mutationRetentionMillis: 5_000,
  clockBoundMillis,
};
const regions = ['us', 'eu'];
const wait = { maxWaitMillis: 500 };
const like = { field: 'count', op: 'increment', by: 1 };

async function start({ isSwitched = true } = {}) {
  const world = await MemoryWorld.started({
    regions,
    types,
    shards: 1,
    timing: new Map(regions.map((region) => [region, timing])),
    ...(!isSwitched && { protocols: new Map(regions.map((region) => [region, { version: 2, oldest: 2 }])) }),
  });
  const send = (region: string, type: string, command: Partial<Command> = {}) =>
    world.run(
      world
        .region(region)
        .commands.handle({ entity: { type, id: 'a' }, kind: 'update', operations: [like], ...command }, wait),
    );
  const endIn = (millis: number) => ({
    field: 'endsAt',
    op: 'raise',
    value: world.clock.wallMillis() + millis,
  });
  const rowsOf = (type: string) =>
    regions.map((region) => world.databases.get(region)!.entities.get(`${type}/a`));
  return {
    world,
    send,
    endIn,
    remove: (region: string, type: string) => send(region, type, { kind: 'delete', operations: [] }),
    renew: (region: string, millis: number) => send(region, 'login', { operations: [like, endIn(millis)] }),
    countIn: async (region: string, type: string) =>
      (await world.run(world.region(region).reader.read({ type, id: 'a' }, wait))).value?.count,
    /** In each region. */
    stagesOf: (type: string) =>
      rowsOf(type)
        .map((row) => (!row ? 'purged' : row.value === null ? 'deleted' : 'live'))
        .join(),
    pass: (days: number) => world.clock.advance(days * dayMillis),
  };
}

describe('a duration', () => {
  it.each([
    ['short', 2],
    ['long', 20],
  ])('ends the type %s after %i days, whatever its history, and purges it', async (type, days) => {
    const { send, stagesOf, pass } = await start();
    await send('us', type);
    await pass(days - 0.5);
    await send('eu', type);
    await pass(days);
    expect(stagesOf(type)).toBe('live,live');
    await pass(days / 5 + 3);
    expect(stagesOf(type)).toBe('deleted,deleted');
    await pass(15);
    expect(stagesOf(type)).toBe('purged,purged');
  });

  it('keeps an entity that was renewed across a partition', async () => {
    const { world, send, countIn, pass } = await start();
    await send('us', 'long');
    await pass(0.5);
    world.links.isolate('us', ['eu']);
    await pass(40);
    await send('eu', 'long');
    world.links.healAll();
    await pass(15);
    expect([await countIn('us', 'long'), await countIn('eu', 'long')]).toEqual([2, 2]);
  });

  it('deletes a few entities at a time', async () => {
    const { world, send, pass } = await start();
    const database = world.databases.get('us')!;
    await Promise.all(
      Array.from({ length: 60 }, (_, at) => send('us', 'short', { entity: { type: 'short', id: `${at}` } })),
    );
    const batches = database.shard(0).batch;
    await pass(6);
    expect(
      [...database.entities.values()].filter(({ entity: { type }, value }) => type === 'short' && value),
    ).toEqual([]);
    expect(database.shard(0).batch - batches).toBeGreaterThanOrEqual(60 / 4);
  });
});

describe('a deadline', () => {
  it('ends an entity on time, and deletes it only after the margin', async () => {
    const { world, send, renew, endIn, countIn, stagesOf } = await start();
    await renew('us', 1_000);
    await world.clock.advance(900);
    expect([await countIn('us', 'login'), await countIn('eu', 'login')]).toEqual([1, 1]);
    await world.clock.advance(100);
    expect([await countIn('us', 'login'), await countIn('eu', 'login')]).toEqual([undefined, undefined]);
    await expect(renew('eu', 9_000)).rejects.toMatchObject({ code: 'precondition_failed' });
    const creation = { operations: [endIn(9_000)], ifMatch: 'absent' } as const;
    await expect(send('eu', 'login', creation)).rejects.toMatchObject({ code: 'precondition_failed' });
    await world.clock.advance(2 * clockBoundMillis + 1_800);
    expect(stagesOf('login')).toBe('live,live');
    await world.clock.advance(1_500);
    expect(stagesOf('login')).toBe('deleted,deleted');
    await send('eu', 'login', creation);
    expect(await countIn('eu', 'login')).toBe(0);
  });

  it('ends an entity in a partition, and brings it back with a renewal from the other side', async () => {
    const { world, renew, countIn, stagesOf, pass } = await start();
    await renew('us', 2_000);
    await pass(0.5);
    world.links.isolate('us', ['eu']);
    await renew('eu', 30_000);
    await pass(20);
    expect([await countIn('us', 'login'), await countIn('eu', 'login')]).toEqual([undefined, 2]);
    world.links.healAll();
    await pass(3);
    expect(await countIn('us', 'login')).toBe(2);
    await pass(30);
    expect(stagesOf('login')).toBe('purged,purged');
  });

  it('rejects an entity that would never end, a time in seconds, and a move to strong', async () => {
    const { world, send, renew } = await start();
    const inSeconds = { field: 'endsAt', op: 'raise', value: Math.floor(world.clock.wallMillis() / 1_000) };
    for (const command of [
      {},
      { isRestoring: true },
      { operations: [] },
      { operations: [inSeconds] },
      { operations: [{ ...inSeconds, value: 1.8e15 }] },
    ])
      await expect(send('us', 'login', command), JSON.stringify(command)).rejects.toMatchObject({
        code: 'invalid_value',
      });
    await renew('us', 9_000);
    await expect(send('us', 'login', { operations: [inSeconds] })).rejects.toMatchObject({
      code: 'invalid_value',
    });
    await send('us', 'login');
    expect(() => assertMayMove(types.get('login')!, 'strong')).toThrow('deadline');
  });
});

describe('`purge`', () => {
  it('frees a deleted entity, and never deletes a live one', async () => {
    const { send, remove, stagesOf, pass } = await start();
    await send('us', 'cart');
    await pass(20);
    expect(stagesOf('cart')).toBe('live,live');
    await remove('us', 'cart');
    await pass(6.5);
    expect(stagesOf('cart')).toBe('deleted,deleted');
    await pass(9);
    expect(stagesOf('cart')).toBe('purged,purged');
  });

  it('frees an entity whose delete met an edit, when that conflict is as old as the history', async () => {
    const { world, send, remove, stagesOf, pass } = await start();
    const conflicts = async () =>
      (await world.run(world.region('eu').conflicts.page({ state: 'open', limit: 9 }))).conflicts;
    await send('us', 'cart');
    await pass(0.5);
    await Promise.all([
      remove('us', 'cart'),
      send('eu', 'cart', { operations: [{ field: 'token', op: 'set', value: 'secret' }] }),
    ]);
    await pass(6.5);
    expect(await conflicts()).toHaveLength(1);
    await pass(5);
    expect(await conflicts()).toEqual([]);
    const records = world.clusters.cluster('us').published.get('cart') as { type: string }[];
    expect(records.at(-1)?.type, 'a cart has no lifetime').toBe('deleted');
    await pass(15);
    expect(stagesOf('cart')).toBe('purged,purged');
  });
});

it('deletes and purges nothing before the switch, but hides an entity after its deadline', async () => {
  const { send, remove, renew, countIn, stagesOf, pass } = await start({ isSwitched: false });
  await Promise.all([send('us', 'short'), send('us', 'cart'), renew('us', 500)]);
  await remove('us', 'cart');
  await pass(20);
  expect(['short', 'login', 'cart'].map(stagesOf)).toEqual(['live,live', 'live,live', 'deleted,deleted']);
  expect(await countIn('us', 'login')).toBeUndefined();
});

it('erases each entity once if several calls erase one prefix at the same time', async () => {
  const { world, send } = await start();
  for (const id of ['ada:1', 'ada:2']) await send('us', 'cart', { entity: { type: 'cart', id } });
  const request = { type: 'cart', prefix: 'ada:', reason: 'ticket 17', dryRun: false, after: 'ada:' };
  const steps = await world.run(
    Promise.all([1, 2, 3].map(() => world.region('us').prefixErasures.step(request, 500))),
  );
  expect(steps.map(({ erased }) => erased)).toEqual([2, 0, 0]);
});
