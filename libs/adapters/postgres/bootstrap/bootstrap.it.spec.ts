import { afterAll, beforeAll, beforeEach, describe } from 'vitest';
import { bootstrapContract, type BootstrapRegions } from '@atoll/test/contracts/bootstrap.contract.js';
import { startPgBouncer, type PgBouncer } from '@atoll/test/integration/pg-bouncer.js';
import { ScratchDatabase } from '@atoll/test/integration/scratch-database.js';
import { openPostgresEventLog, type PostgresEventLog } from '../postgres-event-log.js';

let us: ScratchDatabase;
let eu: ScratchDatabase;

beforeAll(async () => {
  [us, eu] = [await ScratchDatabase.create(), await ScratchDatabase.create()];
  await us.setUnusualDefaults();
});
afterAll(() => Promise.all([us?.drop(), eu?.drop()]));

function regionsAt(urls: Record<'us' | 'eu', string>): BootstrapRegions {
  const logs: PostgresEventLog[] = [];
  return {
    async start(region) {
      const log = await openPostgresEventLog({ url: urls[region], region, shards: 2 });
      logs.push(log);
      return { log, database: log.database, stop: () => log.close() };
    },
    async dispose() {
      await Promise.all(logs.map((log) => log.close()));
      await Promise.all([us, eu].map(({ sql }) => sql.query('drop schema atoll cascade')));
    },
  };
}

bootstrapContract('on Postgres', async () => regionsAt({ us: us.url, eu: eu.url }));

describe('with poolers', () => {
  let poolers: Record<'us' | 'eu', PgBouncer>;
  beforeEach(async (context) => {
    poolers ??= { us: await startPgBouncer(context, us.url), eu: await startPgBouncer(context, eu.url) };
  });
  afterAll(() => Promise.all([poolers?.us.stop(), poolers?.eu.stop()]));

  bootstrapContract('behind PgBouncer in transaction mode', async () =>
    regionsAt({ us: poolers.us.url, eu: poolers.eu.url }),
  );
});
