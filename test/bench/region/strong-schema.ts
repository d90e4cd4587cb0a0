import { counter, defineAtoll, entity } from '@atoll/schema';

/** The schema of the benchmark `transactions`. */
export default defineAtoll({
  entities: {
    account: entity({ consistency: 'strong', partitionBy: { idBefore: ':' }, fields: { cents: counter() } }),
  },
});
