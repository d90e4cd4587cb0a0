import { defineAtoll, entity } from '@atoll/schema';
import schema from './schema.js';

/** The next release of the schema, which adds one index. */
export default defineAtoll({
  entities: {
    ...schema.entities,
    order: entity({
      fields: schema.entities.order.fields,
      indexes: { byCustomer: { by: ['customer'], orderBy: 'placedAt' } },
    }),
  },
});
