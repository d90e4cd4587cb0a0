import { defineAtoll, entity } from '@atoll/schema';
import { fields } from './cards.js';

export default defineAtoll({
  entities: {
    card: entity({
      fields,
      indexes: { byBoard: { by: ['board'], orderBy: 'rank' }, byTag: { by: ['tags'] } },
    }),
  },
});
