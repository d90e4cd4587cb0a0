import { z } from 'zod';
import { addWinsMap, counter, defineAtoll, entity, lastWriterWins, text } from '@atoll/schema';
import released from '../../compatibility/schema.js';

const name = lastWriterWins(z.string());

/** A field service: technicians work on jobs, and comment on them. */
export default defineAtoll({
  entities: {
    job: entity({
      fields: {
        team: name,
        title: name,
        due: lastWriterWins(z.iso.datetime({ offset: true })),
        visits: counter(),
        parts: addWinsMap(counter()),
        report: text(),
      },
      indexes: { byTeam: { by: ['team'], orderBy: 'due' } },
    }),
    comment: entity({ fields: { job: name, body: name }, indexes: { byJob: { by: ['job'] } } }),
    order: entity({ fields: { title: name }, consistency: 'strong' }),
    item: released.entities.item,
  },
});
