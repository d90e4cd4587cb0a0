import { describe, expect, expectTypeOf, it, onTestFinished, vi } from 'vitest';
import * as Y from 'yjs';
import type { FieldOperation } from '@atoll/api/types.js';
import { newMutationId } from '@atoll/client';
import {
  createLive,
  createMemoryStore,
  type EntityRecord,
  type Environment,
  type SyncRequest,
  type TabMessage,
  type WatchRequest,
} from '@atoll/client/internal';
import { createRegionClient, eraseEntity } from '@atoll/client/admin';
import { connectLive, serverTime, type LiveState, type Subscribable } from '@atoll/client/live';
import { liveText } from '@atoll/client/live-text';
import { describeType } from '@atoll/core/entity/describe-type.js';
import type { LiveRules } from '@atoll/nestjs';
import { LiveService } from '@atoll/nestjs/internal';
import { useTwoRegions } from '../two-regions.js';
import { like, liveSchema, type LiveSchema } from './live-schema.js';
import { createSideStorage } from './memory-environment.js';
import { startBrowserService } from './browser-service.js';
import { seededRandom } from '../../test-seed.js';

const { servers, doors, client, regionOf, everywhere } = useTwoRegions(liveSchema);
/** A slow response on a busy machine must not cause a failover. */
const steady = { connectMillis: 30_000 };
const items = () => client('us', steady).session().item;
const stored = async (id: string) => (await items().read(id)).value;
const allow = () => true;
const allowAll = { read: allow, change: allow, delete: allow, query: allow };
const set = <Field extends string, Value>(field: Field, value: Value) =>
  ({ field, op: 'set', value }) as const;
const keep = (...objects: readonly Subscribable<unknown>[]) =>
  objects.forEach((one) => one.subscribe(() => {}));
const reach = (object: Subscribable<{ readonly state: LiveState }>, state: LiveState) =>
  expect.poll(() => object.current().state).toBe(state);

/**
 * The tabs of one user, with a real service. Their pauses are short. Timeouts never end, because the machine
 * may be busy.
 */
function startBrowser(rules: LiveRules<LiveSchema>['item'] = {}) {
  const errors: unknown[] = [];
  const serviceIn = (region: 'us' | 'eu', deployment?: string) =>
    new LiveService({ atoll: client(region, steady), deployment, report: (error) => errors.push(error) });
  let service = serviceIn('us');
  const caller = {
    user: 'ada',
    rules: {
      item: { ...allowAll, ...rules },
      account: allowAll,
      room: allowAll,
      contract: allowAll,
      invoice: allowAll,
    },
  };
  const tabs = new Set<{ onMessage?: (message: TabMessage) => void; onWake?: () => void }>();
  const locks = new Map<string, Promise<void>>();
  const streams = new Map<{ end(): void }, WatchRequest>();
  let isOnline = true;
  const browser = {
    store: createMemoryStore(),
    storage: createSideStorage(),
    requests: [] as SyncRequest[],
    streams,
    errors,
    /** The tab gets a response after this has resolved. */
    onResponse: (_response: object): unknown => undefined,
    /** The status with which a proxy answers in place of the service. */
    proxy: (_body: string): number | false => false,
    moveTo(region: 'us' | 'eu', deployment?: string) {
      service.close();
      service = serviceIn(region, deployment);
    },
    setOnline(value: boolean) {
      isOnline = value;
      for (const tab of tabs) tab.onWake?.();
    },

    /** Replaces parts of a stored record. */
    alter: (id: string, change: (record: EntityRecord) => Partial<EntityRecord>) =>
      browser.store.update(`item/${id}`, (record) => record && { ...record, ...change(record) }),
    open({ isVisible = true } = {}) {
      const tab: typeof tabs extends Set<infer Tab> ? Tab : never = {};
      const environment: Environment = {
        async sync(request) {
          if (!isOnline) throw new TypeError('network error');
          browser.requests.push(request);
          const status = browser.proxy(JSON.stringify(request));
          if (status) return { status };
          const response = await service.sync(caller, request);
          await browser.onResponse(response);
          return response;
        },
        async watch(request, onEvent, signal) {
          if (!isOnline) throw new TypeError('network error');
          const status = browser.proxy(JSON.stringify(request));
          if (status) return { status };
          const stream = await service.watch(caller, request);
          signal.addEventListener('abort', () => stream.end());
          if (signal.aborted) stream.end();
          streams.set(stream, request);
          for await (const event of stream) onEvent(event);
          streams.delete(stream);
          return undefined;
        },
        store: browser.store,
        ...browser.storage,
        async lock(name) {
          const [earlier, { promise, resolve }] = [locks.get(name), Promise.withResolvers<void>()];
          locks.set(name, promise);
          await earlier;
          return resolve;
        },
        broadcast: (message) => tabs.forEach((other) => other !== tab && other.onMessage?.(message)),
        listen(onMessage, onWake) {
          tabs.add(Object.assign(tab, { onMessage, onWake }));
          return () => tabs.delete(tab);
        },
        isVisible: () => isVisible,
        wallMillis: Date.now,
        after(millis, callback) {
          const timer =
            millis >= 10_000 && millis % 10_000 === 0 ? undefined : setTimeout(callback, millis / 20);
          return () => clearTimeout(timer);
        },
        random: seededRandom('client').fraction,
        report: (error) => errors.push(error),
      };
      const live = createLive<LiveSchema>(environment, 'ada');
      onTestFinished(live.close);
      return live;
    },
    /** A tab that has loaded the item, and is offline then. */
    async openOffline(id: string, type = 'item') {
      const live = browser.open();
      const item = live.entities(type as 'item')(id);
      keep(item);
      await reach(item, 'fresh');
      browser.setOnline(false);
      await reach(item, 'offline');
      return { live, item };
    },
    sentOperations: () =>
      browser.requests.flatMap(({ changes }) => changes.map(({ operations }) => operations)),
  };
  onTestFinished(() => {
    service.close();
    expect(errors).toEqual([]);
  });
  return browser;
}

describe('an update with an object', () => {
  it('shows at once, and reaches the rule as operations of the policies', async () => {
    const asked: unknown[] = [];
    const browser = startBrowser({ change: ({ operation }) => asked.push(operation.op) > 0 });
    const { item } = await browser.openOffline('object');
    item.update({ list: undefined });
    item.update({ list: serverTime(), gift: true, state: 'paid', best: 3, tags: { add: ['a'] } });
    const value = { list: expect.stringMatching(/Z$/), gift: true, state: 'paid', best: 3, tags: ['a'] };
    expect(item.current()).toMatchObject({ value, pending: 1 });
    browser.setOnline(true);
    await item.saved();
    expect(await stored('object')).toMatchObject(value);
    expect(asked).toEqual(['raise', 'enable', 'serverTime', 'advance', 'add']);
  });

  it('cannot hide removals from the rule in a whole value', async () => {
    await items().create('whole', { tags: ['a'], lines: { set: { tea: 1 } } });
    const item = startBrowser().open().item('whole');
    item.change({ field: 'tags', op: 'set', value: [], basedOn: ['a'] } as never);
    item.change({ field: 'lines', op: 'at', key: 'tea', then: { op: 'set', value: 0, basedOn: 1 } } as never);
    expect((await item.saved()).rejections).toMatchObject(Array(2).fill({ code: 'unknown_operation' }));
  });

  it('cannot set a counter, although the rule allows everything', async () => {
    await items().change('reset', like);
    const item = startBrowser().open().item('reset');
    item.change({ field: 'likes', op: 'reset', to: 9 } as never);
    item.change({ field: 'lines', op: 'at', key: 'tea', then: { op: 'reset', to: 9 } } as never);
    item.change(set('likes', 9) as never);
    const codes = (await item.saved()).rejections.map(({ code }) => code);
    expect(codes).toEqual(['permission_denied', 'permission_denied', 'unknown_operation']);
    expect(await stored('reset')).toMatchObject({ likes: 1, lines: {} });
  });

  it('shows no entity without its required field', async () => {
    const browser = startBrowser();
    const invoice = (await browser.openOffline('1', 'invoice')).live.invoice('1');
    invoice.update({ likes: { increment: 1 } });
    expect(invoice.current().value).toBeNull();
    invoice.update({ sentAt: serverTime() });
    expect(invoice.current().value).toEqual({ sentAt: expect.any(String), likes: 0 });
    browser.setOnline(true);
    expect((await invoice.saved()).rejections).toMatchObject([
      { code: 'invalid_value' },
      { code: 'creation_rejected' },
    ]);
  });
});

