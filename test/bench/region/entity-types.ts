import { z } from 'zod';
import { addWinsMap, addWinsSet, counter, defineAtoll, entity, lastWriterWins, text } from '@atoll/schema';

const bodies = z.string().max(4096);

const orderFields = {
  body: lastWriterWins(bodies),
  customer: lastWriterWins(z.string()),
  status: lastWriterWins(z.string()),
  placedAt: lastWriterWins(z.number()),
};

/** `document` is what most benchmarks write to. The orders are for `indexes`, the posts for `neighbours`, and the carts for `soak` and `catch-up`. */
const schema = defineAtoll({
  entities: {
    document: entity({ fields: { body: lastWriterWins(bodies) } }),
    order: entity({ fields: orderFields }),
    indexedOrder: entity({
      fields: orderFields,
      indexes: {
        byCustomer: { by: ['customer'], orderBy: 'placedAt' },
        byStatus: { by: ['status'], orderBy: 'placedAt' },
      },
    }),
    cart: entity({ fields: { lines: addWinsMap(counter()) } }),
    post: entity({ fields: { likedBy: addWinsSet(), seenAt: addWinsMap(lastWriterWins()), body: text() } }),
  },
});
export default schema;

/** Only for `publish`. The services of the other benchmarks publish nothing. */
const publishedDocument = entity({ fields: schema.entities.document.fields, publish: { fields: ['body'] } });

export const benchTypes = defineAtoll({ entities: { ...schema.entities, publishedDocument } }).entityTypes;
