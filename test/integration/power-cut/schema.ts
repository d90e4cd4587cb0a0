import { counter, defineAtoll, entity } from '@atoll/schema';

const fields = { total: counter() };

export default defineAtoll({
  entities: { tally: entity({ fields }), ledger: entity({ fields, consistency: 'strong' }) },
});