describe('a tab without IndexedDB and Web Locks', () => {
  async function connect() {
    const regions = { us: doors.us.url };
    const { app, url } = await startBrowserService({
      regions,
      nearest: 'us',
      ...steady,
      rules: { item: allowAll },
    });
    const headers = async () => ({ cookie: 'user=ada' });
    const live = connectLive<LiveSchema>({ url: `${url}/live/`, user: 'ada', headers });
    onTestFinished(async () => {
      live.close();
      await app.close();
    });
    return live;
  }

  it('saves changes from memory, and says that they are not durable', async () => {
    const live = await connect();
    live.item('memory').change(like);
    const { session } = await live.item('memory').saved();
    expect((await client('eu', steady).session({ token: session }).item.read('memory')).value?.likes).toBe(1);
    expect(live.current()).toEqual({ state: 'fresh', pending: 0, rejections: [], isDurable: false });
  });

  it('rejects a change that is too large for the service, and saves those around it', async () => {
    const item = (await connect()).item('large');
    for (const change of [like, set('any', 'x'.repeat(200_000)), like]) item.change(change);
    expect((await item.saved()).rejections).toMatchObject([{ code: 'too_large', isUndecided: false }]);
    expect(await stored('large')).toMatchObject({ likes: 2, any: null });
  });

  it('renders on a server without a request or a timer', async () => {
    const [requests, timers] = [vi.spyOn(globalThis, 'fetch'), vi.spyOn(globalThis, 'setTimeout')];
    onTestFinished(() => void vi.restoreAllMocks());
    const live = connectLive<LiveSchema>({ url: '/live', user: 'ada' });
    const list = () => live.item.list('byList', { where: { list: 'a' } });
    const render = () =>
      [live, live.item('1'), list(), liveText(live.item('1'), 'body')].map(({ current }) => current());
    const snapshots = render();
    expect(snapshots.map(({ state }) => state)).toEqual(Array(4).fill('loading'));
    render().forEach((snapshot, at) => expect(snapshot).toBe(snapshots[at]));
    await live.saved();
    expect([requests.mock.calls, timers.mock.calls]).toEqual([[], []]);
  });
});

describe('the deployment of the stored data', () => {
  async function changeOffline(id: string) {
    const browser = startBrowser();
    browser.moveTo('us', 'europe');
    const { live, item } = await browser.openOffline(id);
    item.change(like);
    await expect.poll(async () => (await browser.store.readAll())[0]?.changes.length).toBe(1);
    return { browser, live };
  }

  it('stays with the pending changes, through a reload and a clear that keeps them', async () => {
    const { browser, live } = await changeOffline('of-europe');
    await expect(live.clear()).rejects.toMatchObject({ code: 'unavailable' });
    live.close();
    browser.setOnline(true);
    const reloaded = browser.open();
    await reloaded.saved();
    expect(browser.requests.at(-1)).toMatchObject({ deployment: 'europe', changes: [{ kind: 'update' }] });

    browser.moveTo('us', 'america');
    reloaded.close();
    const item = browser.open().item('of-europe');
    item.change(like);
    await expect.poll(() => item.current().state).toMatch(/offline|fresh/);
    expect(await stored('of-europe')).toMatchObject({ likes: 1 });
  });

  it('stays if the store fails to discard the changes', async () => {
    const { browser, live } = await changeOffline('undiscarded');
    vi.spyOn(browser.store, 'clear').mockRejectedValueOnce(new Error('the disk has failed'));
    await expect(live.clear({ discard: true })).rejects.toThrow('the disk has failed');
    expect(await browser.store.readAll()).toHaveLength(1);
    expect(browser.storage.notes.get('deployment')).toBe('europe');
  });

  /** A tab that has loaded a text in europe, and that the service now sends to another deployment. */
  async function openMisdirected(id: string) {
    await items().change(id, { field: 'body', op: 'splice', index: 0, delete: 0, insert: 'abc' });
    const browser = startBrowser();
    browser.moveTo('us', 'europe');
    const item = browser.open().item(id);
    const body = liveText(item, 'body');
    const stop = body.subscribe(() => {});
    await reach(body, 'fresh');
    browser.proxy = () => 421;
    browser.moveTo('us', 'europe');
    await reach(item, 'denied');
    return { browser, item, body, stop };
  }

  it('takes back a text that is typed in another deployment, and saves the next edit', async () => {
    const { browser, item, body } = await openMisdirected('typed-elsewhere');
    body.current().text.insert(3, 'XY');
    await expect.poll(() => item.current().rejections).toMatchObject([{ text: 'abcXY' }]);
    browser.proxy = () => false;
    await reach(body, 'fresh');
    body.current().text.insert(0, 'new ');
    await item.saved();
    expect((await stored('typed-elsewhere'))?.body).toBe('new abc');
  });

  it('accepts changes again when the service returns to it, even without a subscription', async () => {
    const { browser, item, stop } = await openMisdirected('returned');
    stop();
    expect(() => item.change(like)).toThrow('another deployment');
    browser.proxy = () => false;
    await vi.waitFor(() => item.change(like), 15_000);
    await item.saved();
    expect((await stored('returned'))?.likes).toBe(1);
  });

  it('rejects the stream of another deployment that has opened before the first heartbeat', async () => {
    const browser = startBrowser();
    browser.moveTo('us', 'america');
    // Another tab gets its first heartbeat while this one connects.
    browser.proxy = (body) => {
      browser.storage.notes.set('deployment', 'europe');
      return body.includes('europe') && 421;
    };
    const list = browser.open().item.list('byList', { where: { list: 'unbound' } });
    keep(list);
    await expect.poll(() => list.current().state).toMatch(/denied|fresh/);
    expect(list.current().state).toBe('denied');
  });

  it.each([true, false])('is forgotten by a complete clear, with discard %s', async (discard) => {
    const { browser, live } = await changeOffline(`moved-${discard}`);
    browser.setOnline(!discard);
    await live.clear({ discard });
    browser.moveTo('us', 'america');
    browser.setOnline(true);
    const item = browser.open().item(`after-move-${discard}`);
    item.change(like);
    await item.saved();
    expect(browser.requests.at(-1)).toMatchObject({ deployment: 'america' });
  });
});

