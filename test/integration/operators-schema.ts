import tour from '@atoll/demo/tour/atoll.config.js';
import { addWinsSet, counter, defineAtoll, entity, lastWriterWins, text } from '@atoll/schema';

/** The types of the tour, and one with a field of each common policy. */
export default defineAtoll({
  entities: {
    ...tour.entities,
    card: entity({ fields: { title: lastWriterWins(), tags: addWinsSet(), votes: counter(), body: text() } }),
  },
});
