import { drill } from '@atoll/testing';
import { guarantees, movedMillisMax, shopUnderLoad, usersOfEu } from './load/shop.ts';

/** Region eu is cut off and dies without a warning, while it leads all strong shards. */
export default drill('Region eu dies', {
  ...shopUnderLoad,
  movingUsers: usersOfEu,
  steps: {
    'eu leads all strong shards': (atoll) => atoll.handOver('eu'),
    'eu is cut off': (atoll) => atoll.cut('eu'),
    'eu dies': (atoll) => atoll.kill('eu'),
    'eu returns': async (atoll) => {
      await atoll.start('eu');
      await atoll.heal('eu');
    },
  },
  expect: {
    ...guarantees,
    failedRequests: 0,
    rtoMillis: { 'eventual writes': 1_000, 'strong writes': 10_000, 'users who move': movedMillisMax },
  },
});