describe('a change', () => {
  it('waits for a stored creation whose entity the new tab has not loaded yet', async () => {
    const browser = startBrowser();
    browser.setOnline(false);
    const first = browser.open();
    first.item('parent').change(like);
    await expect.poll(() => browser.store.readAll()).toHaveLength(1);
    first.close();

    const slowStore = Promise.withResolvers<void>();
    const update = browser.store.update.bind(browser.store);
    const updates = vi
      .spyOn(browser.store, 'update')
      .mockImplementation((...args) => slowStore.promise.then(() => update(...args)));
    const live = browser.open();
    await expect.poll(() => updates.mock.calls).not.toHaveLength(0);
    live.item('parent:child').change(like);
    slowStore.resolve();

    const sent = () => browser.requests.filter(({ changes }) => changes.length > 0).map(({ id }) => id);
    browser.proxy = (body) => body.includes('"id":"parent"') && [1, 2].includes(sent().length) && 503;
    browser.setOnline(true);
    await live.saved();
    expect(sent()).toEqual(['parent', 'parent', 'parent', 'parent:child']);
  });

  it('is typed by the schema, and throws if it is not JSON of operations', () => {
    const live = startBrowser().open();
    const item = live.item('invalid');
    expectTypeOf(item.current().value?.likes).toEqualTypeOf<number | undefined>();
    const calls = [
      // @ts-expect-error an operation has a field
      () => item.change({ op: 'increment', by: 1 }),
      // @ts-expect-error a counter has no such type
      () => item.change({ ...like, by: 1n }),
      () => item.change(set('any', NaN)),
      () => item.change(set('any', new Set([1]) as never)),
      () => item.change([undefined as never]),
      () => live.item(undefined as never),
      () => live.item.list('byList', { where: { list: 'a' }, limit: Infinity }),
      () => live.item.list('byList', { where: { list: 'a' }, selct: ['list'] } as never),
      // @ts-expect-error browsers have no filter
      () => live.item.list('byList', { where: { list: 'a' }, filter: { likes: 1 } }),
      () => liveText({ ...item } as typeof item, 'body'),
      () => connectLive({ url: '/live', user: '' }),
      () =>
        connectLive<LiveSchema>({
          url: '/live',
          user: 'ada',
          // @ts-expect-error the file is missing the field `likes`
          schema: { browserFormat: 0, types: { invoice: { fields: { sentAt: {} }, indexes: {} } } },
        }),
    ];
    for (const call of calls) expect(call).toThrow(expect.objectContaining({ code: 'invalid_request' }));
    expect(item.current().pending).toBe(0);
  });

  it('throws when 1,000 are pending, which are then sent 100 at a time, and of which the last 100 are kept', async () => {
    const browser = startBrowser();
    const { item } = await browser.openOffline('many');
    for (let count = 0; count < 1_000; count += 1) item.change(like);
    expect(() => item.change(like)).toThrow(expect.objectContaining({ code: 'overloaded' }));
    expect(item.current()).toMatchObject({ value: { likes: 1_000 }, pending: 1_000 });
    browser.requests.length = 0;
    item.subscribe(() => item.current().pending < 900 && browser.setOnline(false));
    browser.setOnline(true);
    await expect.poll(() => item.current().pending).toBeLessThan(900);
    expect(browser.requests[0]?.changes).toHaveLength(100);
    const { pending, value } = item.current();
    expect([value?.likes, (await stored('many'))?.likes]).toEqual([1_000, 1_000 - pending]);
    expect((await browser.store.readAll())[0]?.changes).toHaveLength(pending + 100);
  });

  it('shares a request with others up to 64 KiB', async () => {
    const browser = startBrowser();
    const { item } = await browser.openOffline('wide');
    for (const length of [10_000, 10_000, 10_000, 30_000, 1])
      item.change([like, set('any', '€'.repeat(length))]);
    browser.setOnline(true);
    await item.saved();
    expect(browser.requests.map(({ changes }) => changes.length).filter(Boolean)).toEqual([2, 1, 1, 1]);
  });

  it('is merged with a waiting write of its field, but not across a change of another kind', async () => {
    await items().change('film', like);
    const browser = startBrowser();
    const { item } = await browser.openOffline('film');
    const raise = (value: number) => ({ field: 'best', op: 'raise', value }) as const;
    const lower = (value: number) => ({ field: 'least', op: 'lower', value }) as const;
    for (let second = 1; second <= 1_200; second += 1)
      for (const change of [set('any', second), raise(second % 500), lower(second % 500)])
        item.change(change);
    item.change(like);
    item.change(set('any', 'end'));
    browser.setOnline(true);
    await item.saved();
    const merged = [set('any', 1_200), raise(499), lower(0), like, set('any', 'end')];
    expect(browser.sentOperations()).toEqual(merged.map((operation) => [operation]));
  });

  it('is not merged with a creation that would then come second', async () => {
    const browser = startBrowser();
    const { item } = await browser.openOffline('creation');
    const changes = [set('any', 1), set('list', 'a'), set('any', 2)];
    for (const change of changes) item.change(change);
    browser.setOnline(true);
    await item.saved();
    expect(browser.sentOperations()).toEqual(changes.map((change) => [change]));
  });

  it('is not merged with one that was sent', async () => {
    const browser = startBrowser();
    const { item } = await browser.openOffline('sent');
    item.change(set('any', 1));
    browser.onResponse = () => {
      browser.onResponse = () => undefined;
      item.change(set('any', 2));
    };
    browser.setOnline(true);
    await reach(item, 'fresh');
    expect(await stored('sent')).toMatchObject({ any: 2 });
  });

  it('replaces the multi-value writes of its own tab, also if they were made before the first response', async () => {
    await items().change('first', set('slot', 'unseen'));
    const item = startBrowser().open().item('first');
    for (const change of [set('slot', 'a'), like, set('slot', 'b')]) item.change(change);
    await item.saved();
    expect((await stored('first'))?.slot).toEqual({ siblings: expect.arrayContaining(['b', 'unseen']) });
    item.change(set('slot', 'c'));
    item.change(like);
    item.change(set('slot', 'd'));
    await item.saved();
    expect(await stored('first')).toMatchObject({ slot: 'd' });
  });

  it('shows on a new entity while the tab is offline, if the tab knows the type', async () => {
    const { live } = await startBrowser().openOffline('known');
    live.item('new').change(like);
    expect(live.item('new').current().value).toMatchObject({
      likes: 1,
      lines: {},
      state: 'open',
      list: null,
    });
  });

  it('gets a new key after the retention only if no attempt can have stored it', async () => {
    await items().change('expired', set('any', 1));
    const browser = startBrowser();
    const { item, live } = await browser.openOffline('expired');
    // Just after the expiry, a region cannot rule out that another one has stored an attempt.
    const attempts = [
      { expiredMillis: 40 * 3_600_000, tries: 1, by: 1 },
      { expiredMillis: 40 * 3_600_000, tries: 2, by: 10 },
      { expiredMillis: 0, tries: 1, by: 100 },
      { expiredMillis: 0, tries: 0, by: 1_000 },
    ];
    for (const { by } of attempts) item.change({ ...like, by });
    live.close();
    await expect.poll(async () => (await browser.store.readAll())[0]?.changes.length).toBe(4);
    const oldKey = (at: number) => {
      const time = (Date.now() - 24 * 3_600_000 - attempts[at]!.expiredMillis).toString(16).padStart(12, '0');
      return `us.${time.slice(0, 8)}-${time.slice(8)}-7000-8000-00000000000${at}`;
    };
    await browser.alter('expired', ({ changes }) => ({
      changes: changes.map((change, at) => ({
        ...change,
        state: 'sent',
        key: oldKey(at),
        dot: undefined,
        tries: attempts[at]!.tries,
      })),
    }));
    browser.setOnline(true);
    const { rejections } = await browser.open().item('expired').saved();
    expect(rejections).toMatchObject([
      { code: 'mutation_expired', isUndecided: true, operations: [{ by: 100 }] },
    ]);
    expect(await stored('expired')).toMatchObject({ likes: 1_011 });
  });
});

describe('a tab that has seen a version which was lost with a database', () => {
  /** Opens a tab whose record has a splice of such a version. */
  async function openAfterLoss(id: string, { isDeleted = false } = {}) {
    await items().change(id, { field: 'body', op: 'splice', index: 0, delete: 0, insert: 'kept' });
    const browser = startBrowser();
    const first = browser.open();
    keep(liveText(first.item(id), 'body'));
    await reach(liveText(first.item(id), 'body'), 'fresh');
    first.close();
    await browser.alter(id, ({ seen: before, texts: { body } }) => {
      const doc = new Y.Doc();
      Y.applyUpdate(doc, Buffer.from(body!.document, 'base64'));
      doc.clientID = 2 ** 40;
      doc.getText('text').insert(4, ' lost');
      if (isDeleted) doc.getText('text').delete(4, 5);
      const document = Buffer.from(Y.encodeStateAsUpdate(doc)).toString('base64');
      const seen = { ...before, 'ap~1': 1 };
      return { seen, after: seen, texts: { body: { ...body!, document, seen } } };
    });
    browser.setOnline(false);

    const item = browser.open().item(id);
    const note = liveText(item, 'body');
    keep(item, note);
    await expect.poll(() => note.current().text.toString()).toBe(isDeleted ? 'kept' : 'kept lost');
    return { browser, item, note };
  }

  it('saves a multi-value write, and loads the text of the region', async () => {
    const { browser, item, note } = await openAfterLoss('lost-slot');
    item.change(set('slot', 'a'));
    browser.setOnline(true);
    await reach(note, 'fresh');
    expect(note.current().text.toString()).toBe('kept');
    expect(item.current()).toMatchObject({ value: { slot: 'a', body: 'kept' }, rejections: [] });
  });

  it('drops lost characters that are deleted, so that later edits do not refer to them', async () => {
    const { browser, item, note } = await openAfterLoss('lost-deleted', { isDeleted: true });
    browser.setOnline(true);
    await reach(note, 'fresh');
    note.current().text.insert(4, '!');
    await reach(note, 'fresh');
    expect(item.current()).toMatchObject({ value: { body: 'kept!' }, rejections: [] });
  });

  it('rejects a splice whose index counts characters that the region is missing', async () => {
    const { browser, item } = await openAfterLoss('lost-index');
    const stop = item.subscribe(() => {
      if (item.current().value?.body !== 'kept lost') return;
      stop();
      item.change({ field: 'body', op: 'splice', index: 5, delete: 4, insert: '' });
    });
    browser.setOnline(true);
    await expect.poll(() => item.current().rejections).toMatchObject([{ code: 'precondition_failed' }]);
  });

  it('rejects what was typed beside lost text, and saves later changes', async () => {
    const { browser, item, note } = await openAfterLoss('lost-text');
    note.current().text.insert(9, '!');
    item.change(like);
    browser.setOnline(true);
    await reach(note, 'fresh');
    expect(note.current().text.toString()).toBe('kept');
    expect(item.current()).toMatchObject({ value: { likes: 1 }, rejections: [{ text: 'kept lost!' }] });
  });
});

