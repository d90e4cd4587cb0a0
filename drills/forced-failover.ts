import { drill } from '@atoll/testing';
import { guarantees, shopUnderLoad } from './load/shop.ts';

/** Region eu dies without a warning, while it leads all strong shards. */
export default drill('Region eu dies', {
  ...shopUnderLoad,
  steps: {
    'eu leads all strong shards': (atoll) => atoll.handOver('eu'),
    'eu dies': (atoll) => atoll.kill('eu'),
    'eu returns': (atoll) => atoll.start('eu'),
  },
  expect: {
    ...guarantees,
    failedRequests: 0,
    rtoMillis: { 'eventual writes': 1_000, 'strong writes': 10_000 },
  },
});
