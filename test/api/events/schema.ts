import { z } from 'zod';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  lastWriterWins,
  multiValue,
} from '@atoll/schema';

export default defineAtoll({
  entities: {
    order: entity({
      fields: {
        title: lastWriterWins(z.string()),
        lines: addWinsMap(counter()),
        tags: addWinsSet(),
        extras: multiValue(z.json()),
        place: lastWriterWins(z.tuple([z.number(), z.number()])),
        units: boundedCounter({ min: 0 }),
        cardNumber: lastWriterWins(z.string()),
      },
      events: {
        OrderPlaced: z.object({ total: z.int(), currency: z.string().default('EUR') }),
        Cancelled: z.string(),
      },
      publish: { fields: ['title', 'lines', 'tags', 'extras', 'place', 'units'] },
    }),
    account: entity({
      consistency: 'strong',
      partitionBy: { idBefore: ':' },
      fields: { coins: counter() },
      events: { Paid: z.int() },
      publish: { fields: ['coins'] },
    }),
    draft: entity({ fields: { title: lastWriterWins() } }),
  },
});