describe('a text', () => {
  it('says whether the browser has it, also while the tab is offline', async () => {
    await items().change('unloaded', { field: 'body', op: 'splice', index: 0, delete: 0, insert: 'tea' });
    const browser = startBrowser();
    const note = liveText((await browser.openOffline('unloaded')).item, 'body');
    keep(note);
    const shown = () => [note.current().isLoaded, note.current().text.toString()];
    expect(shown()).toEqual([false, '']);
    browser.setOnline(true);
    await reach(note, 'fresh');
    browser.setOnline(false);
    await reach(note, 'offline');
    expect(shown()).toEqual([true, 'tea']);
  });

  it('is not rejected at the first response that does not have what it follows', async () => {
    const browser = startBrowser();
    const { item } = await browser.openOffline('late');
    const doc = new Y.Doc();
    const updates: string[] = [];
    doc.on('update', (update: Uint8Array) => updates.push(Buffer.from(update).toString('base64')));
    for (const character of 'ba') doc.getText('text').insert(0, character);
    const [first, second] = updates.map((update) => ({ field: 'body', op: 'update', update }) as const);
    keep(liveText(item, 'body'));
    item.change(second!);
    browser.onResponse = () => {
      browser.onResponse = () => undefined;
      return items().change('late', first!);
    };
    browser.setOnline(true);
    expect([(await item.saved()).rejections, (await stored('late'))?.body]).toEqual([[], 'ab']);
  });

  it('merges waiting edits, and takes a format back with the edits after it', async () => {
    const browser = startBrowser();
    const { item } = await browser.openOffline('format');
    const note = liveText(item, 'body');
    keep(note);
    const { text } = note.current();
    for (const character of 'plain') text.insert(text.length, character);
    expect(note.current().pending).toBe(1);
    browser.setOnline(true);
    await reach(note, 'fresh');

    text.format(0, 2, { bold: true });
    text.insert(5, '!');
    expect((await item.saved()).rejections).toMatchObject([{ code: 'invalid_value', text: 'plain!' }]);
    note.current().text.insert(5, '?');
    text.insert(0, 'old ');
    expect((await item.saved()).rejections).toMatchObject([{}, { text: 'old plain!' }]);
    expect([note.current().text.toString(), (await stored('format'))?.body]).toEqual(['plain?', 'plain?']);
  });
});

describe('a tab', () => {
  it('saves other entities while the rule `read` throws for one, which is no longer fresh', async () => {
    let isBroken = false;
    const browser = startBrowser({
      read({ id }) {
        if (isBroken && id === 'throwing') throw new Error('a bug in a rule');
        return true;
      },
    });
    const live = browser.open();
    const [broken, sound] = [live.item('throwing'), live.item('beside-throwing')];
    keep(broken);
    await reach(broken, 'fresh');
    isBroken = true;
    keep(sound);
    await reach(broken, 'syncing');
    sound.change(like);
    await expect.poll(sound.current).toMatchObject({ state: 'fresh', value: { likes: 1 } });
    expect(broken.current().state).toBe('syncing');
    expect(browser.errors.splice(0)).toHaveLength(1);
  });

  it('removes the value and rejects pending changes while the rule `read` rejects the entity', async () => {
    let verdict: true | string = true;
    await items().change('right', like);
    const browser = startBrowser({ read: () => verdict });
    const { item } = await browser.openOffline('right');
    item.change(like);
    verdict = 'Ask the owner.';
    browser.setOnline(true);
    await reach(item, 'denied');
    expect(item.current()).toMatchObject({
      value: undefined,
      reason: verdict,
      rejections: [{ reason: verdict }],
    });
    expect(await browser.store.readAll()).toMatchObject([{ value: undefined, changes: [] }]);
    verdict = true;
    browser.setOnline(true);
    await reach(item, 'fresh');
    expect(item.current().value?.likes).toBe(1);
  });

  it('deletes the oldest of more than 1,000 records, unless it has pending changes or rejections', async () => {
    const browser = startBrowser({ change: ({ id }) => id !== 'rejected' });
    const first = browser.open();
    first.item('rejected').change(like);
    first.item('oldest').change(like);
    await first.saved();
    first.close();
    const [record] = (await browser.store.readAll()).filter(({ id }) => id === 'oldest');
    for (let count = 0; count < 998; count += 1)
      await browser.store.update(`item/${count}`, () => ({
        ...record!,
        id: `${count}`,
        usedMillis: 2 + count,
      }));
    await browser.alter('rejected', () => ({ usedMillis: 0 }));
    await browser.alter('oldest', () => ({ usedMillis: 1 }));
    browser.setOnline(false);
    const live = browser.open();
    await expect
      .poll(() => live.current().rejections)
      .toMatchObject([{ entity: { type: 'item', id: 'rejected' } }]);
    live.item('newest').change(like);
    const ids = async () => (await browser.store.readAll()).map(({ id }) => id);
    await expect.poll(ids).not.toContain('oldest');
    expect(await ids()).toHaveLength(1_000);
    expect(await ids()).toEqual(expect.arrayContaining(['rejected', 'newest']));
  });

  it('forgets everything in all tabs at `clear`, also the response that is on its way', async () => {
    const browser = startBrowser();
    const { live, item } = await browser.openOffline('cleared');
    const other = browser.open().item('cleared');
    keep(other);
    item.change(like);
    const saved = item.saved();
    const cleared = new Promise(
      (resolve) => (browser.onResponse = () => live.clear({ discard: true }).then(resolve)),
    );
    browser.setOnline(true);
    await expect(saved).rejects.toMatchObject({ code: 'unavailable' });
    await cleared;
    browser.onResponse = () => undefined;
    await expect.poll(() => browser.streams.size).toBe(0);
    for (const one of [item, other])
      expect(one.current()).toMatchObject({ state: 'denied', value: undefined, pending: 0 });
    expect(await browser.store.readAll()).toEqual([]);
    keep(item);
    await reach(item, 'fresh');
  });

  it('sends the changes of a closed tab from a hidden one, which keeps no stream', async () => {
    const browser = startBrowser();
    const { live, item } = await browser.openOffline('hidden');
    keep(browser.open({ isVisible: false }).item('hidden'));
    item.change(like);
    live.close();
    expect(() => item.change(like)).toThrow(expect.objectContaining({ code: 'invalid_request' }));
    let open: number | undefined;
    browser.onResponse = () => (open = browser.streams.size);
    browser.setOnline(true);
    await expect.poll(async () => [(await stored('hidden'))?.likes, open]).toEqual([1, 0]);
  });

  it('follows more entities than one stream can have', async () => {
    const live = startBrowser().open();
    const objects = Array.from({ length: 101 }, (_, at) => live.item(`turn-${at}`));
    keep(...objects);
    await reach(live, 'fresh');
    for (const id of ['turn-0', 'turn-99']) await items().change(id, like);
    await expect.poll(() => objects.filter((one) => one.current().value?.likes === 1).length).toBe(2);
  });

  it('keeps a change while the store fails, and continues after an error of a listener', async () => {
    const browser = startBrowser();
    const { live, item } = await browser.openOffline('full');
    const [full, bug] = [new Error('the disk is full'), new Error('a bug in a listener')];
    const update = vi.spyOn(browser.store, 'update').mockRejectedValue(full);
    const stop = item.subscribe(() => {
      stop();
      throw bug;
    });
    item.change(like);
    await expect.poll(() => new Set(browser.errors)).toEqual(new Set([bug, full]));
    expect(live.current().pending).toBe(1);
    update.mockRestore();
    browser.setOnline(true);
    await reach(item, 'fresh');
    expect(await stored('full')).toMatchObject({ likes: 1 });
    browser.errors.length = 0;
  });
});

