import { counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { historyDays, withTiming } from './with-history.js';

export const dayMillis = 1_500;

withTiming({
  historyDayMillis: dayMillis,
  watermarkMillis: dayMillis,
  retentionCheckMillis: 200,
  // Longer than a write takes on a busy machine, and shorter than the life of a login.
  mutationRetentionMillis: 20_000,
  mutationLogCleanMillis: 500,
  restartRecordMillis: 500,
});

const login = entity({
  fields: { user: lastWriterWins(), uses: counter() },
  indexes: { byUser: { by: ['user'] } },
  historyDays,
  expires: true,
});

export default defineAtoll({ entities: { login } });
