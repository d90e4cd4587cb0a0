import { drill } from '@atoll/testing';
import { guarantees, shopUnderLoad } from './load/shop.ts';

/** Region eu is closed for good, as planned. Later a region with its name and its old database returns. */
export default drill('Region eu is closed for good', {
  ...shopUnderLoad,
  steps: {
    'eu serves no clients, and leads nothing': async (atoll) => {
      await atoll.handOver('us');
      await atoll.cutClients('eu');
      await atoll.converged();
    },
    'eu is stopped': (atoll) => atoll.kill('eu'),
    'the others continue without it': (atoll) => atoll.remove('eu'),
    'us loses its database, and joins without eu': async (atoll) => {
      await atoll.cutClients('us');
      await atoll.eraseDatabase('us');
      await atoll.join('us');
      await atoll.heal('us');
    },
    'eu returns': async (atoll) => {
      await atoll.start('eu');
      await atoll.join('eu');
      await atoll.heal('eu');
    },
  },
  expect: guarantees,
});