describe('a list', () => {
  it('shows a change of a row at once and only once, and leaves out a deleted row', async () => {
    for (const id of ['row-1', 'row-2', 'row-3']) await items().change(id, [set('list', 'rows'), like]);
    const browser = startBrowser();
    const live = browser.open();
    const list = live.item.list('byList', { where: { list: 'rows' }, limit: 2 });
    const likes = () => list.current().rows.map(({ value }) => value.likes);
    keep(list);
    await reach(list, 'fresh');
    expect([likes(), list.current().hasMore]).toEqual([[1, 1], true]);

    const shown = new Set<number | undefined>();
    list.subscribe(() => shown.add(likes()[0]));
    const untouched = list.current().rows[1];
    // The list has the change before the tab has its response.
    browser.onResponse = async () => {
      list.loadMore();
      await expect.poll(likes).toHaveLength(3);
    };
    live.item('row-1').change(like);
    expect(list.current()).toMatchObject({ state: 'syncing', rows: [{ pending: 1 }, {}] });
    await reach(list, 'fresh');
    expect([shown, likes()]).toEqual([new Set([2]), [2, 1, 1]]);
    expect(list.current().rows[1]).toBe(untouched);

    browser.onResponse = () => undefined;
    live.item('row-2').delete();
    expect(likes()).toEqual([2, 1]);
    await reach(list, 'fresh');
    expect(likes()).toEqual([2, 1]);
  });

  it('does not go back from a row to an older response', async () => {
    await items().change('race', set('list', 'race'));
    const browser = startBrowser();
    const live = browser.open();
    const [item, list] = [live.item('race'), live.item.list('byList', { where: { list: 'race' } })];
    const shown = new Set<number | undefined>();
    browser.onResponse = async () => {
      browser.onResponse = () => undefined;
      await items().change('race', like);
      await expect.poll(() => list.current().rows[0]?.value.likes).toBe(1);
      item.subscribe(() => shown.add(item.current().value?.likes));
      item.change(like);
    };
    keep(item, list);
    await expect.poll(() => shown.size).toBeGreaterThan(0);
    await reach(item, 'fresh');
    expect(shown).toEqual(new Set([2]));
  });

  it('does not show a row in a changed object before the store has taken that row', async () => {
    await items().change('thawed', set('list', 'thawed'));
    const browser = startBrowser();
    const live = browser.open();
    const [item, list] = [live.item('thawed'), live.item.list('byList', { where: { list: 'thawed' } })];
    keep(item, list);
    await Promise.all([reach(item, 'fresh'), reach(list, 'fresh')]);
    browser.proxy = (body) => body.includes('"changes"') && 503;
    // This tab was frozen, and has missed the change of another tab.
    const missed = { state: 'waiting', id: 'other', kind: 'update', operations: [set('any', 1)], tries: 0 };
    await browser.alter('thawed', ({ seen }) => ({ changes: [{ ...missed, seen, saw: [] } as never] }));
    const slowStore = Promise.withResolvers<void>();
    const update = browser.store.update.bind(browser.store);
    vi.spyOn(browser.store, 'update').mockImplementation((...args) =>
      slowStore.promise.then(() => update(...args)),
    );
    const shown = new Set<number | undefined>();
    item.subscribe(() => shown.add(item.current().value?.likes));
    await items().change('thawed', like);
    await expect.poll(() => list.current().rows[0]?.value.likes).toBe(1);

    item.change({ field: 'gift', op: 'enable' });
    slowStore.resolve();
    await expect.poll(() => item.current().value?.any).toBe(1);
    expect(shown).toEqual(new Set([0]));
  });

  it('does not show a first value from a row that the change of another tab keeps from the store', async () => {
    await items().change('frozen', set('list', 'frozen'));
    const { value, seen } = await regionOf(client('us'), 'us').read({ type: 'item', id: 'frozen' });
    const browser = startBrowser();
    browser.proxy = (body) => body.includes('"changes"') && 503;
    const live = browser.open();
    const item = live.item('frozen');
    const shown = new Set<number | undefined>();
    item.subscribe(() => item.current().value && shown.add(item.current().value?.likes));
    await expect.poll(() => browser.requests.length).toBeGreaterThan(0);
    // This tab was frozen, while another one loaded the entity and changed it.
    const missed = { state: 'waiting', id: 'other', kind: 'update', operations: [set('any', 1)], tries: 0 };
    const { fields } = describeType(liveSchema.entityTypes.get('item')!);
    await items().change('frozen', like);
    const slowStore = Promise.withResolvers<void>();
    const update = browser.store.update.bind(browser.store);
    vi.spyOn(browser.store, 'update').mockImplementation((...args) =>
      slowStore.promise.then(() => update(...args)),
    );
    const changes = [{ ...missed, seen, saw: [] }];
    await update(
      'item/frozen',
      (record) => ({ ...record, value, fields, seen, after: seen, changes }) as never,
    );
    const list = live.item.list('byList', { where: { list: 'frozen' } });
    keep(list);
    await expect.poll(() => list.current().rows[0]?.value.likes).toBe(1);

    slowStore.resolve();
    await expect.poll(() => item.current().value?.any).toBe(1);
    expect(shown).toEqual(new Set([0]));
  });

  it('does not base a splice on a row that the object has not shown', async () => {
    const insert = (text: string, index = 0) =>
      ({ field: 'body', op: 'splice', index, delete: 0, insert: text }) as const;
    await items().change('unshown', [set('list', 'unshown'), insert('world')]);
    const browser = startBrowser();
    const live = browser.open();
    const [item, list] = [live.item('unshown'), live.item.list('byList', { where: { list: 'unshown' } })];
    keep(item, list);
    await Promise.all([reach(item, 'fresh'), reach(list, 'fresh')]);
    const slowStore = Promise.withResolvers<void>();
    const update = browser.store.update.bind(browser.store);
    vi.spyOn(browser.store, 'update').mockImplementation((...args) =>
      slowStore.promise.then(() => update(...args)),
    );
    await items().change('unshown', insert('hello '));
    await expect.poll(() => list.current().rows[0]?.value.body).toBe('hello world');

    item.change(insert('!', item.current().value!.body.length));
    slowStore.resolve();
    expect((await item.saved()).rejections).toMatchObject([{ code: 'precondition_failed' }]);
    expect((await stored('unshown'))?.body).toBe('hello world');
  });

  it('is not fresh after it was offline, until the new stream has sent its rows', async () => {
    const { promise: isAllowed, resolve: answer } = Promise.withResolvers<boolean>();
    const browser = startBrowser({ read: ({ id }) => id !== 'missed' || isAllowed });
    const live = browser.open();
    const [item, list] = [live.item('beside'), live.item.list('byList', { where: { list: 'missed' } })];
    keep(item, list);
    await reach(list, 'fresh');
    browser.setOnline(false);
    await reach(list, 'offline');
    await items().change('missed', set('list', 'missed'));
    browser.setOnline(true);
    await reach(item, 'fresh');
    expect(list.current()).toMatchObject({ state: 'syncing', rows: [] });
    answer(true);
    await reach(list, 'fresh');
    expect(list.current().rows).toMatchObject([{ id: 'missed' }]);
  });

  it('is denied with the reason of the rule', async () => {
    const live = startBrowser({ query: () => 'Not yours.' }).open();
    const list = live.item.list('byList', { where: { list: 'other' } });
    keep(list);
    await reach(list, 'denied');
    expect(list.current()).toMatchObject({ rows: [], reason: 'Not yours.' });
  });
});

