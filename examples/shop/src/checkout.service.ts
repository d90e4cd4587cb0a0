import { status, type ServiceError } from '@grpc/grpc-js';
import {
  Inject,
  Injectable,
  PreconditionFailedException,
  UnprocessableEntityException,
} from '@nestjs/common';
import type { ClientGrpc } from '@nestjs/microservices';
import type { Session } from '@atoll/client';
import { callGrpc } from '@atoll/nestjs';
import type schema from '../atoll.config';
import type { NewOrder, OrdersClient } from '../orders/orders.grpc';

export const ORDERS = Symbol('orders');

/** These statuses prove that no attempt creates the order. Any other failure becomes a 503. */
const rejections = [status.FAILED_PRECONDITION, status.INVALID_ARGUMENT];

function throwHttpError(error: ServiceError): never {
  if (error.code === status.FAILED_PRECONDITION)
    throw new PreconditionFailedException('The cart was already ordered.');
  if (error.code === status.INVALID_ARGUMENT) throw new UnprocessableEntityException(error.details);
  throw error;
}

/** Only these errors give the units back. */
const isRejection = (error: unknown) =>
  error instanceof PreconditionFailedException || error instanceof UnprocessableEntityException;

@Injectable()
export class CheckoutService {
  private readonly orders: OrdersClient;

  constructor(@Inject(ORDERS) client: ClientGrpc) {
    this.orders = client.getService<OrdersClient>('Orders');
  }

  /**
   * Creates the order. Of several requests for one cart, only one succeeds. The others fail, and give their
   * units back.
   */
  async checkOut(shopper: Session<typeof schema>, order: NewOrder) {
    const units = Object.entries(order.lines).map(([id, by]) => ({ type: 'stock', id, field: 'units', by }));
    await shopper.take(`order ${order.id}`, units, {
      work: () =>
        callGrpc(shopper, 'place order', this.orders.place, order, { rejections }).catch(throwHttpError),
      isRejection,
    });
    // The session has the token of the other service, so this read waits for the order.
    const { value, syncing } = await shopper.order.read(order.id);
    return { order: value, syncing };
  }
}
