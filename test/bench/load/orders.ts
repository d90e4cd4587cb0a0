/** Orders per customer. A page has fewer, so each query also finds that there are more. */
const ordersPerCustomer = 100;
export const pageOrders = 20;

const statuses = ['open', 'paid', 'sent'] as const;

export const orderId = (rank: number): string => `order-${rank}`;

/** The indexed fields of an order. Each call gives a new key in both indexes. */
export function indexedValues(rank: number, orders: number) {
  return {
    customer: customerOf(rank, orders),
    status: statuses[rank % statuses.length] as string,
    placedAt: Math.floor(Math.random() * 1e12),
  };
}

export function customerOf(rank: number, orders: number): string {
  return `customer-${rank % Math.ceil(orders / ordersPerCustomer)}`;
}
