import { z } from 'zod';
import { boundedCounter, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';

const strong = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;

export default defineAtoll({
  entities: {
    account: entity({ ...strong, fields: { cents: counter() } }),
    room: entity({ ...strong, fields: { bookedBy: lastWriterWins(z.string()) } }),
    wallet: entity({
      fields: { credits: counter(), changedAt: lastWriterWins(z.iso.datetime()) },
      events: { Opened: z.object({}) },
    }),
    meeting: entity({
      fields: { owner: lastWriterWins(z.string()) },
      indexes: { byOwner: { by: ['owner'] } },
    }),
    stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
  },
});
