import pg from 'pg';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { z } from 'zod';
import type { Json } from '@atoll/core/encoding/json.js';
import { boundedCounter, lastWriterWins } from '@atoll/schema';
import { build, indexedCart, removeIndexes } from '@atoll/test/contracts/event-log/index-fixtures.js';
import { ScratchDatabase } from '@atoll/test/integration/scratch-database.js';
import { seededRandom } from '@atoll/test/test-seed.js';
import { totalOf } from '../../memory/stores/total-of.js';
import { lockNotAvailable } from '../failures.js';
import { openPostgresEventLog, type PostgresEventLog } from '../postgres-event-log.js';
import { triggerSql } from './index-sql.js';

const shards = 16;
let database: ScratchDatabase;
let log: PostgresEventLog;
let pool: pg.Pool;

beforeAll(async () => {
  database = await ScratchDatabase.create();
  log = await openPostgresEventLog({ url: database.url, region: 'eu', shards, trustStorage: true });
  pool = new pg.Pool({ connectionString: database.url });
});
afterEach(async () => {
  await removeIndexes(log);
  expect((await pool.query('select from atoll.index_total')).rowCount, 'totals of removed indexes').toBe(0);
  await pool.query('truncate atoll.entity');
});
afterAll(async () => {
  await Promise.all([log?.close(), pool?.end()]);
  await database?.drop();
});

const fields = {
  shop: lastWriterWins(),
  day: lastWriterWins(),
  price: lastWriterWins(z.number(), { default: 7 }),
  units: boundedCounter({ min: 0 }),
};
const { index } = indexedCart(fields, { by: ['shop'], orderBy: 'day', totals: ['price', 'units'] });
const shops = ['a', 'b', 'c'];
type Sale = { readonly shop: string; readonly price: Json; readonly day?: number } | null;

function valueOf(sale: Sale): string | null {
  const units = { 'units:bounded(0,)': { value: sale?.day ?? 0 } };
  return (
    sale && JSON.stringify({ 'shop:lww': sale.shop, 'day:lww': sale.day, 'price:lww': sale.price, ...units })
  );
}

/** Like a commit: one statement, which first locks its shards. */
const commit = (sales: ReadonlyMap<number, Sale>) =>
  pool.query(
    `with locked as materialized (select shard from atoll.shard_owner where shard = any ($1) order by shard for update)
     insert into atoll.entity (shard, type, id, state, value)
     select n % ${shards}, 'cart', n::text, '{}', convert_to(value, 'UTF8') from unnest($2::int[], $3::text[]) as new (n, value)
     where (select count(*) from locked) > 0
     on conflict (type, id) do update set value = excluded.value`,
    [[...sales.keys()].map((n) => n % shards), [...sales.keys()], [...sales.values()].map(valueOf)],
  );

const query = { index, where: [], in: { place: 0, keys: shops }, order: 'asc', limit: 0 } as const;

async function totals() {
  const page = await log.indexes.queryIndex({ ...query, withTotals: true });
  return page.kind === 'page' ? page.totals : page.kind;
}

function totalsOf(sales: ReadonlyMap<number, Sale>) {
  const rows = [...sales.values()].map((sale) => ({
    entity: { type: 'cart', id: '' },
    shard: 0,
    state: '',
    value: valueOf(sale),
  }));
  return shops.map((shop) => totalOf(rows, { index, where: [shop] }));
}

test('is exact after a build and a recount, during which four processes change, move and delete the same keys', async () => {
  const random = seededRandom('totals');
  const below = (count: number): number => Math.floor(random.fraction() * count);
  const prices = [0.1, 0.2, 19.99, 1e15, -1e15, 1e-9, 5e-324, 'text', null, [1]];
  const draw = (): Sale =>
    below(6) === 0 ? null : { shop: shops[below(3)]!, price: prices[below(prices.length)]!, day: below(2) };
  const stored = new Map(Array.from({ length: 3_000 }, (_, n) => [n, draw()]));
  await commit(stored);
  await log.indexes.declareIndexes([index]);
  expect(await totals()).toBe('not-ready');

  const buildDuringWrites = async (): Promise<void> => {
    let isBuilt = false;
    const processes = [0, 1, 2, 3].map(async (process) => {
      for (let after = 0; after < 10; after += isBuilt ? 1 : 0) {
        const sales = new Map(Array.from({ length: 20 }, () => [4 * below(800) + process, draw()]));
        await commit(sales);
        for (const [n, sale] of sales) stored.set(n, sale);
      }
    });
    await Promise.all([build(log, index), build(log, index)]);
    isBuilt = true;
    await Promise.all(processes);
  };
  await buildDuringWrites();
  expect(await totals()).toEqual(totalsOf(stored));

  await pool.query('update atoll.index_total set count = count + 1');
  await log.indexes.recountTotals('cart');
  expect((await log.indexes.buildIndex(index)).isReady).toBe(false);
  expect(await totals(), 'a verification does not interrupt reads').toHaveLength(3);
  await buildDuringWrites();
  expect(await totals()).toEqual(totalsOf(stored));
});

test('keeps neither a row nor a digit of a deleted entity', async () => {
  await build(log, index);
  await commit(
    new Map([
      [0, { shop: 'a', price: 1 }],
      [shards, { shop: 'a', price: 0.12345 }],
      [1, { shop: 'b', price: 2 }],
    ]),
  );
  await commit(
    new Map([
      [shards, null],
      [1, null],
    ]),
  );
  expect((await pool.query('select sums::text from atoll.index_total')).rows).toEqual([{ sums: '{1,0}' }]);
});

test('reads no total after an earlier build has written the trigger, until it has counted again', async () => {
  await build(log, index);
  const { totals: _unknown, ...withoutTotals } = index;
  const { rows } = await pool.query<{ id: number }>('select id from atoll.entity_index');
  await pool.query(`
    insert into atoll.entity_index (type, hash, definition) values ('cart', null, '{}');
    ${triggerSql('cart', [{ id: rows[0]!.id, definition: withoutTotals }])}`);
  const stored = new Map([[1, { shop: 'a', price: 2 }]]);
  await commit(stored);
  expect(await totals()).toBe('not-ready');
  expect((await log.indexes.queryIndex({ ...query, limit: 1 })).kind).toBe('page');
  await build(log, index);
  expect(await totals()).toEqual(totalsOf(stored));
});

test('gives up a step that waits for one shard, and so frees the others', async () => {
  await commit(new Map([[0, { shop: 'a', price: 1 }]]));
  await log.indexes.declareIndexes([index]);
  const holder = await pool.connect();
  await holder.query('begin; select from atoll.shard_owner where shard = 5 for update');
  const failure = await log.indexes.buildIndex(index).catch((error: Error) => error.cause);
  await holder.query('rollback');
  holder.release();
  expect(failure).toMatchObject({ code: lockNotAvailable });
});

test('keeps reading totals after a repair that was rejected', async () => {
  await build(log, index);
  const repair = { entity: { type: 'cart', id: '1' }, shard: 1, fence: { ownerEpoch: 99, batch: 0 } };
  const empty = { row: undefined, baseSnapshot: undefined, baseSnapshotBefore: undefined };
  expect(await log.verification.replaceEntity({ ...repair, ...empty })).toBe(false);
  expect(await totals()).toEqual(totalsOf(new Map()));
});
