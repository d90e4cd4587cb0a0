import { bootstrapContract } from '@atoll/test/contracts/bootstrap.contract.js';
import { MemoryDatabase } from './memory-database.js';
import { MemoryEventLog } from './memory-event-log.js';
import { MemoryRegionDatabase } from './memory-region-database.js';

bootstrapContract('in memory', async () => {
  const created = (region: string): MemoryDatabase =>
    MemoryDatabase.created({ region, actor: `${region}~1`, shards: 2, nowMillis: () => 0 });
  const databases = { us: created('us'), eu: created('eu') };
  return {
    async start(region) {
      const log = new MemoryEventLog(databases[region]);
      const database = new MemoryRegionDatabase(databases[region], () => `${region}~2`);
      return { log, database, stop: async () => void (log.bootstrapSource.isAlive = () => false) };
    },
    dispose: async () => {},
  };
});
