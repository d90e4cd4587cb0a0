import { z } from 'zod';
import { addWinsSet, counter, defineAtoll, entity, lastWriterWins, orderedStatus } from '@atoll/schema';
import { customer, fields, indexes } from './first.js';

/** A new field, a new nested property, a new status, and a new type. */
export default defineAtoll({
  entities: {
    order: entity({
      fields: {
        ...fields,
        state: orderedStatus({ ordered: 0, packed: 0.5, sent: 1 }),
        address: lastWriterWins(z.object({ street: z.string(), floor: z.int().optional() })),
        tags: addWinsSet(),
      },
      indexes,
      publish: { fields: ['state', 'address', 'slot', 'tags'] },
    }),
    customer,
    parcel: entity({ fields: { weight: counter() } }),
  },
});