describe('an erased entity', () => {
  async function erase(id: string): Promise<void> {
    const us = createRegionClient({ region: 'us', url: doors.us.url });
    onTestFinished(() => us.close());
    await eraseEntity(us, { type: 'item', id, reason: 'test', dryRun: false });
  }
  async function recordOf(browser: ReturnType<typeof startBrowser>, id: string): Promise<string> {
    let kept = '';
    await browser.alter(id, (record) => ((kept = JSON.stringify(record)), {}));
    expect(kept).toContain(id);
    return kept;
  }

  it('leaves a tab that was offline, with one rejection in place of its changes', async () => {
    await items().create('erased', { list: 'Maria' });
    const browser = startBrowser();
    const { item } = await browser.openOffline('erased');
    const body = liveText(item, 'body');
    keep(body);
    item.change([set('list', 'Maria Lindqvist')]);
    body.current().text.insert(0, 'Maria');
    const saved = item.saved();
    await erase('erased');
    browser.setOnline(true);
    expect((await saved).rejections).toMatchObject([{ code: 'erased', operations: [] }]);
    await expect.poll(() => item.current()).toMatchObject({ state: 'fresh', value: null, pending: 0 });
    expect([await stored('erased'), body.current().text.toString()]).toEqual([null, '']);
    expect(await recordOf(browser, 'erased')).not.toContain('Maria');
  });

  it.each([
    ['saw the erasure', true],
    ['loaded it afterwards', false],
  ])('does not return from a region that is behind to a tab that %s', async (id, isEarly) => {
    const session = client('us', steady).session();
    await session.item.change(id, [set('list', id), set('any', 'Maria')]);
    await client('eu', steady).session({ token: session.token }).item.read(id);
    servers.cut();
    const browser = startBrowser();
    const live = browser.open();
    const [item, list] = [live.item(id), live.item.list('byList', { where: { list: id } })];
    if (isEarly) {
      keep(item);
      await expect.poll(() => item.current().value?.any).toBe('Maria');
    }
    await erase(id);
    keep(item);
    await expect.poll(() => item.current().value).toBeNull();

    // The wait of this tab is too short for the region to become stale.
    browser.onResponse = (response) => Object.assign(response, { stalenessMs: null });
    browser.moveTo('eu');
    browser.requests.length = 0;
    keep(list);
    await expect.poll(() => item.current().value !== null || browser.requests.length > 10).toBe(true);
    expect(item.current().value).toBeNull();
    await reach(list, 'syncing');
    expect(list.current().rows).toEqual([]);
    servers.heal();
    await reach(item, 'fresh');
  });

  it.each([
    ['saw its row leave', true],
    ['showed its new row', false],
  ])('does not return from a region that is behind to a list that %s', async (id, isEarly) => {
    const session = client('us', steady).session();
    await session.item.change(id, [set('list', id), set('any', 'Maria')]);
    await client('eu', steady).session({ token: session.token }).item.read(id);
    servers.cut();
    await client('eu', steady)
      .session()
      .item.change(`${id}!`, [set('list', id), set('any', 'only in eu')]);
    const browser = startBrowser();
    const list = browser.open().item.list('byList', { where: { list: id } });
    const shown = () => list.current().rows.map(({ value }) => value.any);
    if (isEarly) {
      keep(list);
      await expect.poll(shown).toEqual(['Maria']);
    }
    await erase(id);
    if (!isEarly) await items().create(id, { list: id });
    keep(list);
    await expect.poll(shown).toEqual(isEarly ? [] : [null]);

    browser.onResponse = (response) => Object.assign(response, { stalenessMs: null });
    browser.moveTo('eu');
    await expect.poll(shown).toContain('only in eu');
    expect(shown()).toEqual(['only in eu']);
  });

  it('leaves the store of a tab whose list was offline, without requests for other rows', async () => {
    const ids = ['row 1', 'row 2', 'row 3'];
    for (const id of ids) await items().create(id, { list: 'offline rows', any: 'Maria' });
    const browser = startBrowser();
    const live = browser.open();
    for (const id of ['row 1', 'row 2']) live.item(id).change(like);
    await live.saved();
    const list = live.item.list('byList', { where: { list: 'offline rows' } });
    keep(list);
    await reach(list, 'fresh');
    browser.setOnline(false);
    await reach(list, 'offline');
    for (const id of ['row 1', 'row 3']) await erase(id);
    browser.requests.length = 0;
    browser.setOnline(true);
    await expect.poll(() => list.current().rows).toMatchObject([{ id: 'row 2' }]);
    await expect.poll(() => recordOf(browser, 'row 1')).not.toContain('Maria');
    expect(browser.requests).toMatchObject([{ id: 'row 1' }]);
  });

  it('leaves a tab whose first response was on its way', async () => {
    const browser = startBrowser();
    const live = browser.open();
    keep(live.item('described'));
    await reach(live.item('described'), 'fresh');
    browser.onResponse = async () => {
      if (browser.sentOperations().length === 0) return;
      browser.onResponse = () => undefined;
      await erase('unanswered');
      throw new TypeError('network error');
    };
    const item = live.item('unanswered');
    item.change([set('list', 'Maria')]);
    expect((await item.saved()).rejections).toMatchObject([{ code: 'erased' }]);
    expect(await recordOf(browser, 'unanswered')).not.toContain('Maria');
  });

  it('leaves a tab that continues from a row of a list', async () => {
    const browser = startBrowser();
    const live = browser.open();
    const item = live.item('again');
    item.change([set('list', 'Maria')]);
    await item.saved();
    await erase('again');
    await items().create('again', { list: 'again' });
    const list = live.item.list('byList', { where: { list: 'again' } });
    keep(list);
    await reach(list, 'fresh');
    item.change(like);
    expect((await item.saved()).rejections).toEqual([]);
    expect(await stored('again')).toMatchObject({ likes: 1 });
    expect(await recordOf(browser, 'again')).not.toContain('Maria');
  });
});

