import { z } from 'zod';
import { addWinsSet, counter, defineAtoll, entity, lastWriterWins, orderedStatus } from '@atoll/schema';
import { fields } from './first.js';

/** A new field, a new status, a new enum value, and a new type. */
export default defineAtoll({
  entities: {
    order: entity({
      fields: {
        ...fields,
        state: orderedStatus(['ordered', 'packed', 'sent']),
        size: lastWriterWins(z.enum(['small', 'large', 'huge'])),
        tags: addWinsSet(),
      },
      schemaVersion: 2,
    }),
    parcel: entity({ fields: { weight: counter() } }),
  },
});
