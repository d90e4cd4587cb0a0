import { drill } from '@atoll/testing';
import { guarantees, shopUnderLoad } from './load/shop.ts';

/** The connections of region eu to the others get slow, without breaking. */
export default drill('Slow links between eu and the others', {
  ...shopUnderLoad,
  steps: {
    'the links get slow': (atoll) => atoll.slow('eu', { delayMillis: 300, bytesPerSecond: 200_000 }),
    'the links are fast again': (atoll) => atoll.heal(),
  },
  expect: {
    ...guarantees,
    failedRequests: 0,
    rtoMillis: { 'eventual writes': 2_000, 'strong writes': 10_000 },
    convergedMillis: 10_000,
  },
});
