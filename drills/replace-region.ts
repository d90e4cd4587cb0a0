import { drill } from '@atoll/testing';
import { guarantees, shopUnderLoad } from './load/shop.ts';

/** Region eu is destroyed while it serves clients. A new one with an empty database takes its place. */
export default drill('Region eu is destroyed and replaced', {
  ...shopUnderLoad,
  steps: {
    'eu is destroyed': async (atoll) => {
      await atoll.kill('eu');
      await atoll.kill('eu', 'postgres');
    },
    'the others continue without it': (atoll) => atoll.remove('eu'),
    'a new region takes its place': async (atoll) => {
      await atoll.cutClients('eu');
      await atoll.eraseDatabase('eu');
      await atoll.start('eu');
      await atoll.join('eu');
      await atoll.heal('eu');
    },
  },
  // Writes that eu had not sent yet are destroyed with it.
  expect: { ...guarantees, lostWrites: shopUnderLoad.perSecond },
});
