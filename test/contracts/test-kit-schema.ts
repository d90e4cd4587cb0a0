import { counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { z } from 'zod';

export default defineAtoll({
  entities: {
    cart: entity({ fields: { views: counter() } }),
    stock: entity({ fields: { name: lastWriterWins() } }),
    visit: entity({ fields: { views: counter() }, historyDays: 7, expires: '90d' }),
    order: entity({
      consistency: 'strong',
      fields: { status: lastWriterWins(z.string()) },
      events: { OrderPlaced: z.object({ total: z.int() }) },
      publish: { fields: ['status'] },
    }),
  },
});