describe('a change that was made offline', () => {
  type Step = FieldOperation | FieldOperation[] | 'delete';
  const add = (field: string, element = 'a') => ({ field, op: 'add', element });
  const remove = (field: string, element = 'a') => ({ field, op: 'remove', element });
  const enable = (field: string) => ({ field, op: 'enable' });
  const disable = (field: string) => ({ field, op: 'disable' });
  const inTeam = (op: string) => ({ field: 'teams', op: 'at', key: 'a', then: { op, element: 'a' } });
  const removeTeam = { field: 'teams', op: 'remove', key: 'a' };
  const city = set('city', 'Rome');
  const likes = (count: number) => Array.from({ length: count }, () => like);

  /** The browser makes its changes without those of the other user, and then loses its first response. */
  async function race(type: string, others: readonly Step[], own: readonly Step[]) {
    const entity = { type, id: newMutationId('us') };
    const us = createRegionClient({ region: 'us', url: doors.us.url });
    onTestFinished(() => us.close());
    const options = () => ({ mutationId: newMutationId('us') });
    const operations = [add('tags'), add('guests'), enable('gift'), enable('consent'), inTeam('add')];
    const { session } = await us.change(entity, { operations }, options());
    await us.read(entity, { session });
    const browser = startBrowser();
    const { item } = await browser.openOffline(entity.id, type);
    const make = (step: Step) => (step === 'delete' ? item.delete() : item.change(step as never));
    own.forEach(make);
    for (const [at, step] of others.entries()) {
      const creating = others[at - 1] === 'delete' && { ifNoneMatch: '*' as const };
      if (step === 'delete') await us.remove(entity, options());
      else await us.change(entity, { operations: [step].flat() }, { ...options(), ...creating });
    }
    browser.onResponse = () => {
      browser.onResponse = () => undefined;
      throw new TypeError('network error');
    };
    browser.setOnline(true);
    await item.saved();
    await reach(item, 'fresh');
    const { value, rejections } = item.current();
    return { value, codes: rejections.map(({ code }) => code), item, make, browser };
  }

  it.each<[string, string, Step[], Step[], string, object | null]>([
    ['a delete that wins', 'account', ['delete'], [city], 'delete', null],
    ['a delete and a new entity', 'account', ['delete', like], [city], 'delete', { city: null }],
    ['a delete behind its own', 'account', ['delete'], ['delete', city], 'delete', null],
    ['an update that wins', 'room', [city], ['delete'], 'write', { city: 'Rome' }],
    ['an update behind its own', 'room', [city], [like, 'delete'], 'write', { city: 'Rome' }],
    ['an update of a strong type', 'contract', [city], [like, 'delete'], 'write', { city: 'Rome' }],
    ['an add', 'room', [add('tags')], [remove('tags')], 'write', { tags: ['a'] }],
    [
      'an add behind its own',
      'room',
      [add('tags')],
      [add('tags'), remove('tags', 'A')],
      'write',
      { tags: ['a'] },
    ],
    [
      'an add, by its last operation',
      'room',
      [add('tags')],
      [[add('tags'), remove('tags')]],
      'write',
      { tags: ['a'] },
    ],
    [
      'a write at a key that it replaces',
      'room',
      [inTeam('add')],
      [[removeTeam, inTeam('add')]],
      'write',
      {},
    ],
    [
      'an add that an earlier change has kept',
      'room',
      [add('tags')],
      [[remove('tags'), add('tags')], remove('tags')],
      'write',
      { tags: ['a'] },
    ],
    ['an enable', 'room', [enable('gift')], [disable('gift')], 'write', { gift: true }],
    ['a write at a key', 'room', [inTeam('add')], [like, removeTeam], 'write', { teams: { a: ['a'] } }],
    ['a removal', 'room', [remove('guests')], [add('guests')], 'removal', { guests: [] }],
    ['a removal in a map', 'room', [inTeam('remove')], [inTeam('add')], 'removal', { teams: { a: [] } }],
    [
      'a disable behind its own',
      'room',
      [disable('consent')],
      [disable('consent'), enable('consent')],
      'removal',
      { consent: false },
    ],
  ])('does not override %s, until the user has seen that', async (_name, type, others, own, kind, value) => {
    const { item, make, ...result } = await race(type, others, own);
    expect(result).toMatchObject({ value, codes: [`unseen_${kind}`] });
    make(own.at(-1)!);
    expect((await item.saved()).rejections).toHaveLength(1);
  });

  it.each<[string, string, Step[], Step[], object | null]>([
    ['its delete wins', 'account', [city], ['delete'], null],
    ['its update wins', 'room', ['delete'], [city], { city: 'Rome' }],
    ['its add wins', 'room', [remove('tags')], [add('tags')], { tags: ['a'] }],
    ['its removal wins', 'room', [add('guests')], [remove('guests')], { guests: [] }],
    ['it writes a register', 'room', [set('city', 'Oslo')], [city], { city: 'Rome' }],
    ['it follows its own delete', 'account', [like], ['delete', city], { city: 'Rome' }],
    ['it deletes 120 of its own updates', 'room', [], [...likes(120), 'delete'], null],
    ['it deletes its own strong update', 'contract', [], [like, 'delete'], null],
    ['others have only removed', 'room', [remove('tags')], [like, 'delete'], null],
    [
      'others have added elsewhere',
      'room',
      [add('tags', 'b'), ...likes(30)],
      [add('tags'), remove('tags')],
      { tags: ['b'] },
    ],
    [
      'others have undone their add',
      'room',
      [add('tags'), remove('tags')],
      [add('tags'), remove('tags')],
      { tags: [] },
    ],
    [
      'others have undone their removal',
      'room',
      [remove('guests'), add('guests')],
      [add('guests')],
      { guests: ['a'] },
    ],
    [
      'it adds again what it removes',
      'room',
      [add('tags')],
      [[remove('tags'), add('tags')]],
      { tags: ['a'] },
    ],
    [
      'it disables again what it enables',
      'room',
      [disable('consent')],
      [[enable('consent'), disable('consent')]],
      { consent: false },
    ],
    [
      'others have undone a removal behind its own',
      'room',
      [remove('guests'), add('guests')],
      [remove('guests'), ...likes(100), add('guests')],
      { guests: ['a'] },
    ],
    ['it removes from a deleted entity', 'account', ['delete'], [remove('tags')], null],
  ])('is saved if %s', async (_name, type, others, own, value) => {
    expect(await race(type, others, own)).toMatchObject({ value, codes: [] });
  });

  it('is rejected together with all others that would bring back a deleted entity', async () => {
    const { value, codes, browser } = await race('account', ['delete'], likes(70));
    expect([value, codes]).toEqual([null, Array(70).fill('unseen_delete')]);
    expect(browser.requests.filter(({ changes }) => changes.length > 0)).toHaveLength(2);
  });

  it('replaces no unseen value of a field that its stored description does not have', async () => {
    const browser = startBrowser();
    (await browser.openOffline('undescribed')).live.close();
    await browser.alter('undescribed', () => ({ fields: {} }));
    const item = browser.open().item('undescribed');
    item.change(set('slot', 'own'));
    await items().change('undescribed', set('slot', 'unseen'));
    browser.setOnline(true);
    await item.saved();
    expect((await stored('undescribed'))?.slot).toEqual({
      siblings: expect.arrayContaining(['own', 'unseen']),
    });
  });

  it('has seen the row of a list that is no longer shown', async () => {
    await items().change('left', set('list', 'left'));
    const live = startBrowser().open();
    const list = live.item.list('byList', { where: { list: 'left' } });
    const stop = list.subscribe(() => {});
    await reach(list, 'fresh');
    stop();
    live.item('left').delete();
    expect([(await live.item('left').saved()).rejections, await stored('left')]).toEqual([[], null]);
  });
});

describe('a last-writer-wins field', () => {
  /** Expects these lost values in the conflicts of both regions. */
  async function expectLost(
    id: string,
    values: readonly string[],
    state: 'open' | 'past' = 'open',
    type = 'item',
  ) {
    for (const { conflicts } of await everywhere((session) =>
      session[type as 'item'].conflicts({ id, state }),
    )) {
      const lost = conflicts.flatMap(({ sides }) => sides.filter(({ kept }) => !kept));
      expect(lost.map(({ changes }) => changes[0]?.change)).toEqual(values.map((value) => ({ value })));
    }
  }

  it.each([1, 3])('keeps the value that %i offline changes had not seen as a conflict', async (count) => {
    const id = `unread-${count}`;
    await items().create(id, { list: 'read' });
    const browser = startBrowser();
    const { item } = await browser.openOffline(id);
    await items().update(id, { list: 'unread' });
    for (let at = 1; at <= count; at += 1) item.change([set('list', `own ${at}`), like]);
    browser.setOnline(true);
    await item.saved();
    expect((await stored(id))?.list).toBe(`own ${count}`);
    await expectLost(id, ['unread']);
    item.update({ list: 'decided' });
    await item.saved();
    await expectLost(id, []);
  });

  it('keeps a value that arrived between two merged changes as a conflict', async () => {
    const browser = startBrowser();
    const { live, item } = await browser.openOffline('between');
    item.update({ list: 'first' });
    await items().update('between', { list: 'hidden' });
    live.close();
    const { seen, value } = await regionOf(client('us'), 'us').read({ type: 'item', id: 'between' });
    await browser.alter('between', () => ({ seen, value }));
    const reloaded = browser.open().item('between');
    keep(reloaded);
    await expect.poll(() => reloaded.current().value?.list).toBe('first');
    reloaded.update({ list: 'second' });
    browser.setOnline(true);
    await reloaded.saved();
    expect(browser.sentOperations()).toEqual([[set('list', 'second')]]);
    await expectLost('between', ['hidden']);
  });

  it('keeps a value that a rejected change had hidden as a conflict', async () => {
    const browser = startBrowser();
    const { live, item } = await browser.openOffline('hidden');
    item.change([set('list', 'rejected'), { field: 'likes', op: 'reset', to: 9 } as never]);
    await items().update('hidden', { list: 'hidden' });
    live.close();
    const { seen, value } = await regionOf(client('us'), 'us').read({ type: 'item', id: 'hidden' });
    await browser.alter('hidden', () => ({ seen, value }));
    const reloaded = browser.open().item('hidden');
    keep(reloaded);
    await expect.poll(() => reloaded.current().value?.list).toBe('rejected');
    reloaded.update({ list: 'second' });
    browser.setOnline(true);
    expect((await reloaded.saved()).rejections).toHaveLength(1);
    await expectLost('hidden', ['hidden']);
  });

  it('has no conflict if the browser had not loaded the entity', async () => {
    await items().create('blind', { list: 'old' });
    const item = startBrowser().open().item('blind');
    item.update({ list: 'new' });
    await item.saved();
    await expectLost('blind', []);
  });

  it('has no conflict in a strong type', async () => {
    const browser = startBrowser();
    const { live } = await browser.openOffline('unread', 'contract');
    await client('us', steady).session().contract.update('unread', { city: 'Oslo' });
    live.contract('unread').update({ city: 'Rome' });
    browser.setOnline(true);
    expect((await live.contract('unread').saved()).rejections).toEqual([]);
    await expectLost('unread', [], 'open', 'contract');
  });

  it.each(['lost', 'received'])(
    'has no conflict among 30 offline changes of two tabs, with a failover after a %s response',
    async (response) => {
      const id = `failover-${response}`;
      const browser = startBrowser();
      const { item } = await browser.openOffline(id);
      const tabs = [item, browser.open().item(id)];
      keep(...tabs);
      for (let at = 1; at <= 30; at += 1) {
        tabs[at % 2]!.change([set('list', `own ${at}`), like]);
        for (const tab of tabs) await expect.poll(() => tab.current().pending).toBe(at);
      }
      await browser.alter(id, () => ({ size: { changesMax: 10, evidence: 0 } }));
      servers.cut();
      browser.onResponse = () => {
        browser.onResponse = () => undefined;
        browser.moveTo('eu');
        if (response === 'lost') throw new TypeError('network error');
      };
      browser.setOnline(true);
      await item.saved();
      expect((await stored(id))?.likes).toBe(10);
      servers.heal();
      for (const state of ['open', 'past'] as const) await expectLost(id, [], state);
      expect(await stored(id)).toMatchObject({ list: 'own 30', likes: 30 });
    },
  );

  it(
    'has no conflict between the first and the last change of a full queue',
    { tags: ['long'] },
    async () => {
      const browser = startBrowser();
      const { item } = await browser.openOffline('full');
      item.update({ list: 'first' });
      for (let count = 0; count < 998; count += 1) item.change(like);
      item.update({ list: 'last' });
      browser.setOnline(true);
      await item.saved();
      expect((await stored('full'))?.list).toBe('last');
      await expectLost('full', []);
    },
  );
});

