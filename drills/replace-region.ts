import { drill } from '@atoll/testing';
import { guarantees, movedMillisMax, shopUnderLoad, usersOfEu } from './load/shop.ts';

/**
 * Region eu is cut off and destroyed while it serves clients. A new one with an empty database takes its
 * place.
 */
export default drill('Region eu is destroyed and replaced', {
  ...shopUnderLoad,
  movingUsers: usersOfEu,
  steps: {
    'eu is cut off': (atoll) => atoll.cut('eu'),
    'eu is destroyed': async (atoll) => {
      await atoll.kill('eu');
      await atoll.kill('eu', 'postgres');
    },
    'the others continue without it': (atoll) => atoll.remove('eu'),
    'a new region takes its place': async (atoll) => {
      await atoll.heal('eu');
      await atoll.cutClients('eu');
      await atoll.eraseDatabase('eu');
      await atoll.start('eu');
      await atoll.join('eu');
      await atoll.heal('eu');
    },
  },
  expect: {
    ...guarantees,
    // Eventual writes that eu had not sent yet are destroyed with it.
    lostWrites: { 'strong writes': 0, 'users who move': 0 },
    rtoMillis: { 'eventual writes': 2_000, 'users who move': movedMillisMax },
    // After the removal, the requests that are in progress learn that a write of their session is lost.
    failedRequests: { 'eventual writes': 0, 'users who move': 10 },
  },
});
