import { z } from 'zod';
import { counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { historyDays, withTiming } from '../retention/with-history.js';

const dayMillis = 1_000;

withTiming({
  historyDayMillis: dayMillis,
  watermarkMillis: dayMillis,
  retentionCheckMillis: 200,
  mutationRetentionMillis: 20_000,
  mutationLogCleanMillis: 500,
  restartRecordMillis: 500,
});

export const fields = {
  title: lastWriterWins(z.string()),
  stars: lastWriterWins(z.number()),
  likes: counter(),
};
export const expiring = { historyDays, expires: true } as const;

/** The release without indexes. */
export default defineAtoll({
  entities: { rating: entity({ fields }), view: entity({ fields, ...expiring }) },
});
