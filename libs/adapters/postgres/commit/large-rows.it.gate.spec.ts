import pg from 'pg';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import type { RegionPorts } from '@atoll/engine/ports/region-ports.js';
import { byKeys, typeWith, Writer } from '@atoll/test/contracts/event-log/fixtures.js';
import { build, indexedCart, pagesOf } from '@atoll/test/contracts/event-log/index-fixtures.js';
import { startStack, type OwnedDevStack } from '@atoll/devstack/stack.js';
import {
  like,
  likedPost,
  postFields,
  postWithKeys,
  typedPost,
  userId,
  viewedPost,
  type LargePost,
} from '@atoll/test/properties/large-posts.js';
import { startPostWorld } from '@atoll/test/properties/post-world.js';
import { sized } from '@atoll/test/scenario-size.js';
import { wrapStores } from '@atoll/test/simulation/harness/wrap-stores.js';
import type { CheckpointRow } from '@atoll/engine/ports/stores/entity-store.js';
import type { ShardCommit } from '@atoll/engine/ports/stores/shard-store.js';
import type { MemoryWorldOptions } from '@atoll/test/simulation/harness/memory-world.js';
import { openPostgresEventLog, type PostgresEventLog } from '../postgres-event-log.js';

const index = { ...indexedCart(postFields, { by: ['board'] }).index, type: 'post' };
const postType = typeWith('post', postFields);
const entity = { type: 'post', id: 'a' };
const moveToNews = { field: 'board', op: 'set', value: 'news' };
const page = { limit: 9, bytesMax: 1e7 };

/** A server of its own, because all databases of a server share one write-ahead log. */
let stack: OwnedDevStack;
let sql: pg.Client;
let log: PostgresEventLog;
let writer: Writer;

beforeAll(async () => {
  const external = { us: { kafkaBrokers: ['127.0.0.1:1'] } };
  // `replica` is the default of Postgres. The stack has `logical`, which also logs the unchanged bytes of a
  // row.
  const walSettings = { wal_level: 'replica', fsync: 'off' };
  // A vacuum and a checkpoint start by the clock, and add to the log.
  const postgresSettings = { ...walSettings, autovacuum: 'off', checkpoint_timeout: '1d' };
  stack = await startStack({ regions: ['us'], portBase: 0, latency: 'none', external, postgresSettings });
  sql = new pg.Client({ connectionString: stack.region('us').postgresUrl });
  await sql.connect();
  await sql.query(`set atoll.max_staleness = 'any'`);
});
afterAll(async () => {
  await sql?.end();
  await stack?.stop();
});

async function createTables(): Promise<void> {
  log = await openPostgresEventLog({
    url: stack.region('us').postgresUrl,
    region: 'us',
    shards: 1,
    trustStorage: true,
  });
  await log.createTypeViews([postType]);
  await build(log, index);
  writer = await Writer.of(log);
}

async function dropTables(): Promise<void> {
  await log.close();
  await sql.query('drop schema atoll, atoll_data cascade');
}

beforeEach(createTables);
afterEach(dropTables);

const selectOne = async (text: string): Promise<unknown> =>
  (await sql.query({ text, rowMode: 'array' })).rows[0]?.[0];

const walPosition = async (): Promise<number> =>
  Number(await selectOne(`select pg_current_wal_insert_lsn() - '0/0'`));

/**
 * The engine runs in memory, where a test moves the clock. `flush` repeats its commits and checkpoints in
 * Postgres.
 */
async function start(options: Partial<MemoryWorldOptions> = {}) {
  const writes: (() => Promise<void>)[] = [];
  const repeat = (method: string | symbol, argument: unknown): void => {
    if (method === 'saveCheckpoint')
      writes.push(() => log.entities.saveCheckpoint(argument as CheckpointRow));
    if (method === 'commit')
      for (const { fence: _fence, ...rows } of argument as ShardCommit[])
        writes.push(() => writer.write(rows));
  };
  const observe = (_region: string, ports: RegionPorts): RegionPorts => ({
    ...ports,
    log: wrapStores(
      ports.log,
      (store) =>
        new Proxy(store, {
          get:
            (target, method) =>
            (...args: unknown[]) => {
              repeat(method, args[0]);
              return (Reflect.get(target, method) as (...args: unknown[]) => unknown)(...args);
            },
        }),
    ),
  });
  const posts = await startPostWorld({ ...options, observe });
  /** @returns the bytes of write-ahead log */
  const flush = async (): Promise<number> => {
    const before = await walPosition();
    for (const write of writes.splice(0)) await write();
    return (await walPosition()) - before;
  };
  return { ...posts, flush, row: () => posts.world.databases.get('us')!.entities.get('post/a')! };
}

