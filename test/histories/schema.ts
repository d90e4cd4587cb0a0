import { z } from 'zod';
import { addWinsSet, boundedCounter, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';

const text = { text: lastWriterWins(z.string()) };

/** The entity types of all recorded histories, and of the measured latencies. */
export default defineAtoll({
  entities: {
    note: entity({ fields: text }),
    pair: entity({ fields: { left: lastWriterWins(z.string()), right: lastWriterWins(z.string()) } }),
    tags: entity({ fields: { all: addWinsSet() } }),
    tally: entity({ fields: { count: counter() } }),
    stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
    strong_note: entity({ fields: text, consistency: 'strong' }),
    strong_tags: entity({ fields: { all: addWinsSet() }, consistency: 'strong' }),
    strong_tally: entity({ fields: { count: counter() }, consistency: 'strong' }),
    /** Clients change and read `x:l` and `x:r` together. */
    strong_duo: entity({ fields: text, consistency: 'strong', partitionBy: { idBefore: ':' } }),
  },
});
