/** The statements of periodic jobs must not read more when the tables hold more. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { EventLog } from '@atoll/engine/ports/event-log.js';
import { lastWriterWins } from '@atoll/schema';
import { allCarts, cart } from '@atoll/test/contracts/event-log/fixtures.js';
import { build, indexedCart, removeIndexes } from '@atoll/test/contracts/event-log/index-fixtures.js';
import { countReads, disableAutovacuum, withLog } from '@atoll/test/integration/count-reads.js';
import { ScratchDatabase } from '@atoll/test/integration/scratch-database.js';
import { sized } from '@atoll/test/scenario-size.js';

const actor = 'us~1';
const actorId = `(select id from atoll.actor where name = '${actor}')`;
const owner = { shard: 0, ownerEpoch: 0 };
const upTo = (seq: number) => new Map([[actor, seq]]);
const all = 1e9;
const { index } = indexedCart({ board: lastWriterWins() }, { by: ['board'] });

/**
 * The columns and the cells of the row `n` of each table. The entities are deleted, and the erasures
 * complete.
 */
const fillers = {
  entity: `(shard, type, id, state) select 0, 'cart', n, ''`,
  mutation: `(seq, created_millis, group_index, shard, actor, id, origin, entity_type, entity_id, digest, caller)
    select n, n, 0, 0, ${actorId}, lpad(n::text, 32, '0')::uuid, 'us', 'cart', n, '', ''`,
  event: `(seq, arrival, shard, actor, entity_type, entity_id, hash, body, proof) select n, n, 0, ${actorId}, 'cart', n, '', '', ''`,
  discarded_event: `(seq, shard, actor, entity_type, entity_id, epoch, mutation_id) select n, 0, ${actorId}, 'cart', n, '', n`,
  erasure: `(seq, completed_at, shard, actor, entity_type, entity_id, event) select n, now(), 0, '${actor}', 'cart', n, ''`,
  outbox: `(batch, shard, entity_type, entity_id, body) select n, 0, 'cart', n, ''`,
  watermark: `(number, created_millis, shard, cursors) select n, n, 0, '{}'`,
  index_entry: `select int4send((select id from atoll.entity_index)), n`,
};
type Table = keyof typeof fillers;

let database: ScratchDatabase;

beforeAll(async () => {
  database = await ScratchDatabase.create();
  await withLog(database, () => disableAutovacuum(database));
  await database.sql.query(`insert into atoll.actor (name) values ('${actor}')`);
});
afterAll(() => database?.drop());

/** Returns the buffers that the insert has used. */
async function fill(table: Table, rows: number): Promise<number> {
  const { sql } = database;
  await sql.query(
    `begin; insert into atoll.${table} ${fillers[table]} from generate_series(1, ${rows}) as n`,
  );
  if (table === 'event')
    await sql.query(
      `insert into atoll.discarded_event values (${all}, 0, ${actorId}, 'note', '1', '', '') on conflict do nothing`,
    );
  const used = await sql.query<{ buffers: string }>(`
    select pg_stat_get_xact_blocks_fetched(indrelid) + sum(pg_stat_get_xact_blocks_fetched(indexrelid)) as buffers
    from pg_index where indrelid = 'atoll.${table}'::regclass group by indrelid`);
  await sql.query('commit');
  return Number(used.rows[0]?.buffers);
}

async function refill(table: Table, rows: number): Promise<void> {
  await database.sql.query(`truncate atoll.${table}`);
  await fill(table, rows);
}

const firstCompaction = {
  entity: cart('1'),
  baseSnapshot: '{}',
  events: 1,
  eventsBefore: 0,
  upTo: upTo(all),
  kept: [],
  untilMillis: 0,
};

