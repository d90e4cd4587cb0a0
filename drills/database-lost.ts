import { drill } from '@atoll/testing';
import { fill, readFilled } from './load/fill.ts';
import { joinRepeatedly, untilFetching, untilStopped } from './load/joining.ts';
import { guarantees, shopUnderLoad } from './load/shop.ts';

const entities = 200_000;

/** The database of region eu is empty. While eu fetches 200,000 entities, region ap is killed, and starts again. */
export default drill('The database of eu is lost', {
  ...shopUnderLoad,
  load: { ...shopUnderLoad.load, 'reads of old entities': readFilled(entities) },
  prepare: (atoll) => fill(atoll, 'us', entities),
  steps: {
    'the database is empty': async (atoll) => {
      await atoll.eraseDatabase('eu');
      await untilStopped(atoll, 'eu');
    },
    'eu joins while ap is killed': async (atoll) => {
      const killWhileFetching = async (): Promise<void> => {
        await untilFetching(atoll, 'eu');
        await atoll.kill('ap');
        await atoll.start('ap');
      };
      await Promise.all([joinRepeatedly(atoll, 'eu'), killWhileFetching()]);
    },
  },
  expect: { ...guarantees, failedRequests: { 'reads of old entities': 0 } },
});
