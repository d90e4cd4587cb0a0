import 'reflect-metadata';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Pool } from 'pg';
import { startAtoll } from '@atoll/testing';
import type schema from '../atoll.config';
import type { Confirmation } from '../mailer/mailer.controller';
import { createSalesTables, recordSale } from '../mailer/record-sale';
import { startMailer } from '../mailer/start-mailer';
import { startServices } from './start-services';

test('the mailer confirms an order', async () => {
  // The mailer consumes from Kafka, so this test needs servers.
  const config = join(__dirname, '..', 'atoll.config.ts');
  await using atoll = await startAtoll<typeof schema, 'eu'>({ config, regions: ['eu'], servers: true });
  const services = await startServices({ shop: atoll.only('eu'), orders: atoll.only('eu') });
  await atoll.in.eu.stock.update('bag', { units: { increment: 10 } });
  await atoll.in.eu.cart.update('47', { lines: { at: { bag: { increment: 2 } } } });
  const headers = { 'content-type': 'application/json', 'idempotency-key': 'checkout' };
  const checkout = fetch(`${services.shopUrl}/carts/47/checkout`, { method: 'POST', headers, body: '{}' });
  expect((await checkout.finally(() => services.close())).status).toBe(201);

  let confirm: (confirmation: object) => void;
  const confirmed = new Promise((resolve) => (confirm = resolve));
  const mailer = await startMailer(atoll.brokers.eu, {
    origin: 'eu',
    send: async (confirmation) => confirm(confirmation),
  });
  expect(await confirmed.finally(() => mailer.close())).toMatchObject({
    order: '47',
    customer: null,
    lines: { bag: 2 },
  });
});

test('an order is in the sales table once, after failures and from the topics of two regions', async () => {
  const config = join(__dirname, '..', 'atoll.config.ts');
  const regions = ['us', 'eu'] as const;
  await using atoll = await startAtoll<typeof schema, 'us' | 'eu'>({ config, regions, servers: true });
  const lines = { bag: 2, tea: 1 };
  const event = { name: 'OrderPlaced', data: { customer: null, lines } } as const;
  await atoll.in.us.order.create(
    '47',
    { placedAt: '2026-05-01T09:30:00.000Z', lines: { set: lines } },
    { event },
  );
  const [record] = await atoll.published('us', 'order');

  // The test needs no further server: the schema `public` of a region's database is free.
  const database = new Pool({ connectionString: atoll.postgresUrls.us, options: '-c search_path=public' });
  await createSalesTables(database);
  // The first transactions fail after the id and one row.
  await database.query("alter table sales add constraint no_tea check (sku <> 'tea')");
  let [commits, handled] = [0, 0];
  const send = async (confirmation: Confirmation): Promise<void> => {
    await recordSale(database, confirmation).catch(async (error: unknown) => {
      await database.query('alter table sales drop constraint if exists no_tea');
      throw error;
    });
    commits += 1;
    if (commits === 1) throw new Error('the mailer fails before Kafka has its offset');
    handled += 1;
  };
  // Both regions deliver the same id, as they do for a command that was retried in a second region.
  const origin = record!.data.origin!;
  const mailers = await Promise.all(
    regions.map((region) => startMailer(atoll.brokers[region], { origin, send })),
  );
  while (handled < regions.length) await sleep(50);
  await Promise.all(mailers.map((mailer) => mailer.close()));

  const { rows } = await database.query('select * from sales order by sku').finally(() => database.end());
  expect(rows).toEqual([
    { order_id: '47', sku: 'bag', quantity: 2 },
    { order_id: '47', sku: 'tea', quantity: 1 },
  ]);
});
