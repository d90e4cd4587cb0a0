import { defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { fields } from './first.js';

export default defineAtoll({
  entities: { order: entity({ fields: { ...fields, notes: lastWriterWins() } }) },
});
