import { afterAll, beforeAll } from 'vitest';
import { eventLogContract } from '@atoll/test/contracts/event-log.contract.js';
import { ScratchDatabase } from '@atoll/test/integration/scratch-database.js';
import { openPostgresEventLog, type PostgresEventLog } from './postgres-event-log.js';

let database: ScratchDatabase;

beforeAll(async () => {
  database = await ScratchDatabase.create();
  await database.setUnusualDefaults();
});
afterAll(() => database?.drop());

eventLogContract('on Postgres', async (shards) => {
  const logs: PostgresEventLog[] = [];
  return {
    async open() {
      const log = await openPostgresEventLog({ url: database.url, region: 'eu', shards, trustStorage: true });
      logs.push(log);
      return log;
    },
    async dispose() {
      await Promise.all(logs.map((log) => log.close()));
      await database.sql.query('drop schema atoll cascade');
    },
  };
});
