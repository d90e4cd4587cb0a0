import { defineAtoll, entity } from '@atoll/schema';
import { expiring, fields } from './ratings.js';

const indexes = { byTitle: { by: ['title'], totals: ['stars', 'likes'] } } as const;

export default defineAtoll({
  entities: { rating: entity({ fields, indexes }), view: entity({ fields, indexes, ...expiring }) },
});
