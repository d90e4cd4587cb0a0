import { join } from 'node:path';
import { Transport } from '@nestjs/microservices';
import type { Observable } from 'rxjs';

/** The quantity of each product. */
export type Lines = Readonly<Record<string, number>>;

export interface NewOrder {
  readonly id: string;
  readonly customer?: string | undefined;
  readonly lines: Lines;
}

export interface OrdersClient {
  readonly place: (order: NewOrder) => Observable<{ readonly id: string }>;
}

/** The options of the server and of its clients. */
export function ordersGrpc(url: string) {
  const options = { url, package: 'shop', protoPath: join(__dirname, 'orders.proto') };
  return { transport: Transport.GRPC, options } as const;
}
