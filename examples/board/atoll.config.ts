import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  defineAtoll,
  entity,
  lastWriterWins,
  maxRegister,
  minRegister,
  multiValue,
  text,
} from '@atoll/schema';
import { z } from 'zod';

const historyDays = 30;
const name = lastWriterWins(z.string().max(100), { default: '' });
const number = lastWriterWins(z.number(), { default: 0 });

/** The id of a board or a card begins with its team: `acme:launch`. */
export default defineAtoll({
  entities: {
    team: entity({ fields: { quota: number, cardsLeft: boundedCounter({ min: 0 }) }, historyDays }),
    board: entity({
      // `columns` has the position of each name.
      fields: { team: name, name, columns: addWinsMap(minRegister()) },
      indexes: { byTeam: { by: ['team'], orderBy: 'name' } },
      historyDays,
    }),
    card: entity({
      fields: {
        board: name,
        column: name,
        rank: number,
        title: name,
        assignee: lastWriterWins(z.string()),
        labels: addWinsSet(z.enum(['bug', 'design', 'docs', 'urgent'])),
        votes: addWinsSet(),
        description: text(),
        due: multiValue(z.iso.date()),
        // How often the card was deleted or restored: see `isDeleted`.
        toggles: maxRegister(),
        // The value of `toggles` at which an admin began to erase the card, and the time at which that ends.
        erasingAt: maxRegister(),
        erasingUntil: maxRegister(),
        // The overwritten values that were restored, or that one user has dismissed.
        settled: addWinsSet(),
      },
      indexes: { ofBoard: { by: ['board', 'toggles'] }, ofAssignee: { by: ['assignee', 'toggles'] } },
      onDelete: 'delete-wins',
      historyDays,
    }),
  },
});
