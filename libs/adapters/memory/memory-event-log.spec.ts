import { expect, it } from 'vitest';
import { entityKey } from '@atoll/core/events/event.js';
import { eventLogContract } from '@atoll/test/contracts/event-log.contract.js';
import { MemoryDatabase } from './memory-database.js';
import { MemoryEventLog } from './memory-event-log.js';

eventLogContract('in memory', async (shards) => {
  const database = new MemoryDatabase({
    region: 'eu',
    actor: 'eu~1',
    shards,
    nowMillis: () => performance.timeOrigin + performance.now(),
  });
  return { open: async () => new MemoryEventLog(database), dispose: async () => {} };
});

function databaseWith(ids: readonly string[]): MemoryDatabase {
  const database = new MemoryDatabase({ region: 'eu', actor: 'eu~1', shards: 1, nowMillis: () => 0 });
  for (const id of ids) {
    const entity = { type: 'cart', id };
    database.entities.set(entityKey(entity), { entity, shard: 0, state: '{}', value: '{}' });
  }
  return database;
}

it('lists the first entities in the order of UTF-8, however they were stored', async () => {
  const ids = Array.from({ length: 100 }, (_, at) => `${['a', '\uffff', '😀'][at % 3]}${(at * 37) % 100}`);
  const sorted = ids.toSorted((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
  const { entities } = new MemoryEventLog(databaseWith(ids));
  for (const limit of [1, 7, 50, 200]) {
    const page = await entities.listEntities('cart', sorted[29], limit);
    expect(page.map(({ entity }) => entity.id)).toEqual(sorted.slice(30, 30 + limit));
  }
});

it('lets other work run before each page of a scan', async () => {
  let pauses = 0;
  const log = new MemoryEventLog(databaseWith(['1']), async () => void (pauses += 1));
  await log.entities.listEntities('cart', undefined, 1);
  await log.entities.listStates('cart', undefined, 1);
  await log.verification.entityRows('cart', '', { limit: 1, bytesMax: 1_000 });
  expect(pauses).toBe(3);
});
