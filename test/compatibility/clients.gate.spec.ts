import { describe, expect, it, onTestFinished } from 'vitest';
import { connectAtoll, newMutationId } from '@atoll/client';
import { createRegionClient } from '@atoll/client/admin';
import {
  createLive,
  createMemoryStore,
  RequestIds,
  type Environment,
  type SyncRequest,
} from '@atoll/client/internal';
import { liveText } from '@atoll/client/live-text';
import { LiveService } from '@atoll/nestjs/internal';
import { defineAtoll, type Atoll } from '@atoll/schema';
import { createSideStorage } from '../api/live/memory-environment.js';
import { MemoryApiServers } from '../api/memory-api-servers.js';
import { useFastClock } from '../fast-clock.js';
import { like } from './example-data.js';
import { secretRecordId, uniqueAccounts } from './example-requests.js';
import { advice, allVersions, expectReadable, Fixture, shapeOf } from './fixtures.js';
import schema from './schema.js';
import { seededRandom } from '../test-seed.js';

useFastClock();

/** Without elections, the same requests get the same dots in each run. */
const onlyItems = defineAtoll({ entities: { item: schema.entities.item } });

async function startService(declared: Atoll) {
  const servers = await MemoryApiServers.started([], { us: declared, eu: declared });
  const { base: url } = await servers.listen('us');
  const us = createRegionClient({ region: 'us', url });
  const atoll = connectAtoll<typeof schema>({ regions: { us: url }, nearest: 'us', timeoutMillis: 60_000 });
  const service = new LiveService({ atoll, report: () => undefined });
  onTestFinished(async () => {
    service.close();
    atoll.close();
    us.close();
    await servers.stop();
  });
  await expect.poll(() => servers.at('us').health.isReady()).toBe(true);
  return { atoll, service, us };
}

const caller = {
  user: 'ada',
  rules: { item: { read: () => true, change: () => true, delete: () => false } },
};

/** A tab whose timeouts never end, because the machine may be busy. */
function openTab(service: LiveService, { store, sync }: Pick<Environment, 'store' | 'sync'>) {
  const environment: Environment = {
    ...createSideStorage(),
    store,
    sync,
    async watch(request, onEvent, signal) {
      const stream = await service.watch(caller, request);
      signal.addEventListener('abort', () => stream.end());
      if (signal.aborted) stream.end();
      for await (const event of stream) onEvent(event);
      return undefined;
    },
    lock: async () => () => undefined,
    broadcast: () => undefined,
    listen: () => () => undefined,
    isVisible: () => true,
    wallMillis: Date.now,
    after(millis, callback) {
      const timer = millis >= 10_000 ? undefined : setTimeout(callback, millis / 20);
      return () => clearTimeout(timer);
    },
    random: seededRandom('client').fraction,
    report: () => undefined,
  };
  const live = createLive<typeof schema>(environment, caller.user);
  onTestFinished(live.close);
  return live;
}

/**
 * A confirmed value, and a queue with saved changes, rejections, a change whose response is missing, and
 * waiting changes.
 */
const browser = new Fixture('browser.json', async () => {
  const { service } = await startService(onlyItems);
  const store = createMemoryStore();
  const requests: SyncRequest[] = [];
  const invalidTitle = 5 as never;
  const unanswered = Promise.withResolvers<void>();
  const live = openTab(service, {
    store,
    sync(request) {
      const operations = request.changes.flatMap((change) => change.operations);
      if (operations.some(({ value }) => value === invalidTitle)) return service.sync(caller, request);
      const fields = operations.map(({ field }) => field);
      if (fields.length > 0) requests.push(request);
      if (!fields.includes(like.field)) return service.sync(caller, request);
      unanswered.resolve();
      return new Promise(() => undefined);
    },
  });
  const item = live.item('1');
  item.update({ title: 'before the first read' });
  await item.saved();
  const body = liveText(item, 'body');
  body.subscribe(() => undefined);
  await expect.poll(() => body.current().state).toBe('fresh');
  item.update({ slot: 'morning', views: { increment: 1 } });
  await item.saved();
  body.current().text.insert(0, 'saved');
  await item.saved();
  item.delete();
  await item.saved();
  item.update({ title: invalidTitle, views: { increment: 1 } });
  item.update({ title: 'after a rejection', likes: { increment: 1 } });
  await unanswered.promise;
  item.update({ slot: 'noon', tags: { add: ['red'] }, lines: { at: { tea: { increment: 2 } } } });
  body.current().text.insert(5, ', typed offline');
  await expect.poll(async () => (await store.readAll())[0]?.changes.length).toBe(6);
  const value = {
    title: 'after a rejection',
    likes: 1,
    views: 1,
    slot: 'noon',
    tags: ['red'],
    lines: { tea: 2 },
    body: 'saved, typed offline',
  };
  return { requests, records: await store.readAll(), value };
});

