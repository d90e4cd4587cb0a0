import { counter, defineAtoll, entity, lastWriterWins, maxRegister } from '@atoll/schema';
import { historyDays, withTiming } from './with-history.js';

const dayMillis = 2_000;

withTiming({
  historyDayMillis: dayMillis,
  watermarkMillis: dayMillis,
  retentionCheckMillis: 200,
  clockBoundMillis: 2_000,
  mutationRetentionMillis: 20_000,
  mutationLogCleanMillis: 500,
  restartRecordMillis: 500,
});

const login = entity({
  fields: { user: lastWriterWins(), uses: counter(), endsAt: maxRegister() },
  indexes: { byUser: { by: ['user'], totals: ['uses'] } },
  historyDays,
  onDelete: 'delete-wins',
  expires: { at: 'endsAt' },
});

export default defineAtoll({ entities: { login } });
