import { timingOfTests, withTiming } from './with-history.js';

export { default } from './shop.js';

withTiming({ ...timingOfTests, restartRecordMillis: Infinity });
