import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import type { Session } from '@atoll/client';
import { sessionContextOf } from '@atoll/client/internal';
import { boundedCounter, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import signUp, { unique } from './sign-up-schema.js';
import { useTwoRegions } from './two-regions.js';

const item = entity({
  fields: { shop: lastWriterWins(z.string()), price: counter(), units: boundedCounter({ min: 0 }) },
  indexes: { byPrice: { by: ['shop'], orderBy: 'price' } },
});
const schema = defineAtoll({ entities: { ...signUp.entities, item } });
const { client, doors, servers } = useTwoRegions(schema);
const newSession = () => client('us', { connectMillis: 30_000, timeoutMillis: 60_000 }).session();
const raise = { price: { increment: 1_000 } };
let shops = 0;

async function newShop(length: number) {
  const session = newSession();
  const shop = `s${(shops += 1)}`;
  const ids = Array.from({ length }, (_, at) => `${shop}-${at}`);
  await session.batch(ids.map((id, price) => ({ type: 'item', id, create: { shop, price } })));
  async function visit(options: object, work: (id: string) => unknown): Promise<readonly string[]> {
    const visited: string[] = [];
    for await (const { id } of session.item.queryAll('byPrice', {
      where: { shop },
      pageSize: 2,
      ...options,
    })) {
      if (visited.push(id) > length) break;
      await work(id);
    }
    return visited;
  }
  return { session, shop, ids, visit };
}

describe('a loop in a region that is missing what the session has seen', { timeout: 60_000 }, () => {
  it.each(['queryAll', 'listAll'])('fails in %s, unless its level is eventual', async (method) => {
    servers.cut();
    const { session, shop } = await newShop(1);
    const { item } = client('eu').session({ token: session.token });
    const loop = (options: { consistency?: 'eventual' }) =>
      method === 'listAll'
        ? item.listAll({ ...options, maxWaitMillis: 10 })
        : item.queryAll('byPrice', { ...options, maxWaitMillis: 10, where: { shop } });
    await doors.us.close();
    await expect(loop({}).next()).rejects.toMatchObject({ code: 'not_caught_up' });
    await expect(loop({ consistency: 'eventual' }).next()).resolves.toBeDefined();
  });
});

describe('a loop over queryAll', { timeout: 60_000 }, () => {
  it('raises each of 101 prices once', async () => {
    const { session, ids, visit } = await newShop(101);
    expect(await visit({ pageSize: undefined }, (id) => session.item.update(id, raise))).toEqual(ids);
  });

  const otherShops = Array.from({ length: 100 }, (_, at) => `other${at}`);
  it.each<[string, (shop: string) => object]>([
    ['a filter', (shop) => ({ filter: { shop } })],
    ['no fields', () => ({ select: [] })],
    ['101 values', (shop) => ({ where: undefined, in: { shop: [...otherShops, shop] } })],
  ])('visits each entity once with %s', async (_name, optionsOf) => {
    const { session, shop, ids, visit } = await newShop(5);
    expect(await visit(optionsOf(shop), (id) => session.item.update(id, raise))).toEqual(ids);
  });

  it('visits each entity once if it writes entities before and after their visit', async () => {
    const { session, ids, visit } = await newShop(5);
    const raiseAll = () => session.batch(ids.map((id) => ({ type: 'item', id, update: raise })));
    expect(await visit({}, raiseAll)).toEqual(ids);
  });

  it('skips an entity that another session has moved, and leaves that change to follow', async () => {
    const { ids, shop } = await newShop(3);
    const [reader, writer] = [newSession().item, newSession().item];
    const visited: string[] = [];
    for await (const { id } of reader.queryAll('byPrice', { where: { shop }, pageSize: 2 }))
      if (visited.push(id) === 1) await writer.update(id, raise);
    expect(visited).toEqual(ids);
    for await (const { id, value } of reader.follow()) if (id === ids[0] && value?.price === 1_000) return;
    expect.fail('the feed has ended');
  });
});

describe('a scan of more entities than it remembers', { timeout: 60_000 }, () => {
  const many = Array.from({ length: 100_001 }, (_, at) => `n${at}`);
  const units = { type: 'item', id: 'u:1', field: 'units', by: 1 } as const;
  const work = async () => undefined;
  const isRejection = () => false;

  it.each<[string, string, (session: Session<typeof schema>) => Promise<unknown>]>([
    ['update', 'item', (session) => session.item.update('u:1', raise)],
    ['batch', 'item', (session) => session.batch([{ type: 'item', id: 'u:1', update: raise }])],
    ['take', 'item', (session) => session.take('order', [units], { work, isRejection })],
    [
      'withReservation',
      'item',
      (session) =>
        session.withReservation(
          'order',
          { ...units, forMillis: 60_000 },
          { work, compensate: work, isRejection },
        ),
    ],
    ['unique', 'user', (session) => session.unique(unique).create('u:1', { email: 'a', handle: 'a' })],
    [
      'transact',
      'claim',
      (session) =>
        session.transact([
          { type: 'user', id: 'u:2', create: { email: 'b' } },
          { type: 'claim', id: 'u:1', create: { owner: 'b' } },
        ]),
    ],
  ])('fails only at an entity that its session has written with %s', async (_name, type, write) => {
    const session = newSession();
    await session.item.update('u:1', { units: { increment: 30 } });
    const scan = sessionContextOf(session).scans.open(type);
    expect([...many, 'u:1', ...many.map((id) => `${id}b`)].every((id) => scan.visit(id))).toBe(true);
    await write(session);
    expect(scan.visit('unwritten')).toBe(true);
    expect(() => scan.visit('u:1')).toThrow('use listAll');
  });

  it.each([
    ['item', true],
    ['user', false],
  ])('after as many writes of the type %s, fails: %s', (type, fails) => {
    const { scans } = sessionContextOf(newSession());
    const scan = scans.open('item');
    for (const id of many) scan.visit(id);
    scans.noteWrites(many.map((id) => ({ type, id })));
    if (fails) expect(() => scan.visit('next')).toThrow('use listAll');
    else expect(scan.visit('next')).toBe(true);
  });
});
