import { drill } from '@atoll/testing';
import { guarantees, shopUnderLoad } from './load/shop.ts';

/** Region eu is taken out of service for maintenance. */
export default drill('Planned switch-over from eu to us', {
  ...shopUnderLoad,
  steps: {
    'eu leads all strong shards': (atoll) => atoll.handOver('eu'),
    'us takes over': (atoll) => atoll.handOver('us'),
    'eu stops': (atoll) => atoll.kill('eu'),
    'eu returns': (atoll) => atoll.start('eu'),
  },
  expect: {
    ...guarantees,
    failedRequests: 0,
    rtoMillis: { 'strong writes': 1_500 },
  },
});
