import 'reflect-metadata';
import { EventEmitter, once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { Metadata, status } from '@grpc/grpc-js';
import { Controller, Logger } from '@nestjs/common';
import { ClientGrpcProxy, GrpcMethod, Transport } from '@nestjs/microservices';
import { lastValueFrom, type Observable } from 'rxjs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { AtollModule, AtollSessions } from '@atoll/nestjs';
import { freePort } from '../free-port.js';
import { apiSchema } from '../schema.js';
import { useTwoRegions } from '../two-regions.js';
import { serve } from './serve.js';

interface Carts {
  view(cart: object, metadata: Metadata, options: object): Observable<unknown>;
}

const { doors, client, everywhere } = useTwoRegions(apiSchema);

it('take keeps the last unit if a gRPC call ends during the payment, and logs why', async () => {
  const payments = new EventEmitter();
  const outcomes = ['abandoned', 'in progress', 'paid'];

  @Controller()
  class Checkout {
    @GrpcMethod('Carts', 'View')
    async checkOut(_cart: object, metadata: Metadata, call: EventEmitter) {
      const shopper = await app.get<AtollSessions<typeof apiSchema>>(AtollSessions).resolve(metadata);
      return shopper.take('order', [{ type: 'stock', id: 'tea', field: 'units', by: 1 }], {
        async work() {
          const outcome = outcomes.shift();
          await shopper.cart.update('order', { views: { increment: 1 } });
          payments.emit('began');
          if (outcome === 'abandoned') await once(call, 'cancelled');
          if (outcome !== 'paid') throw new Error(`the payment is ${outcome}`);
          return {};
        },
        isRejection: (error) => String(error).includes('declined'),
      });
    }
  }

  const protoPath = fileURLToPath(new URL('../carts.proto', import.meta.url));
  const options = { package: 'shop', protoPath, url: `127.0.0.1:${await freePort()}` };
  const atoll = AtollModule.forRoot({ regions: { us: doors.us.url }, nearest: 'us', user: () => 'ada' });
  const { app } = await serve('express', { imports: [atoll], controllers: [Checkout] }, (hybrid) =>
    hybrid.connectMicroservice({ transport: Transport.GRPC, options }, { inheritAppConfig: true }),
  );
  onTestFinished(() => app.close());
  const grpc = new ClientGrpcProxy(options);
  onTestFinished(() => grpc.close());
  const log = vi.spyOn(Logger.prototype, 'error');
  onTestFinished(() => log.mockRestore());
  const headers = new Metadata();
  headers.set('idempotency-key', 'checkout');
  const checkOut = () => grpc.getService<Carts>('Carts').view({}, headers, {});
  await client('us')
    .session()
    .stock.update('tea', { units: { increment: 1 } });

  // A deadline cancels the call in the same way, but could end before the payment has begun.
  const first = checkOut().subscribe({ error: () => undefined });
  await once(payments, 'began');
  first.unsubscribe();
  await expect.poll(() => log.mock.calls.join()).toMatch(/isRejection.*the payment is abandoned/s);

  await expect(lastValueFrom(checkOut())).rejects.toMatchObject({
    code: status.UNAVAILABLE,
    details: expect.stringMatching(/retry with the same idempotency key$/),
  });
  await lastValueFrom(checkOut());
  const state = await everywhere(async ({ stock, cart }) => ({
    left: (await stock.read('tea')).value?.units.value,
    orders: (await cart.read('order')).value?.views,
  }));
  expect(state).toEqual(Array(2).fill({ left: 0, orders: 1 }));
});
