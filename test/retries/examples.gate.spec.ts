import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import type { INestApplication } from '@nestjs/common';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { forbidWarnings, post, useRegions, write } from './use-regions.js';

const inExamples = (path: string) => new URL(`../../examples/${path}`, import.meta.url);
/** Each example is a TypeScript project of its own, so a static import would not compile. */
const load = async <Exports>(path: string) => (await import(fileURLToPath(inExamples(path)))) as Exports;

forbidWarnings();

describe('a request to the shop is safe to repeat', () => {
  const regions = useRegions(inExamples('shop/atoll.config.ts'));
  let services: { shopUrl: string; ordersUrl: string; close(): Promise<void> };
  beforeAll(async () => {
    const { startServices } = await load<{ startServices(options: object): Promise<typeof services> }>(
      'shop/test/start-services.ts',
    );
    services = await startServices({ shop: regions.options('us'), orders: regions.options('eu') });
  });
  afterAll(() => services?.close());

  const fillCart = async (tea = 2): Promise<void> => {
    const { us } = regions.atoll.in;
    for (const sku of ['cup', 'tea']) await write(us, 'stock', sku, { units: { increment: 10 } });
    await write(us, 'cart', '42', { lines: { at: { cup: { increment: 1 }, tea: { increment: tea } } } });
  };
  const checkOut = (key: string) => post(`${services.shopUrl}/carts/42/checkout`, key);

  it('when it adds to a negative line', async () => {
    const writes = await regions.atoll.checkRetries({
      setUp: () => fillCart(-1),
      request: (key) => post(`${services.shopUrl}/carts/42/lines`, key, { sku: 'tea', quantity: 1 }),
    });
    expect(writes).toHaveLength(1);
  });

  it('when it checks out, with a call over gRPC', async () => {
    const writes = await regions.atoll.checkRetries({ setUp: fillCart, request: checkOut });
    expect(writes).toContainEqual(expect.stringContaining('order/42'));
  });

  it('when it refunds an order, with a call over HTTP', async () => {
    const writes = await regions.atoll.checkRetries({
      setUp: () => fillCart().then(() => checkOut(randomUUID())),
      request: (key) => post(`${services.ordersUrl}/orders/42/refund`, key),
    });
    expect(writes).toHaveLength(3);
  });
});

describe('a request to the board is safe to repeat', () => {
  const regions = useRegions(inExamples('board/atoll.config.ts'));
  let app: INestApplication;
  beforeAll(async () => {
    const { startService } = await load<{ startService(port: number, atoll: object): Promise<typeof app> }>(
      'board/service/start-service.ts',
    );
    app = await startService(0, regions.options());
    app.useLogger(false);
  });
  afterAll(() => app?.close());

  const card = { id: 'acme:1', board: 'acme:launch', column: 'To do', rank: 1, title: 'Plan' };
  const send = async (action: string, key: string) => {
    const path = action === 'create' ? '' : `/${card.id}/${action}`;
    return post(`${await app.getUrl()}/cards${path}`, key, card, { authorization: 'Bearer ada' });
  };

  it.each([
    ['create', []],
    ['delete', ['create']],
    ['restore', ['create', 'delete']],
    ['erase', ['create', 'delete']],
  ])('for %s', async (action, before) => {
    await regions.atoll.checkRetries({
      async setUp() {
        await write(regions.atoll.in.us, 'team', 'acme', { quota: 10, cardsLeft: { increment: 10 } });
        for (const earlier of before) await send(earlier, randomUUID());
      },
      request: (key) => send(action, key),
    });
  });
});
