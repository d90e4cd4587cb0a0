import { Body, ConflictException, Controller, Get, Headers, Param, Post, Query, Sse } from '@nestjs/common';
import { AtollError, serverTime, type AtollClient, type Session } from '@atoll/client';
import { AtollSession, InjectAtoll, sse } from '@atoll/nestjs';
import type schema from '../atoll.config';

type Shop = typeof schema;

interface Line {
  readonly sku: string;
  readonly quantity: number;
}

interface Checkout {
  /** Absent for a guest. */
  readonly customer?: string;
}

function ignoreFailedPrecondition(error: unknown): void {
  if (!(error instanceof AtollError) || error.code !== 'precondition_failed') throw error;
}

/** A line is negative if one region lowered it while another lowered or removed it. The shop treats it as absent. */
function positiveLines(lines: Readonly<Record<string, number>> = {}): Record<string, number> {
  return Object.fromEntries(Object.entries(lines).filter(([, quantity]) => quantity > 0));
}

/** Otherwise one more tea would turn −1 into 0. `ifUnchanged` keeps the units that another request adds meanwhile. */
async function removeNegativeLine(shopper: Session<Shop>, id: string, sku: string): Promise<void> {
  let cart = await shopper.cart.read(id);
  while ((cart.value?.lines[sku] ?? 0) < 0) {
    await shopper.cart
      .update(id, { lines: { removeKeys: [sku] } }, { ifUnchanged: cart })
      .catch(ignoreFailedPrecondition);
    cart = await shopper.cart.read(id);
  }
}

@Controller()
export class ShopController {
  constructor(@InjectAtoll() private readonly atoll: AtollClient<Shop>) {}

  @Post('carts/:id/lines')
  async add(
    @Param('id') id: string,
    @Body() { sku, quantity }: Line,
    @AtollSession() shopper: Session<Shop>,
  ) {
    await removeNegativeLine(shopper, id, sku);
    return shopper.cart.update(id, { lines: { at: { [sku]: { increment: quantity } } } });
  }

  @Get('carts/:id')
  async cart(@Param('id') id: string, @AtollSession() shopper: Session<Shop>) {
    const { value, syncing } = await shopper.cart.read(id);
    return { lines: positiveLines(value?.lines), syncing };
  }

  /**
   * A retried request takes the units once. Of several requests for one cart, one creates the order; the others fail and give
   * their units back. After a 503 or 504 the units stay taken, so the caller retries the request with the same key.
   */
  @Post('carts/:id/checkout')
  async checkout(@Param('id') id: string, @AtollSession() shopper: Session<Shop>, @Body() body?: Checkout) {
    const lines = positiveLines((await shopper.cart.read(id)).value?.lines);
    if (Object.keys(lines).length === 0) throw new ConflictException('The cart is empty.');
    const units = Object.entries(lines).map(([sku, by]) => ({ type: 'stock', id: sku, field: 'units', by }));
    const customer = body?.customer ?? null;
    const order = { customer, placedAt: serverTime(), lines: { set: lines }, status: 'paid' } as const;
    return shopper.take(`order ${id}`, units, () =>
      shopper.order.create(id, order, { event: { name: 'OrderPlaced', data: { customer, lines } } }),
    );
  }

  /** Newest first. `after` is the `next` of the previous page. */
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

  /** Of several clerks who refund one order, only the one whose change is the first gives the units back. */
  @Post('orders/:id/refund')
  async refund(@Param('id') id: string, @AtollSession() clerk: Session<Shop>) {
    const { changed } = await clerk.order.update(id, { status: 'refunded' }, { ifExists: true });
    if (changed) {
      const lines = (await clerk.order.read(id)).value?.lines ?? {};
      // A deleted product takes no units back.
      for (const [sku, by] of Object.entries(lines))
        await clerk.stock.update(sku, { units: { refund: by } }).catch(ignoreFailedPrecondition);
    }
    return { refunded: changed };
  }

  @Sse('orders/:id/live')
  live(@Param('id') id: string, @Headers('last-event-id') after?: string) {
    return sse(this.atoll.session({ token: after }).order.follow(id));
  }
}
