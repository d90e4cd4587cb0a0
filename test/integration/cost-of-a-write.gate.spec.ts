import { randomBytes } from 'node:crypto';
import pg from 'pg';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { openPostgresEventLog, type PostgresEventLog } from '@atoll/adapters/postgres/postgres-event-log.js';
import { connectAtoll, type AtollClient } from '@atoll/client';
import { defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { apiServerStartMillisMax, MemoryApiServers } from '../api/memory-api-servers.js';
import { execute } from './own-database.js';
import { ScratchDatabase } from './scratch-database.js';

const schema = defineAtoll({
  entities: { profile: entity({ fields: { about: lastWriterWins(z.string()) } }) },
});

let database: ScratchDatabase;
let log: PostgresEventLog;
let servers: MemoryApiServers;
let atoll: AtollClient<typeof schema>;

/** Writes 100 bytes. */
const write = () =>
  atoll
    .session()
    .profile.change('p1234', { field: 'about', op: 'set', value: randomBytes(75).toString('base64') });

beforeAll(async () => {
  database = await ScratchDatabase.create();
  servers = await MemoryApiServers.onPostgres(
    { us: schema },
    async (options) =>
      (log = await openPostgresEventLog({ ...options, url: database.url, trustStorage: true })),
  );
  atoll = connectAtoll({ regions: { us: (await servers.listen('us')).base }, nearest: 'us' });
  // The first write also reads the state of the entity.
  await write();
}, apiServerStartMillisMax);
afterAll(async () => {
  atoll?.close();
  await servers?.stop();
  await log?.close();
  await database?.drop();
}, apiServerStartMillisMax);

// `libs/engine/region/calls-per-write.spec.ts` shows that a write makes no other calls. Here, periodic ones
// run beside it.
it('a write of the client library to an entity in memory takes one statement', async () => {
  const queries = vi.spyOn(pg.Client.prototype, 'query');
  for (let count = 0; count < 20; count += 1) await write();
  const names = queries.mock.calls.map(([statement]) => (statement as { readonly name?: string }).name ?? '');
  queries.mockRestore();
  expect(names.filter((name) => /^atoll_(commit|prepare)/.test(name))).toEqual(
    Array(20).fill('atoll_commit_short'),
  );
});

it('a write of 100 bytes stores at most 470 bytes of event, and 115 of mutation record, without indexes', async () => {
  await write();
  // A few events, chosen by their hash, also store a proof of 96 bytes: see stored-proofs.ts.
  const rows = await execute(
    database.url,
    `select (select max(pg_column_size(event)) from atoll.event
         where entity_type = 'profile' and proof = '') as event,
       (select max(pg_column_size(mutation)) from atoll.mutation where entity_type = 'profile') as mutation`,
  );
  const [sizes] = rows as readonly Readonly<Record<string, number>>[];
  expect(sizes?.['event']).toBeLessThanOrEqual(470);
  expect(sizes?.['mutation']).toBeLessThanOrEqual(115);
});
