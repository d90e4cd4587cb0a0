import { drill } from '@atoll/testing';
import { guarantees, shopUnderLoad } from './load/shop.ts';

/** Region eu loses its connections to the others. Its clients still reach it. */
export default drill('Region eu is partitioned from the others', {
  ...shopUnderLoad,
  steps: {
    'eu leads all strong shards': (atoll) => atoll.handOver('eu'),
    'eu is partitioned': (atoll) => atoll.cut('eu'),
    'eu is connected again': (atoll) => atoll.heal(),
  },
  expect: {
    ...guarantees,
    failedRequests: 0,
    rtoMillis: { 'eventual writes': 2_000, 'strong writes': 10_000 },
    convergedMillis: 10_000,
  },
});
