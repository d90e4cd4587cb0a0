import 'reflect-metadata';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { newMutationId } from '@atoll/client';
import { startAtoll, type TestAtoll } from '@atoll/testing';
import type schema from '../atoll.config';
import type { Confirmation } from '../mailer/mailer.controller';
import { startMailer } from '../mailer/start-mailer';
import { startServices } from './start-services';

const names = ['us', 'eu', 'ap'] as const;
const millisMax = 900_000;

let atoll: TestAtoll<typeof schema>;
const services = new Set<{ close(): Promise<void> }>();
/** Two per region. */
const mailers: { readonly origin: string; readonly stop: () => Promise<void> }[] = [];
const shops = new Map<string, string>();
/** The mail provider: the order of each idempotency key. */
const mails = new Map<string, string>();
let calls = 0;

async function send({ idempotencyKey, order }: Confirmation): Promise<void> {
  calls += 1;
  if (calls === 100) throw new Error('the mail provider is down');
  mails.set(idempotencyKey, order);
  if (calls === 200) throw new Error('the response of the mail provider is lost');
}

async function until(isMet: () => boolean): Promise<void> {
  while (!isMet()) await sleep(50);
}

async function addMailer(region: (typeof names)[number], origin = region): Promise<void> {
  const mailer = await startMailer(atoll.brokers[region], { origin, send });
  services.add(mailer);
  mailers.push({ origin, stop: () => mailer.close().then(() => void services.delete(mailer)) });
}

beforeAll(async () => {
  atoll = await startAtoll({ config: join(__dirname, '..', 'atoll.config.ts'), servers: true, processes: 2 });
  for (const region of names) {
    // The shops fail over when us is killed. No shopper uses ap, which is partitioned.
    const options = { nearest: region, regions: atoll.regions, token: atoll.token };
    const started = await startServices({ shop: options, orders: options });
    services.add(started);
    shops.set(region, started.shopUrl);
  }
  await Promise.all([...names, ...names].map((region) => addMailer(region)));
  await atoll.everywhere((session) => session.stock.update('tea', { units: { increment: 3_000 } }));
}, millisMax);

afterAll(async () => {
  await Promise.all([...services].map((service) => service.close()));
  await atoll?.stop();
});

async function checkOut(region: string, cart: string, key = newMutationId(region)): Promise<void> {
  const headers = { 'idempotency-key': key };
  const response = await fetch(`${shops.get(region)}/carts/${cart}/checkout`, { method: 'POST', headers });
  const body = await response.text();
  if ([429, 503, 504].includes(response.status)) return checkOut(region, cart, key);
  expect({ status: response.status, body }).toEqual({ status: 201, body });
}

async function fillCarts(prefix: string, length: number): Promise<readonly string[]> {
  const ids = Array.from({ length }, (_none, index) => `${prefix}-${index}`);
  await atoll.in.eu.batch(
    ids.map((id) => ({ type: 'cart', id, update: { lines: { at: { tea: { increment: 1 } } } } })),
  );
  await atoll.converged({ withinMillis: millisMax });
  return ids;
}

async function expectOneMailEach(orders: readonly string[]): Promise<void> {
  await until(() => new Set(mails.values()).size >= orders.length);
  expect([...mails.values()].sort()).toEqual([...orders].sort());
}

test(
  '1,000 orders give 1,000 confirmations through a kill, a partition and a change of leader',
  async () => {
    const orders = await fillCarts('order', 1_000);
    const waiting = [...orders];
    /** The fault begins while checkouts are in progress. */
    const orderDuring = async (fault: () => Promise<void>): Promise<void> => {
      const carts = waiting.splice(0, orders.length / 4);
      const shoppers = Array.from({ length: 24 }, async (_none, index) => {
        for (let cart = carts.pop(); cart !== undefined; cart = carts.pop())
          await checkOut(index % 2 === 0 ? 'us' : 'eu', cart);
      });
      await Promise.all([...shoppers, until(() => carts.length < 180).then(fault)]);
    };
    await orderDuring(() => atoll.kill('us').then(() => atoll.start('us')));
    await orderDuring(() => atoll.handOver('ap'));
    // The leader is partitioned with writes that are not decided.
    await orderDuring(() => atoll.cut('ap'));
    await orderDuring(() => atoll.heal());
    await atoll.converged({ withinMillis: millisMax });
    await expectOneMailEach(orders);
  },
  millisMax,
);

test(
  'another region sends the confirmations that were lost with a database, and no others again',
  async () => {
    const earlier = [...mails.values()];
    const orders = await fillCarts('last', 20);
    await atoll.handOver('us');
    await Promise.all(mailers.filter(({ origin }) => origin === 'us').map(({ stop }) => stop()));
    await atoll.kill('us', 'kafka');
    await Promise.all(orders.map((cart) => checkOut('us', cart)));
    await atoll.converged({ withinMillis: millisMax });
    await atoll.kill('us');
    await atoll.eraseDatabase('us');
    expect(mails.size).toBeLessThan(earlier.length + orders.length);

    await addMailer('eu', 'us');
    await expectOneMailEach([...earlier, ...orders]);
  },
  millisMax,
);
