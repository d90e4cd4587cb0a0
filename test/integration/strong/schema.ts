import { boundedCounter, counter, defineAtoll, entity, growOnlyCounter, lastWriterWins } from '@atoll/schema';

const partitioned = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;

export default defineAtoll({
  entities: {
    payment: entity({ fields: { state: lastWriterWins() }, consistency: 'strong' }),
    /** The tests move this type between eventual and strong. */
    basket: entity({ fields: { visits: growOnlyCounter() } }),
    account: entity({ ...partitioned, fields: { balance: counter() } }),
    room: entity({ ...partitioned, fields: { guest: lastWriterWins() } }),
    member: entity({
      ...partitioned,
      fields: { email: lastWriterWins() },
      unique: { fields: ['email'], claims: 'claim' },
    }),
    claim: entity({ ...partitioned, fields: { owner: lastWriterWins() } }),
    wallet: entity({ ...partitioned, fields: { cents: boundedCounter({ min: 0 }) } }),
  },
});
