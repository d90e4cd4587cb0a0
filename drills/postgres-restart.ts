import { drill } from '@atoll/testing';
import { guarantees, shopUnderLoad } from './load/shop.ts';

/** The Postgres of region eu crashes, and starts again with its data. */
export default drill('The Postgres of eu restarts', {
  ...shopUnderLoad,
  steps: {
    'Postgres crashes': (atoll) => atoll.kill('eu', 'postgres'),
    'Postgres starts again': (atoll) => atoll.start('eu', 'postgres'),
  },
  expect: {
    ...guarantees,
    failedRequests: 0,
    rtoMillis: { 'eventual writes': 2_000, 'strong writes': 10_000 },
  },
});
