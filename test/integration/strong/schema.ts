import { counter, defineAtoll, entity, growOnlyCounter, lastWriterWins } from '@atoll/schema';

export default defineAtoll({
  entities: {
    payment: entity({ fields: { state: lastWriterWins() }, consistency: 'strong' }),
    /** The tests move this type between eventual and strong. */
    basket: entity({ fields: { visits: growOnlyCounter() } }),
    account: entity({
      fields: { balance: counter() },
      consistency: 'strong',
      partitionBy: { idBefore: ':' },
    }),
  },
});