/** The short size ends before the first checkpoint. */
const writeCount = sized({ short: 100, full: 1_000 });

/** The average bytes of write-ahead log for a small write to the post. Also checks what Postgres has then. */
async function walBytesPerWrite(post: LargePost): Promise<number> {
  const { world, fill, write, flush, row } = await start();
  await fill('a', post);
  await flush();
  let bytes = 0;
  for (let count = 0; count < writeCount; count += 1) {
    await write('a', post.next());
    await world.clock.advance(50);
    bytes += await flush();
  }
  await write('a', moveToNews);
  await flush();
  expect(await log.verification.entityRows('post', '', page)).toEqual([row()]);
  const stored = JSON.parse(row().value!) as JsonObject;
  expect(await selectOne('select value from atoll.entity_view')).toEqual(stored);
  const viewed = (await selectOne('select value from atoll_data.post')) as JsonObject;
  expect(byKeys(postType, viewed)).toEqual(expect.objectContaining(stored));
  expect(await pagesOf(log, { index, where: ['news'] })).toEqual([['a']]);
  return bytes / writeCount;
}

// A row is written whole when its growing patches add up to its size (large-row.ts). So the cost of a write
// grows at most with the square root of the size, here by 3.2. Without patches, it would grow by 10.
test.each([
  ['an increment beside likes', viewedPost, 1_000],
  ['a like', likedPost, 1_000],
  ['a change of one key', postWithKeys, 1_000],
  ['a keystroke', typedPost, 20_000],
])(
  '%s writes less than 5 times the write-ahead log in a post of 10 times the size',
  async (_, makePost, size) => {
    const small = await walBytesPerWrite(makePost(size));
    await dropTables();
    await createTables();
    const large = await walBytesPerWrite(makePost(10 * size));
    expect(large / small, `${large} and ${small} bytes per write`).toBeLessThan(5);
  },
  180_000,
);

// Each row and each index entry adds to the log of a write. `four-processes.long.spec.ts` counts the rows.
test('an event and a mutation id each get two index entries', async () => {
  const { rows } = await sql.query(
    `select relname as name from pg_index join pg_class on pg_class.oid = indexrelid
     where indrelid in ('atoll.event'::regclass, 'atoll.mutation'::regclass) and indpred is null order by 1`,
  );
  expect(rows.map(({ name }) => name)).toEqual([
    'event_entity',
    'event_pkey',
    'mutation_created',
    'mutation_pkey',
  ]);
});

const marker = userId(7);

async function startWithRemovedMarker() {
  const short = { retentionCheckMillis: 250, watermarkMillis: 500, historyDayMillis: 500 };
  const posts = await start({ timing: new Map([['us', short]]) });
  await posts.write('a', moveToNews);
  await posts.fill('a', likedPost(500));
  await posts.write('a', { ...like(marker), op: 'remove' });
  await posts.flush();
  return posts;
}

test.each(['delete', 'erase', 'retention'] as const)(
  'a removed element is in no column after %s',
  async (cause) => {
    const columnsWithMarker = async (): Promise<number> => {
      const { rows } = await sql.query({ text: 'select * from atoll.entity', rowMode: 'array' });
      return rows.flat().filter((cell) => String(cell).includes(marker)).length;
    };
    const { world, send, flush } = await startWithRemovedMarker();
    expect(await columnsWithMarker()).toBe(2);
    if (cause === 'retention') await world.clock.advance(8_000);
    else await world.run(send('a', [], cause));
    await flush();
    expect(await columnsWithMarker()).toBe(0);
  },
);

test('a reader that takes a patch for the value fails', async () => {
  await startWithRemovedMarker();
  await expect(selectOne('select atoll.parse_value(value) from atoll.entity')).rejects.toThrow('json');
});

test('verification can read a damaged patch, and a repair replaces it', async () => {
  const { row } = await startWithRemovedMarker();
  await sql.query(`update atoll.entity set state = '\\xff00'::bytea || state, value = '\\xff'`);
  const [damaged] = await log.verification.entityRows('post', '', page);
  expect(damaged?.value).toBe('');
  const { fence } = writer.next({});
  await log.verification.replaceEntity({
    entity,
    shard: 0,
    fence,
    row: row(),
    baseSnapshotBefore: undefined,
    baseSnapshot: undefined,
  });
  expect(await log.verification.entityRows('post', '', page)).toEqual([row()]);
  expect(await pagesOf(log, { index, where: ['news'] })).toEqual([['a']]);
});