describe('a stored value that differs at an equal version', () => {
  async function storeWithoutField(id: string) {
    await items().change(id, set('list', id));
    const browser = startBrowser();
    (await browser.openOffline(id)).live.close();
    await browser.alter(id, () => ({ value: { list: id }, digest: 'of an earlier release' }));
    browser.setOnline(true);
    browser.requests.length = 0;
    return browser;
  }

  it('is loaded again before it is fresh, and only once', async () => {
    const browser = await storeWithoutField('released');
    for (let tabs = 0; tabs < 2; tabs += 1) {
      const item = browser.open().item('released');
      keep(item);
      await reach(item, 'fresh');
      expect([item.current().value?.state, browser.requests.length]).toEqual(['open', 1]);
    }
  });

  it('does not replace the row that a user changes', async () => {
    const live = (await storeWithoutField('released-row')).open();
    const list = live.item.list('byList', { where: { list: 'released-row' } });
    keep(list);
    await reach(list, 'fresh');
    const shown = new Set<unknown>();
    list.subscribe(() => shown.add(list.current().rows[0]?.value.state));
    live.item('released-row').change(like);
    await live.saved();
    expect(shown).toEqual(new Set(['open']));
  });
});

it('a row with selected fields does not become the value of its live object', async () => {
  await items().change('selected', [set('list', 'selected'), set('any', 'kept')]);
  const live = startBrowser().open();
  const list = live.item.list('byList', { in: { list: ['selected'] }, select: ['likes'] });
  keep(list);
  await reach(list, 'fresh');
  expect(list.current().rows.map(({ value }) => value)).toEqual([{ likes: 0 }]);
  const item = live.item('selected');
  item.change(like);
  expect(item.current().value).toBeUndefined();
  expect(list.current().rows[0]?.value).toEqual({ likes: 1 });
  await item.saved();
  expect(item.current().value).toMatchObject({ likes: 1, any: 'kept' });
});

it('a change is based on the row with selected fields that the user saw', async () => {
  for (const id of ['row-deleted', 'row-edited'])
    await items().update(id, { list: 'partial', slot: 'old', tags: { add: ['old'] } });
  const live = startBrowser().open();
  const list = live.item.list('byList', { where: { list: 'partial' }, select: ['slot', 'tags'] });
  keep(list);
  await expect.poll(() => list.current().rows).toHaveLength(2);
  live.item('row-deleted').change(like);
  live.item('row-deleted').delete();
  live.item('row-edited').update({ slot: 'new', tags: { remove: ['old'] } });
  await live.saved();
  await expect.poll(() => list.current().rows).toMatchObject([{ value: { slot: 'new', tags: [] } }]);
});

describe('behind a proxy, a tab', () => {
  const firewall = (status: number) => (body: string) => body.length > 8_192 && status;

  it.each([403, 406, 502])('saves 70 changes although large requests get %i', async (status) => {
    const browser = startBrowser();
    browser.proxy = firewall(status);
    const { item } = await browser.openOffline(`firewall-${status}`);
    for (let count = 0; count < 70; count += 1) item.change(like);
    browser.setOnline(true);
    await expect.poll(item.current).toMatchObject({ pending: 0, value: { likes: 70 }, rejections: [] });
  });

  it('saves a long text, and rejects only a change that never passes', async () => {
    await items().change('blocked', like);
    const browser = startBrowser();
    browser.proxy = firewall(403);
    const { item } = await browser.openOffline('blocked');
    const note = liveText(item, 'body');
    keep(note);
    item.change(set('any', 'x'.repeat(9_000)));
    for (let count = 0; count < 100; count += 1) note.current().text.insert(0, 'x'.repeat(100));
    browser.setOnline(true);
    await expect.poll(item.current).toMatchObject({ pending: 0, rejections: [{ code: 'blocked' }] });
    expect((await stored('blocked'))?.body).toHaveLength(10_000);
  });

  it.each([400, 403, 413])('keeps a change while all requests of its entity get %i', async (status) => {
    const browser = startBrowser();
    const { item } = await browser.openOffline(`proxy-${status}`);
    browser.proxy = (body) => body.includes('"changes"') && browser.requests.length < 12 && status;
    item.change(like);
    browser.setOnline(true);
    await expect.poll(item.current).toMatchObject({ pending: 0, value: { likes: 1 }, rejections: [] });
  });

  it.each([403, 502])('follows entities whose ids get %i in one request', async (status) => {
    const browser = startBrowser();
    browser.proxy = firewall(status);
    const live = browser.open();
    keep(...Array.from({ length: 40 }, (_, at) => live.item(`${at}`.padEnd(200, '-'))));
    await reach(live, 'fresh');
  });
});

describe('while its store fails, a tab', () => {
  function breakStore(browser: ReturnType<typeof startBrowser>): () => void {
    const error = new Error('the disk is full');
    for (const method of ['update', 'readAll'] as const)
      vi.spyOn(browser.store, method).mockRejectedValue(error);
    return () => {
      vi.restoreAllMocks();
      expect(new Set(browser.errors.splice(0))).toEqual(new Set([error]));
    };
  }

  it('loads and saves from memory, and uses the store again afterwards', async () => {
    const browser = startBrowser();
    const repair = breakStore(browser);
    const live = browser.open();
    const item = live.item('no-store');
    keep(item);
    await reach(item, 'fresh');
    item.change(like);
    await item.saved();
    repair();
    item.change(like);
    await item.saved();
    expect(await browser.store.readAll()).toMatchObject([{ value: { likes: 2 } }]);
  });

  it('sends no stored change with a key that it could not store', async () => {
    const browser = startBrowser();
    const { live, item } = await browser.openOffline('no-key');
    item.change(like);
    await expect.poll(async () => (await browser.store.readAll())[0]?.changes.length).toBe(1);
    const repair = breakStore(browser);
    browser.setOnline(true);
    live.item('beside').change(like);
    await live.item('beside').saved();
    expect([item.current().pending, await stored('no-key')]).toEqual([1, null]);
    live.close();

    const next = browser.open();
    next.item('no-key').change(like);
    await next.saved();
    repair();
    await expect.poll(async () => (await stored('no-key'))?.likes).toBe(2);
  });
});
