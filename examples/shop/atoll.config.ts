import {
  addWinsMap,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  lastWriterWins,
  orderedStatus,
} from '@atoll/schema';
import { z } from 'zod';

export default defineAtoll({
  entities: {
    cart: entity({ fields: { lines: addWinsMap(counter({ min: 0 })), coupon: lastWriterWins(z.string()) } }),
    stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
    // Strong: of two users who pay or refund one order, in whatever regions, only one is the first.
    order: entity({
      consistency: 'strong',
      fields: {
        customer: lastWriterWins(z.string()),
        placedAt: lastWriterWins(z.iso.datetime(), { required: true }),
        lines: lastWriterWins(z.record(z.string(), z.int()), { required: true }),
        status: orderedStatus(['created', 'paid', 'sent', 'refunded']),
      },
      indexes: { byCustomer: { by: ['customer'], orderBy: 'placedAt' } },
      events: {
        OrderPlaced: z.object({ customer: z.string().nullable(), lines: z.record(z.string(), z.int()) }),
      },
      publish: { fields: ['status'] },
    }),
  },
});
