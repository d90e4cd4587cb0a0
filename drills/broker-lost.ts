import { drill } from '@atoll/testing';
import { guarantees, shopUnderLoad } from './load/shop.ts';

/** Region eu loses its Kafka. */
export default drill('Region eu loses its broker', {
  ...shopUnderLoad,
  steps: {
    'the broker dies': (atoll) => atoll.kill('eu', 'kafka'),
    'the broker returns': (atoll) => atoll.start('eu', 'kafka'),
  },
  expect: {
    ...guarantees,
    failedRequests: 0,
    rtoMillis: { 'eventual writes': 2_000, 'strong writes': 10_000 },
    convergedMillis: 30_000,
  },
});
