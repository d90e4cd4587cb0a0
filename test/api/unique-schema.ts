import { z } from 'zod';
import { counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';

const strong = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;

export const unique = {
  type: 'user',
  fields: ['email', 'name'],
  claims: 'claim',
  prefix: 'u:',
  secret: 's'.repeat(32),
} as const;

/** Users with two unique fields, of which one is required. */
export default defineAtoll({
  entities: {
    user: entity({
      ...strong,
      fields: {
        email: lastWriterWins(z.string(), { required: true }),
        name: lastWriterWins(z.string()),
        edits: counter(),
      },
      unique: { fields: unique.fields, claims: unique.claims },
    }),
    claim: entity({ ...strong, fields: { owner: lastWriterWins(z.string()) } }),
  },
});
