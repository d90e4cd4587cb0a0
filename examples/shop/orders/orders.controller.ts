import { Controller, Get, Headers, Inject, Param, Post, Query, Sse } from '@nestjs/common';
import { GrpcMethod, Payload } from '@nestjs/microservices';
import { callHttp, serverTime, type Session } from '@atoll/client';
import { AtollSession, InjectAtoll, sse, type InjectedClient } from '@atoll/nestjs';
import type schema from '../atoll.config';
import type { NewOrder } from './orders.grpc';

type Shop = typeof schema;

export const SHOP_URL = Symbol('shop URL');

@Controller()
export class OrdersController {
  constructor(
    @InjectAtoll() private readonly atoll: InjectedClient<Shop>,
    @Inject(SHOP_URL) private readonly shopUrl: string,
  ) {}

  /** A retry has the same idempotency key, so its `create` succeeds again. */
  @GrpcMethod('Orders', 'Place')
  async place(@Payload() order: NewOrder, @AtollSession() shopper: Session<Shop>) {
    const { id, customer = null, lines } = order;
    await shopper.order.create(
      id,
      { customer, placedAt: serverTime(), lines: { set: lines }, status: 'paid' },
      { event: { name: 'OrderPlaced', data: { customer, lines } } },
    );
    return { id };
  }

  /** Lists the orders of a customer, newest first. `after` is the `next` of the previous page. */
  @Get('customers/:customer/orders')
  async orders(
    @Param('customer') customer: string,
    @AtollSession() shopper: Session<Shop>,
    @Query('after') after?: string,
  ) {
    const query = { where: { customer }, order: 'desc', limit: 20, after } as const;
    const { entities, next, syncing } = await shopper.order.query('byCustomer', query);
    return { orders: entities.map(({ id, value }) => ({ id, ...value })), next, syncing };
  }

  /** Refunds an order. If several clerks do so, only the first change gives the units back. */
  @Post('orders/:id/refund')
  async refund(@Param('id') id: string, @AtollSession() clerk: Session<Shop>) {
    const { changed } = await clerk.order.update(id, { status: 'refunded' }, { ifExists: true });
    if (changed) {
      const { value } = await clerk.order.read(id, { consistency: 'strong' });
      await callHttp(clerk, 'return units', `${this.shopUrl}/returns`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(value?.lines ?? {}),
      });
    }
    return { refunded: changed };
  }

  @Sse('orders/:id/live')
  live(@Param('id') id: string, @Headers('last-event-id') after?: string) {
    return sse(this.atoll.session({ token: after, detached: true }).order.follow(id));
  }
}