/** For each table, the calls that have the same work at any size. */
const calls: readonly (readonly [string, Table, (log: EventLog) => readonly Promise<unknown>[]])[] = [
  [
    'TTL and lists among deleted entities',
    'entity',
    ({ entities }) => [entities.listEntities('cart', undefined, 200)],
  ],
  [
    'pages of states, and counts of conflicts',
    'entity',
    ({ entities, conflicts }) => [
      entities.listStates('cart', '5', 5),
      entities.listEntities('cart', '5', 5, all, { which: 'all' }),
      entities.listEntities('cart', undefined, 5, all, { which: 'all', prefix: '7' }),
      entities.listEntities('cart', undefined, 5, all, { prefix: '7' }),
      entities.listEntities('cart', undefined, 5, all, { which: 'conflicted' }),
      conflicts.countConflicts(allCarts),
    ],
  ],
  [
    'the cleaner while a region is away',
    'mutation',
    ({ mutations }) => [mutations.dropMutations(all, new Map([[0, upTo(5)]]))],
  ],
  [
    'the cleaner of another shard, and a takeover',
    'mutation',
    ({ mutations }) => [
      mutations.dropMutations(all, new Map([[1, upTo(all)]])),
      mutations.newestMutationMillis(['eu', 'us']),
    ],
  ],
  [
    'the cleaner among young records',
    'mutation',
    ({ mutations }) => [mutations.dropMutations(5, new Map([[0, upTo(all)]]))],
  ],
  [
    'a step of compaction',
    'event',
    ({ retention, compaction, conflicts }) => [
      retention.entitiesIn({ shard: 0, actor, from: 11, to: 20 }, 'cart'),
      conflicts.hasMet([cart('1')]),
      compaction.compactEvents(owner, [firstCompaction]),
    ],
  ],
  [
    'the compaction of a discarded event',
    'event',
    ({ compaction }) => [compaction.deleteDiscarded(owner, { type: 'note' }, upTo(all))],
  ],
  [
    'compaction and erasure among other discarded events',
    'discarded_event',
    ({ compaction }) => [
      compaction.deleteDiscarded(owner, { type: 'note' }, upTo(all)),
      compaction.deleteDiscarded(owner, cart('1'), upTo(all)),
    ],
  ],
  [
    'lookups of discarded events',
    'discarded_event',
    ({ shards }) => [shards.discarded({ limit: 5 }), shards.discarded({ mutationIds: ['1'], limit: 5 })],
  ],
  [
    'erasure among completed erasures',
    'erasure',
    ({ erasures }) => [
      erasures.openErasures({ shard: 0, actor, from: 1, to: all }, 5),
      erasures.completeErasure(owner, { actor, seq: 1 }),
    ],
  ],
  [
    'the outbox with a backlog',
    'outbox',
    ({ outbox }) => [
      outbox.heads(),
      outbox.count(5),
      outbox.read('cart', [{ shard: 0, after: 0, batch: all }], { limit: 5, bytesMax: all }),
    ],
  ],
  ['the watermarks of a round', 'watermark', ({ retention }) => [retention.watermarks(0, [0, 168])]],
];

const situations = sized({
  short: ['an empty table'],
  full: ['an empty table', 'no statistics', 'fresh statistics'],
});

describe.each(situations)('with plans for %s', (plans) => {
  test.each(calls)('the cost does not grow with the table: %s', async (_, table, call) => {
    const readsAt = async (rows: number) => {
      await database.superuser.query(`delete from pg_statistic where starelid = 'atoll.${table}'::regclass`);
      await refill(table, plans === 'an empty table' ? 0 : rows);
      if (plans !== 'no statistics') await database.sql.query(`vacuum analyze atoll.${table}`);
      let filled = 0;
      const work = async (log: EventLog): Promise<void> => {
        if (plans === 'an empty table') {
          // The connection keeps these plans.
          await Promise.all(call(log));
          filled = await fill(table, rows);
        }
        await Promise.all(call(log));
      };
      const reads = await countReads(database, [table], work, { readConnections: 1, briefConnections: 1 });
      return { rows: reads.rows, buffers: reads.buffers - filled };
    };
    const [small, large] = [await readsAt(500), await readsAt(5_000)];
    expect(large.rows).toBeLessThanOrEqual(small.rows + 10);
    expect(large.buffers).toBeLessThanOrEqual(small.buffers + 15);
  });
});

test.each([500, 5_000])('the build of an index reads none of %i deleted entities', async (size) => {
  await refill('entity', size);
  await withLog(database, (log) => log.indexes.declareIndexes([index]));
  // The total is estimated once, from a fixed number of pages.
  await database.sql.query('update atoll.entity_index set total = 0');
  const { rows } = await countReads(database, ['entity'], (log) => build(log, index));
  await withLog(database, removeIndexes);
  expect(rows).toBe(0);
});

describe.each([1_000, 11_000])('a backlog of %i rows', (size) => {
  /**
   * An open snapshot keeps deleted rows in the indexes, so a statement that starts again at the first row
   * reads them again.
   */
  async function expectOnePass(table: Table, work: (log: EventLog) => Promise<unknown>): Promise<unknown> {
    await refill(table, size);
    const { rows, result } = await countReads(database, [table], async (log) => {
      await database.superuser.query('begin isolation level repeatable read; select 1');
      return work(log).finally(() => database.superuser.query('rollback'));
    });
    expect((await database.sql.query(`select from atoll.${table} limit 1`)).rowCount).toBe(0);
    expect(rows).toBeLessThan(size + 100);
    return result;
  }

  test('is read once by the cleaner', async () => {
    const stable = new Map([[0, upTo(all)]]);
    expect(await expectOnePass('mutation', (log) => log.mutations.dropMutations(all, stable))).toBe(size);
  });

  test('is read once by the removal of an index', async () => {
    await withLog(database, (log) => log.indexes.declareIndexes([index]));
    await expectOnePass('index_entry', removeIndexes);
  });

  test('is read once by the compaction of discarded events', async () => {
    await expectOnePass('discarded_event', (log) =>
      log.compaction.deleteDiscarded(owner, { type: 'cart' }, upTo(all)),
    );
  });
});

test('the cleaner deletes more records of one millisecond than a statement reads', async () => {
  await refill('mutation', 500);
  await database.sql.query('update atoll.mutation set created_millis = 1');
  expect(await withLog(database, (log) => log.mutations.dropMutations(1, new Map([[0, upTo(all)]])))).toBe(
    500,
  );
});