/** A key expires, so this gives all keys the current time. */
function withCurrentKeys<T>(recorded: T): T {
  const time = /\bus\.[\da-f]{8}-[\da-f]{4}-7/g;
  return JSON.parse(JSON.stringify(recorded).replaceAll(time, newMutationId('us').match(time)![0])) as T;
}

/** With other ids, a retry after an upgrade is executed twice, and a unique value gets a second owner. */
const ids = new Fixture('derived-ids.json', async () => {
  const { atoll, service, us } = await startService(schema);
  const session = atoll.session({ request: { key: 'a-key', user: 'ada', content: { total: 3 } } });
  const accounts = session.unique({
    type: 'account',
    fields: ['email'],
    claims: 'claim',
    prefix: 'users:',
    secret: 's'.repeat(32),
  });
  await accounts.create('users:1', { email: ' Ada@example.org' });
  await session.item.change('1', [like]);
  const changes = [{ key: 'a-key', kind: 'update', operations: [like] }] as const;
  await service.sync(caller, { type: 'item', id: '1', user: 'ada', after: {}, changes });
  const claims = await us.list('claim', {}, { session: session.token });
  const { entries } = await us.history({ type: 'item', id: '1' }, {});
  const key = 'us.018bcfe5-6800-7000-8000-000000000001';
  return {
    claims: claims.entities.map(({ id }) => id).filter((id) => id !== secretRecordId),
    entity: session.newId(),
    mutations: entries.map(({ mutationId }) => mutationId),
    calls: [session, atoll.session({ request: { key, user: 'ada', content: null } })].map(
      (one) => one.headersFor('a call')['idempotency-key'],
    ),
    withTime: RequestIds.of({ key, user: 'ada', content: null })?.idOf('a step'),
  };
});

/** With another id or fingerprint, the right secret is rejected after an upgrade, or a wrong one accepted. */
const secretRecord = new Fixture('unique-secret.json', async () => {
  const session = (await startService(schema)).atoll.session();
  await uniqueAccounts(session).create('users:1', { email: 'ada@example.org' });
  const { id, value } = await session.claim.read(secretRecordId, { consistency: 'strong' });
  return { id, value };
});

it.for(secretRecord.versions)(
  'records the secret of unique values as protocol version %s does',
  async (version) => {
    expect(await secretRecord.produce(), advice.unreadable).toEqual(await secretRecord.read(version));
  },
);

it('a browser stores and sends the forms of its protocol version', async () => {
  expect(shapeOf(await browser.produce()), advice.changed).toEqual(shapeOf(await browser.read()));
});

describe.for(allVersions)('of protocol version %s, this build', (version) => {
  it('saves each change in the stored queue of a browser once', async () => {
    const { requests, records, value } = withCurrentKeys(await browser.read(version));
    const { atoll, service } = await startService(onlyItems);
    const store = createMemoryStore();
    for (const record of records) await store.update(`${record.type}/${record.id}`, () => record);
    await expectReadable(async () => {
      for (const request of requests)
        expect(await service.sync(caller, request)).toMatchObject({ outcomes: [{ dot: {} }] });
      const live = openTab(service, { store, sync: (one) => service.sync(caller, one) });
      live.subscribe(() => undefined);
      await expect
        .poll(live.current, { timeout: 60_000 })
        .toMatchObject({ pending: 0, rejections: [{ kind: 'delete' }, { kind: 'update' }] });
      expect((await atoll.session().item.read('1')).value).toMatchObject(value);
    });
  });

  it('derives the same ids for claims and for retried requests', async () => {
    expect(await ids.produce(), advice.unreadable).toEqual(await ids.read(version));
  });
});
