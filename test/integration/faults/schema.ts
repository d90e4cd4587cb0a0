import tour from '@atoll/demo/tour/atoll.config.js';
import { boundedCounter, defineAtoll, entity } from '@atoll/schema';

const { payment: _strong, ...eventual } = tour.entities;

/** The eventual types of the tour, and a counter whose escrow another region can revoke after a second. */
export default defineAtoll({
  entities: {
    ...eventual,
    ticket: entity({ fields: { left: boundedCounter({ min: 0, escrowLease: { millis: 1_000 } }) } }),
  },
});
