import 'reflect-metadata';
import { join } from 'node:path';
import { newMutationId } from '@atoll/client';
import { startAtoll, type TestAtoll } from '@atoll/testing';
import type schema from '../atoll.config';
import { startServices, type Services } from './start-services';

type Shop = typeof schema;
type Region = 'us' | 'eu';
const names: readonly Region[] = ['us', 'eu'];

let atoll: TestAtoll<Shop>;
/** The services by the region of the shop. Its orders service is in the other region. */
const connected = {} as Record<Region, Services>;
/**
 * The same for a network partition: each service reaches only its own region. Both orders services are in eu.
 */
const partitioned = {} as Record<Region, Services>;
let services = connected;

beforeAll(async () => {
  atoll = await startAtoll<Shop>({ config: join(__dirname, '..', 'atoll.config.ts') });
  const near = (nearest: Region) => ({ nearest, regions: atoll.regions, token: atoll.token });
  connected.us = await startServices({ shop: near('us'), orders: near('eu') });
  connected.eu = await startServices({ shop: near('eu'), orders: near('us') });
  for (const region of names)
    partitioned[region] = await startServices({ shop: atoll.only(region), orders: atoll.only('eu') });
});

beforeEach(() => {
  services = connected;
});

afterAll(async () => {
  for (const pair of [...Object.values(connected), ...Object.values(partitioned)]) await pair.close();
  await atoll?.[Symbol.asyncDispose]();
});

async function partition(region: Region): Promise<void> {
  services = partitioned;
  await atoll.cut(region);
}

