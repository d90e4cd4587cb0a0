import { drill } from '@atoll/testing';
import type shop from '../apps/demo/tour/atoll.config.js';
import { movedMillisMax, shopUnderLoad, usersOfEu } from './load/shop.ts';

/**
 * Region eu is partitioned, and then lost with its database. The writes without `acks` that only eu had are
 * lost. Without the removal, the join would recover them from the Kafka of eu, which survives on this
 * machine.
 */
export default drill<typeof shop>('We lose region eu with its data', {
  config: shopUnderLoad.config,
  perSecond: 30,
  load: {
    'without acks': (atoll, turn) => atoll.session().cart.update(`a${turn % 100}`, { coupon: `${turn}` }),
    'with acks': (atoll, turn) =>
      atoll.session().cart.update(`b${turn % 100}`, { coupon: `${turn}` }, { acks: '1' }),
  },
  movingUsers: usersOfEu,
  steps: {
    'eu is partitioned': (atoll) => atoll.cut('eu'),
    'eu is lost with its database': async (atoll) => {
      await atoll.kill('eu');
      await atoll.eraseDatabase('eu');
    },
    'the others continue without eu': (atoll) => atoll.remove('eu'),
    'an empty eu joins': async (atoll) => {
      await atoll.heal('eu');
      await atoll.start('eu');
      await atoll.join('eu');
    },
  },
  expect: {
    rpoMillis: { 'with acks': 0, 'without acks': 20_000 },
    rtoMillis: { 'with acks': 15_000, 'without acks': 2_000, 'users who move': movedMillisMax },
    // After the removal, the requests that are in progress learn that a write of their session is lost.
    failedRequests: { 'without acks': 0, 'users who move': 10 },
    differences: 0,
    forks: 0,
  },
});
