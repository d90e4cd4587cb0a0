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

const randomText = (length: number): string => randomBytes(length).toString('hex').slice(0, length);

const write = (id = 'p1234', valueBytes = 100) =>
  atoll.session().profile.change(id, { field: 'about', op: 'set', value: randomText(valueBytes) });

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

/** The bytes of the two rows that each write adds. Postgres compresses no row of this size. */
async function storedBytes({ idBytes = 10, valueBytes = 100 }) {
  const id = randomText(idBytes);
  await write(id, valueBytes);
  // A few events, chosen by their hash, also store a proof: see stored-proofs.ts.
  const [sizes] = await execute(
    database.url,
    `select pg_column_size(event) - octet_length(proof) as event, pg_column_size(mutation) as mutation
     from atoll.event join atoll.mutation using (entity_id) where entity_id = '${id}'`,
  );
  return sizes as { readonly event: number; readonly mutation: number };
}

it('a write stores its value once in its event, and the id of its entity once in each row', async () => {
  const addedBytes = 200;
  const small = await storedBytes({});
  // Lengths and padding add a few bytes.
  const copies = (addedToRow: number): number => Math.round(Math.abs(addedToRow) / addedBytes);
  const copiesIn = ({ event, mutation }: typeof small) => ({
    event: copies(event - small.event),
    mutation: copies(mutation - small.mutation),
  });
  expect(copiesIn(await storedBytes({ valueBytes: 100 + addedBytes }))).toEqual({ event: 1, mutation: 0 });
  expect(copiesIn(await storedBytes({ idBytes: 10 + addedBytes }))).toEqual({ event: 1, mutation: 1 });
});

it('a write stores its hashes and its mutation id in binary form', async () => {
  await write();
  const rows = await execute(
    database.url,
    `select octet_length(hash) as hash, octet_length(prev) as prev, pg_column_size(id) as id, origin
     from atoll.event join atoll.mutation using (shard, actor, seq)
     where event.entity_id = 'p1234' order by seq desc limit 1`,
  );
  expect(rows).toEqual([{ hash: 256 / 8, prev: 256 / 8, id: 128 / 8, origin: 'us' }]);
});
