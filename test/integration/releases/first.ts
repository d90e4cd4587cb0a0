import { z } from 'zod';
import { counter, defineAtoll, entity, lastWriterWins, orderedStatus } from '@atoll/schema';

const inTheFuture = z.int().refine((millis) => millis > Date.now(), 'an appointment must lie in the future');

/** The fields that every release of `rolling-deploy.it.spec.ts` declares. */
export const fields = {
  writes: counter(),
  state: orderedStatus(['ordered', 'sent']),
  size: lastWriterWins(z.enum(['small', 'large'])),
  appointment: lastWriterWins(inTheFuture),
};

export default defineAtoll({ entities: { order: entity({ fields }) } });