function postOnce(region: Region, path: string, key: string, body: object = {}): Promise<Response> {
  const url = services[region][path.startsWith('/orders') ? 'ordersUrl' : 'shopUrl'];
  const headers = { 'content-type': 'application/json', 'idempotency-key': key };
  return fetch(`${url}${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
}

async function post(
  region: Region,
  path: string,
  key = newMutationId(region),
  body: object = {},
): Promise<number> {
  const { status } = await postOnce(region, path, key, body);
  // The outcome is unknown, so the caller retries the request with its key. Until then, the units of a
  // checkout stay taken.
  return status === 503 || status === 504 ? post(region, path, key, body) : status;
}

const add = (region: Region, cart: string, sku: string, quantity: number) =>
  post(region, `/carts/${cart}/lines`, undefined, { sku, quantity });

/** Numbers from 0 to 1, the same for the same seed. A test that fails shows what it did. */
function randomNumbers(seed = Number(process.env.SEED ?? 1)): () => number {
  let state = seed % 2_147_483_647;
  return () => (state = (state * 48_271) % 2_147_483_647) / 2_147_483_647;
}

const unitsOf = (sku: string) =>
  atoll.everywhere(async (region) => (await region.stock.read(sku)).value?.units.value);

test('carts that are filled on both sides of a partition are merged', async () => {
  await partition('eu');
  expect(await add('us', '42', 'tea', 2)).toBe(201);
  expect(await add('eu', '42', 'tea', 1)).toBe(201);
  expect(await add('eu', '42', 'cup', 1)).toBe(201);
  await atoll.heal();
  await atoll.converged();
  const lines = await atoll.everywhere(async (region) => (await region.cart.read('42')).value?.lines);
  expect(lines).toEqual(Array(3).fill({ cup: 1, tea: 3 }));
});

test('a line that was lowered in one region and removed in another is hidden, and starts again at 0', async () => {
  const shown = async () => (await fetch(`${services.eu.shopUrl}/carts/lowered`)).json();
  await add('us', 'lowered', 'tea', 2);
  await atoll.converged();
  await partition('eu');
  await add('us', 'lowered', 'tea', -1);
  await atoll.in.eu.cart.update('lowered', { lines: { removeKeys: ['tea'] } });
  await atoll.heal();
  await atoll.converged();
  expect((await atoll.in.eu.cart.read('lowered')).value?.lines).toEqual({});
  expect(await shown()).toHaveProperty('lines', {});
  expect(await Promise.all([1, 2].map((count) => add('eu', 'lowered', 'tea', count)))).toEqual([201, 201]);
  expect(await shown()).toHaveProperty('lines', { tea: 3 });
});

test('a checkout that is retried in another region, because the first one died, takes its units once', async () => {
  for (const region of ['us', 'eu'] as const)
    await atoll.in[region].stock.update('tea', { units: { increment: 10 } });
  await add('us', '43', 'tea', 2);
  await atoll.converged();
  const key = newMutationId('us');
  expect(await post('us', '/carts/43/checkout', key)).toBe(201);
  await atoll.kill('us');
  expect(await post('eu', '/carts/43/checkout', key)).toBe(201);
  await atoll.start('us');
  await atoll.converged();
  expect(await unitsOf('tea')).toEqual([18, 18, 18]);
});

test('a checkout that is retried through a partition takes effect once in both services, and the shop reads the order', async () => {
  for (const region of names) await atoll.in[region].stock.update('urn', { units: { increment: 10 } });
  await add('us', '70', 'urn', 2);
  await atoll.handOver('eu');
  await atoll.converged();
  const key = newMutationId('us');
  const checkOut = async () => (await postOnce('us', '/carts/70/checkout', key)).json();

  await partition('us');
  // The order is in eu. The shop in us cannot read it yet, and knows that.
  expect(await checkOut()).toEqual({ order: null, syncing: true });
  expect(await post('eu', '/carts/70/checkout', key)).toBe(201);
  await atoll.heal();
  await atoll.converged();

  expect(await checkOut()).toMatchObject({ order: { lines: { urn: 2 } }, syncing: false });
  expect(await unitsOf('urn')).toEqual([18, 18, 18]);
  expect((await atoll.in.eu.order.history('70')).entries).toHaveLength(1);
});

test('a response that is lost after the other service wrote oversells nothing', async () => {
  await atoll.in.us.stock.update('vase', { units: { increment: 1 } });
  for (const cart of ['first-vase', 'second-vase']) await add('us', cart, 'vase', 1);
  await atoll.converged();
  const [checkoutKey, refundKey] = [newMutationId('us'), newMutationId('eu')];

  services.us.toOrders.loseResponseWith('first-vase');
  expect((await postOnce('us', '/carts/first-vase/checkout', checkoutKey)).status).toBe(503);
  expect(await post('us', '/carts/second-vase/checkout')).toBe(409);
  expect(await post('us', '/carts/first-vase/checkout', checkoutKey)).toBe(201);

  services.us.toShop.loseResponseWith('201 Created');
  expect((await postOnce('us', '/orders/first-vase/refund', refundKey)).status).toBe(503);
  expect(await post('us', '/orders/first-vase/refund', refundKey)).toBe(201);
  await atoll.converged();
  expect(await unitsOf('vase')).toEqual([1, 1, 1]);
});

test('a cart that is checked out twice is sold once, and its order is refunded once', async () => {
  await atoll.in.eu.stock.update('pot', { units: { increment: 10 } });
  await add('eu', '45', 'pot', 2);
  await atoll.converged();
  const twice = (path: string) => Promise.all((['us', 'eu'] as const).map((region) => post(region, path)));
  expect((await twice('/carts/45/checkout')).sort()).toEqual([201, 412]);
  await atoll.converged();
  expect(await unitsOf('pot')).toEqual([8, 8, 8]);
  expect(await twice('/orders/45/refund')).toEqual([201, 201]);
  await atoll.converged();
  expect(await unitsOf('pot')).toEqual([10, 10, 10]);
  expect(await post('us', '/orders/unknown/refund')).toBe(412);
});

test('a refund does not bring a deleted product back, and returns the other units', async () => {
  for (const sku of ['fan', 'hat']) {
    await atoll.in.eu.stock.update(sku, { units: { increment: 10 } });
    await add('eu', '48', sku, 2);
  }
  await atoll.converged();
  expect(await post('eu', '/carts/48/checkout')).toBe(201);
  await atoll.in.eu.stock.delete('fan');
  await atoll.converged();
  expect(await post('eu', '/orders/48/refund')).toBe(201);
  await atoll.converged();
  expect(await unitsOf('fan')).toEqual([undefined, undefined, undefined]);
  expect(await unitsOf('hat')).toEqual([10, 10, 10]);
});

test('a customer finds the own orders, newest first, also in the other region', async () => {
  await atoll.in.eu.stock.update('tin', { units: { increment: 10 } });
  const checkouts = [
    ['63', { customer: 'c17' }],
    ['62', { customer: 'c18' }],
    ['61', { customer: 'c17' }],
  ] as const;
  for (const [cart] of checkouts) await add('eu', cart, 'tin', 1);
  await atoll.converged();
  let session = '';
  for (const [cart, body] of checkouts) {
    const response = await fetch(`${services.eu.shopUrl}/carts/${cart}/checkout`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'atoll-session': session },
      body: JSON.stringify(body),
    });
    expect(response.status).toBe(201);
    expect(await response.json()).toMatchObject({ order: body, syncing: false });
    session = response.headers.get('atoll-session') ?? '';
  }
  const url = `${services.us.ordersUrl}/customers/c17/orders`;
  expect(await (await fetch(url, { headers: { 'atoll-session': session } })).json()).toMatchObject({
    orders: [{ id: '61', status: 'paid', lines: { tin: 1 } }, { id: '63' }],
    next: null,
  });
});

test('a checkout publishes OrderPlaced in each region', async () => {
  await atoll.in.eu.stock.update('bag', { units: { increment: 10 } });
  await add('eu', '47', 'bag', 2);
  await atoll.converged();
  expect(await post('eu', '/carts/47/checkout')).toBe(201);
  await atoll.converged();
  for (const region of names) {
    const records = await atoll.published(region, 'order');
    const placed = records.find(({ subject, type }) => subject === '47' && type === 'OrderPlaced');
    expect(placed?.data.eventData).toEqual({ customer: null, lines: { bag: 2 } });
  }
});

test('a line without a number is rejected', async () => {
  expect(await add('eu', '44', 'tea', 'two' as never)).toBe(422);
});

test('an empty cart creates no order, and lines that were taken out again are not sold', async () => {
  expect(await post('eu', '/carts/46/checkout')).toBe(409);
  await atoll.in.eu.stock.update('jar', { units: { increment: 10 } });
  for (const [sku, quantity] of [
    ['mug', 2],
    ['mug', -2],
    ['lid', -1],
    ['jar', 1],
  ] as const)
    await add('eu', '46', sku, quantity);
  await atoll.converged();
  expect(await post('eu', '/carts/46/checkout')).toBe(201);
  await atoll.converged();
  expect((await atoll.in.eu.order.read('46')).value?.lines).toEqual({ jar: 1 });
});

test('nothing is sold twice, and a checkout without enough units takes none', async () => {
  await atoll.in.eu.stock.update('cup', { units: { increment: 1 } });
  for (const cart of ['51', '52']) await add('eu', cart, 'cup', 1);
  await atoll.converged();
  const sold = await Promise.all(['51', '52'].map((cart) => post('eu', `/carts/${cart}/checkout`)));
  expect(sold.sort()).toEqual([201, 409]);
  await atoll.converged();
  expect(await unitsOf('cup')).toEqual([0, 0, 0]);
});

test('the stock equals the sum of the orders, although checkouts are sent twice and carts share keys', async () => {
  const random = randomNumbers();
  const upTo = (max: number): number => 1 + Math.floor(random() * max);
  const pick = <T>(items: readonly T[]): T => items[upTo(items.length) - 1] as T;
  const skus = ['ink', 'pen', 'pad'];
  for (const sku of skus) await atoll.in[pick(names)].stock.update(sku, { units: { increment: 300 } });
  const carts = Array.from({ length: 20 }, (_none, index) => `random-${index}`);
  await Promise.all(carts.map((cart) => add(pick(names), cart, pick(skus), upTo(3))));
  await atoll.converged();

  const keys = ['pay', 'pay-now', newMutationId('us'), newMutationId('eu')];
  const steps: string[] = [];
  const checkOut = async (cart: string, key: string): Promise<void> => {
    const region = pick(names);
    const status = await post(region, `/carts/${cart}/checkout`, key);
    steps.push(`${cart} with ${key} in ${region}: ${status}`);
  };
  await Promise.all(
    carts.map(async (cart) => {
      const key = pick(keys);
      await checkOut(cart, key);
      if (random() < 0.3) await add(pick(names), cart, pick(skus), upTo(3));
      await checkOut(cart, key);
      if (random() < 0.3) await checkOut(cart, pick(keys));
    }),
  );
  await atoll.converged();

  const sold = new Map(skus.map((sku) => [sku, 0]));
  for (const cart of carts) {
    const order = (await atoll.in.eu.order.read(cart)).value;
    expect({ cart, status: order?.status, steps }).toEqual({ cart, status: 'paid', steps });
    for (const [sku, by] of Object.entries(order?.lines ?? {})) sold.set(sku, (sold.get(sku) ?? 0) + by);
  }
  for (const [sku, by] of sold)
    expect({ sku, left: await unitsOf(sku), steps }).toEqual({ sku, left: Array(3).fill(300 - by), steps });
});
