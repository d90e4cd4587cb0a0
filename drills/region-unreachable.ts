import { drill } from '@atoll/testing';
import { guarantees, shopUnderLoad } from './load/shop.ts';

/** No client reaches region eu any more. The other regions still do. */
export default drill('Region eu is unreachable for its clients', {
  ...shopUnderLoad,
  steps: {
    'no client reaches eu': (atoll) => atoll.cutClients('eu'),
    'clients reach eu again': (atoll) => atoll.heal(),
  },
  expect: {
    ...guarantees,
    failedRequests: 0,
    rtoMillis: 2_000,
  },
});
