import { expect, it } from 'vitest';
import { bootstrapContract } from '@atoll/test/contracts/bootstrap.contract.js';
import { MemoryBootstrapSource } from './memory-bootstrap.js';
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

// The number of pages changes the run of a simulation, and a seed must give the same run in every process.
it('sends equal databases as equal pages, whatever the process has run before', async () => {
  async function pageOf(outboxSequence: number, text: string) {
    const database = new MemoryDatabase({ region: 'us', actor: 'us~1', shards: 1, nowMillis: () => 0 });
    database.outboxSequence = outboxSequence;
    database.verificationRecords.set('last', text);
    const source = new MemoryBootstrapSource(database);
    const { id } = await source.openSnapshot('eu');
    return source.read(id, (reader) => reader.tables(undefined, 1e6));
  }

  const text = 'a text of ASCII characters';
  const first = await pageOf(147, text);
  // After one large number, V8 stores this property as a double in all objects of the same shape.
  await pageOf(2 ** 50, text);
  expect(await pageOf(147, text)).toEqual(first);
  // V8 stores this slice with two bytes per character.
  expect(await pageOf(147, `€${text}`.slice(1))).toEqual(first);
});
