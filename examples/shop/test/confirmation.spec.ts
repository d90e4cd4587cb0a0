import 'reflect-metadata';
import { join } from 'node:path';
import { NestFactory } from '@nestjs/core';
import { startAtoll } from '@atoll/testing';
import type schema from '../atoll.config';
import { startMailer } from '../mailer/start-mailer';
import { ShopModule } from '../src/shop.module';

test('the mailer confirms an order', async () => {
  // The mailer consumes from Kafka, so this test needs servers.
  const config = join(__dirname, '..', 'atoll.config.ts');
  await using atoll = await startAtoll<typeof schema, 'eu'>({ config, regions: ['eu'], servers: true });
  const { regions, token } = atoll;
  const shop = await NestFactory.create(ShopModule.with({ nearest: 'eu', regions, token }), {
    logger: false,
  });
  await shop.listen(0, '127.0.0.1');
  await atoll.in.eu.stock.update('bag', { units: { increment: 10 } });
  await atoll.in.eu.cart.update('47', { lines: { at: { bag: { increment: 2 } } } });
  const headers = { 'content-type': 'application/json', 'idempotency-key': 'checkout' };
  const checkout = fetch(`${await shop.getUrl()}/carts/47/checkout`, { method: 'POST', headers, body: '{}' });
  expect((await checkout.finally(() => shop.close())).status).toBe(201);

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
