import { z } from 'zod';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  flag,
  growOnlyCounter,
  lastWriterWins,
  maxRegister,
  minRegister,
  multiValue,
  orderedStatus,
  removeWinsSet,
  text,
} from '@atoll/schema';

/** The entity types of the tour. */
export default defineAtoll({
  entities: {
    product: entity({ fields: { sold: counter(), name: lastWriterWins(z.string().max(200)) } }),
    cart: entity({
      fields: {
        lines: addWinsMap(counter({ min: 0 })),
        returned: addWinsMap(counter({ min: 0 })),
        coupon: lastWriterWins(z.string().max(64)),
      },
    }),
    viewing: entity({
      fields: { positionMillis: maxRegister(), device: lastWriterWins(z.string().max(64)) },
    }),
    post: entity({ fields: { likes: growOnlyCounter() } }),
    profile: entity({
      fields: {
        name: lastWriterWins(z.string().max(200)),
        city: lastWriterWins(z.string().max(200)),
        newsletter: flag({ concurrent: 'disable-wins' }),
      },
    }),
    meeting: entity({ fields: { slot: multiValue(z.string().max(64)) } }),
    article: entity({ fields: { tags: addWinsSet(), hidden: removeWinsSet() } }),
    sensor: entity({ fields: { lowest: minRegister(), highest: maxRegister(), readings: counter() } }),
    dns: entity({
      fields: { address: lastWriterWins(z.ipv4()), ttlSeconds: lastWriterWins(z.int().min(1).max(604_800)) },
      onDelete: 'delete-wins',
    }),
    /** Never below 0, even while the links are cut. */
    stock: entity({ fields: { units: boundedCounter({ min: 0 }) } }),
    /** Strong: a payment is captured only once. */
    payment: entity({
      fields: { cents: lastWriterWins(z.int().min(1)), capturedBy: lastWriterWins(z.string().max(64)) },
      consistency: 'strong',
    }),
    order: entity({ fields: { state: orderedStatus(['placed', 'packed', 'sent', 'delivered']) } }),
    note: entity({ fields: { body: text() } }),
    /** The tour writes to it to measure the lag between regions. */
    probe: entity({ fields: { beat: maxRegister() } }),
  },
});
