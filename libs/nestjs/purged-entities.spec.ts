/** What the clients of two regions in memory see of entities that were purged while they were away. */
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { connectAtoll, newMutationId, type AtollClient, type Changed } from '@atoll/client';
import type { SyncChange, SyncRequest } from '@atoll/client/internal';
import { counter, defineAtoll, entity, text } from '@atoll/schema';
import { apiServerStartMillisMax, type MemoryApiServers } from '@atoll/test/api/memory-api-servers.js';
import { startExpiring } from '@atoll/test/api/purged-regions.js';
import { runAtoll } from '@atoll/test/api/run-atoll.js';
import { useFastClock } from '@atoll/test/fast-clock.js';
import { AtollModule, OnChange } from './index.js';
import { LiveService } from './live/live-service.js';

useFastClock();

const login = entity({ fields: { uses: counter(), note: text() }, publish: { fields: [] } });
const schema = defineAtoll({ entities: { login } });
const use = { field: 'uses', op: 'increment', by: 1 } as const;
const connectMillis = 60_000;

let servers: MemoryApiServers;
let url: string;
let atoll: AtollClient<typeof schema>;
/** What a client had before the purge. */
let before: { position: string; version: string; seen: SyncRequest['after'] };

async function connect(): Promise<void> {
  atoll?.close();
  url = (await servers.listen('us')).base;
  atoll = connectAtoll<typeof schema>({ regions: { us: url }, nearest: 'us', connectMillis });
}

beforeAll(async () => {
  const started = await startExpiring(schema, 'login');
  ({ servers } = started);
  await connect();
  const { version } = await atoll.session().login.change('gone', use);
  const { seen } = await servers
    .at('us')
    .process.reader.read({ type: 'login', id: 'gone' }, { maxWaitMillis: 1_000 });
  before = { position: await atoll.barrier(), version, seen: Object.fromEntries(seen) };
  await atoll.session().login.delete('gone');
  await started.purgeAll();
  await connect();
  await atoll.session().login.change('present', use);
}, apiServerStartMillisMax);

afterAll(async () => {
  atoll.close();
  await servers.stop();
}, apiServerStartMillisMax);

async function firstOf<Item>(feed: AsyncIterable<Item>): Promise<Item | undefined> {
  for await (const item of feed) return item;
  return undefined;
}

describe('follow', () => {
  it('fails from a position after which a purged entity was deleted', async () => {
    const feed = atoll.session().login.follow(undefined, { after: before.position });
    await expect(firstOf(feed)).rejects.toMatchObject({ code: 'position_expired' });
  });

  it('lists the present entities from the beginning', async () => {
    const feed = atoll.session().login.follow(undefined, { after: 'beginning' });
    expect(await firstOf(feed)).toMatchObject({ id: 'present', value: { uses: 1 } });
  });

  it.each(['position', 'version'] as const)(
    'reports the delete of one purged id after its %s',
    async (start) => {
      const feed = atoll.session().login.follow('gone', { after: before[start] });
      const first = await Promise.race([
        firstOf(feed),
        new Promise((resolve) => setTimeout(resolve, 20_000)),
      ]);
      await feed.return?.();
      expect(first).toMatchObject({ id: 'gone', value: null });
    },
  );
});

it('@OnChange logs one error, and starts from the beginning', async () => {
  const [ids, errors]: [string[], string[]] = [[], []];
  class Cache {}
  const descriptor = { value: ({ id }: Changed<typeof login>) => void ids.push(id) };
  Object.defineProperty(Cache.prototype, 'update', descriptor);
  OnChange('login')(Cache.prototype, 'update', descriptor);
  class CacheModule {}
  const options = { nearest: 'us', regions: { us: url }, connectMillis, user: () => 'anybody' };
  Module({ imports: [AtollModule.forRoot(options)], providers: [Cache] })(CacheModule);
  // The handler's first position is that of a process which has been paused since.
  const { barriers } = servers.at('us').process;
  vi.spyOn(barriers, 'create').mockResolvedValueOnce(before.position);
  const logger = { log: () => undefined, warn: () => undefined, error: (line: string) => errors.push(line) };
  const service = await NestFactory.createApplicationContext(CacheModule, { logger, abortOnError: false });
  onTestFinished(() => service.close());
  await expect.poll(() => ids, { timeout: 10_000 }).toContain('present');
  expect(errors).toEqual([expect.stringContaining('may have been purged')]);
});

describe('the service of a browser', () => {
  function sync(after: SyncRequest['after'], changes: readonly SyncChange[]) {
    const service = new LiveService({ atoll, report: () => undefined });
    onTestFinished(() => service.close());
    const rules = { login: { read: () => true, change: () => true } };
    return service.sync({ rules, user: 'ada' }, { user: 'ada', type: 'login', id: 'gone', after, changes });
  }

  it('executes nothing for a version of a purged entity, and returns the floor', async () => {
    const change = {
      key: newMutationId('us'),
      kind: 'update',
      operations: [use],
      version: before.seen,
    } as const;
    expect(await sync(before.seen, [change])).toMatchObject({ floor: { 'us~1': expect.any(Number) } });
  });

  it('gives no new key to a change that a purged entity may have had', async () => {
    const time = (Date.now() - 40 * 3_600_000).toString(16).padStart(12, '0');
    const key = `us.${time.slice(0, 8)}-${time.slice(8)}${newMutationId('us').slice(16)}`;
    expect(await sync({}, [{ key, kind: 'update', operations: [use], version: {} }])).toMatchObject({
      outcomes: [{ code: 'mutation_expired', rejected: expect.any(String) }],
    });
    expect(JSON.stringify(await sync({}, [{ key, kind: 'update', operations: [use] }]))).not.toContain(
      'isNeverStored',
    );
    // A browser gives the edit of a text a new key after `mutation_expired`.
    const typed = { field: 'note', op: 'update', update: 'AAA=' };
    expect(await sync({}, [{ key, kind: 'update', operations: [typed], version: {} }])).toMatchObject({
      outcomes: [{ code: 'unseen_delete' }],
    });
  });
});

describe('the CLI', () => {
  it('publishes only if the operator accepts that purged deletes are missing', async () => {
    expect(await runAtoll({ us: url }, ['publish', 'login'])).toMatchObject({
      code: 4,
      err: expect.stringContaining('--without-purged'),
    });
    expect(await runAtoll({ us: url }, ['publish', 'login', '--without-purged'])).toMatchObject({ code: 0 });
  });

  it('erases a purged id, and consumers get the erasure', async () => {
    const args = ['erase', 'login', 'gone', '--reason', 'ticket 7', '--apply'];
    expect(await runAtoll({ us: url }, args)).toMatchObject({
      code: 0,
      err: expect.stringContaining('never written in us, or has been purged'),
    });
    const records = () => servers.clusters.cluster('us').published.get('login');
    await expect.poll(() => records()?.at(-1)).toMatchObject({ subject: 'gone', type: 'erased' });
  });
});
