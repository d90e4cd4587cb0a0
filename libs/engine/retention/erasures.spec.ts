import { describe, expect, it } from 'vitest';
import * as schema from '@atoll/schema';
import { MemoryWorld } from '@atoll/simulation/memory-world.js';
import type { Command } from '../ports/service.js';

const fields = {
  register: schema.lastWriterWins(),
  values: schema.multiValue(),
  set: schema.addWinsSet(),
  removed: schema.removeWinsSet(),
  text: schema.text(),
};
const { entityTypes: types } = schema.defineAtoll({
  entities: {
    person: schema.entity({ fields }),
    cart: schema.entity({ fields, historyDays: 7, expires: true }),
  },
});
const regions = ['us', 'eu', 'ap'];
const wait = { maxWaitMillis: 5_000 };
/** Longer than 7 marks and the confirmation of a policy. */
const historyMillis = 10_000;

async function start(type: string) {
  const short = { retentionCheckMillis: 250, markMillis: 500, historyDayMillis: 500 };
  const timing = new Map(regions.map((region) => [region, short]));
  const world = await MemoryWorld.started({ regions, types, shards: 1, timing });
  const entity = { type, id: '1' };
  const send = (region: string, command: Omit<Command, 'entity'>) =>
    world.run(world.region(region).submit({ entity, caller: 'app', ...command }, wait));
  const write = (region: string, value: string) =>
    send(region, {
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
  const valueIn = async (region: string) => (await world.run(world.region(region).read(entity, wait))).value;
  const historyIn = async (region: string) =>
    (await world.run(world.region(region).history(entity, { limit: 9 }))).map(({ event }) => event);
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
    const { world, entity, send, write, valueIn, historyIn } = await start('person');
    await write('us', 'Maria 1');
    await world.converged();
    world.links.isolate('us', ['eu', 'ap']);
    await send('us', { kind: 'erase', operations: [], note: 'ticket 17' });
    await write('us', 'Ada');
    await send('eu', { kind: 'update', operations: [{ field: 'register', op: 'set', value: 'Maria 2' }] });
    await world.clock.advance(historyMillis);
    expect(storesName(world, 'us')).toBe(true);
    const { problems } = await world.run(world.region('us').status());
    expect(problems.map(({ problem }) => problem).join()).toContain('The log is held');
    world.links.healAll();
    await world.converged();
    expect(await world.run(world.region('ap').erasures(entity))).toMatchObject([{ completedMillis: null }]);
    await world.clock.advance(historyMillis);
    for (const region of regions) {
      expect(storesName(world, region)).toBe(false);
      const audit = await world.run(world.region(region).erasures(entity));
      expect(audit).toMatchObject([{ completedMillis: expect.any(Number), isSigned: true }]);
      expect((await historyIn(region)).map(({ kind }) => kind)).toEqual(['update', 'delete']);
      expect(await valueIn(region)).toMatchObject({
        register: 'Ada',
        values: 'Ada',
        set: ['Ada'],
        text: 'Ada',
      });
    }
  });
});

describe('an entity of a type with `expires`', () => {
  it('is deleted once, when it had no change for the time of its history', async () => {
    const { world, send, valueIn } = await start('cart');
    for (const region of [...regions, ...regions, ...regions]) {
      await send(region, { kind: 'update', operations: [{ field: 'set', op: 'add', element: region }] });
      await world.clock.advance(1_000);
    }
    expect(await valueIn('us')).toMatchObject({ set: ['ap', 'eu', 'us'] });
    await world.clock.advance(historyMillis);
    for (const region of regions) expect(await valueIn(region)).toBeUndefined();
    expect(JSON.parse(world.databases.get('us')!.entities.get('cart/1')!.state).events).toBe(10);
  });

  it('stays while a region is silent, also if it is old enough', async () => {
    const { world, write, valueIn } = await start('cart');
    await write('us', 'tea');
    const marks = () =>
      world.databases
        .get('us')!
        .shard(0)
        .marks.filter(({ cursors }) => cursors.size > 0);
    await world.clock.until(() => marks().length === 4, 'the cart is four marks from its age');
    world.links.isolate('us', ['eu', 'ap']);
    await world.clock.advance(historyMillis);
    expect(marks().length).toBeGreaterThanOrEqual(8);
    expect(await valueIn('us')).toMatchObject({ set: ['tea'] });
  });

  it('needs `historyDays`', () => {
    expect(() => schema.entity({ fields, expires: true })).toThrow('needs historyDays');
  });
});
