import { z } from 'zod';
import { defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { order } from './first.js';

/** The first release with a mistake: a required field has another name. */
export default defineAtoll({
  entities: {
    order,
    customer: entity({ fields: { fullName: lastWriterWins(z.string(), { required: true }) } }),
  },
});
