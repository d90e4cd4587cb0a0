import { boundedCounter, counter, defineAtoll, entity } from '@atoll/schema';
import common from '../region/entity-types.js';

export default defineAtoll({
  entities: {
    order: common.entities.order,
    stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
    tally: entity({ fields: { count: counter() } }),
  },
});
