import { drill } from '@atoll/testing';
import { guarantees, shopUnderLoad } from './load/shop.ts';

/** The Postgres of region eu is lost, and its synchronous standby takes over. */
export default drill('The Postgres of eu fails over to its standby', {
  ...shopUnderLoad,
  standbys: 'synchronous',
  steps: { 'the standby takes over': (atoll) => atoll.failOver('eu') },
  expect: {
    ...guarantees,
    failedRequests: 0,
    rtoMillis: { 'eventual writes': 2_000, 'strong writes': 10_000 },
  },
});
