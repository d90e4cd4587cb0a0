import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import type { ChangeNotification, QueryPage } from '@atoll/api/types.js';
import type { ListSnapshot, LiveList, Session } from '@atoll/client';
import { addWinsSet, counter, defineAtoll, entity, lastWriterWins, multiValue } from '@atoll/schema';
import { SeededRandom } from '../simulation/harness/seeded-random.js';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({
  entities: {
    card: entity({
      fields: {
        board: lastWriterWins(z.string()),
        owner: multiValue(z.string()),
        tags: addWinsSet(z.string()),
        votes: counter(),
        email: lastWriterWins(z.string().toLowerCase()),
        copies: addWinsSet(z.string().toLowerCase()),
        label: lastWriterWins(z.string().trim()),
        size: multiValue(z.enum(['S', 'other']).catch('other')),
      },
      indexes: {
        byEmail: { by: ['email'] },
        byLabel: { by: ['label'], orderBy: 'email' },
        byCopy: { by: ['copies'] },
        bySize: { by: ['size'] },
        byBoard: { by: ['board'], orderBy: 'votes' },
        byOwner: { by: ['owner'] },
        byTag: { by: ['tags'] },
      },
    }),
  },
});
type Card = (typeof schema)['entities']['card'];
type Writer = Session<typeof schema>;
type Region = 'us' | 'eu';

const { servers, doors, client, regionOf } = useTwoRegions(schema);
const patience = { timeout: 30_000, interval: 20 };
/**
 * A slow response on a busy machine must not cause a failover, and no refresh may hide a missed notification.
 */
const steady = { connectMillis: 30_000, refreshMillis: 3_600_000 };
const writerIn = (region: Region): Writer => client(region, steady).session();

const move = (writer: Writer, id: string, board: string) =>
  writer.card.change(id, { field: 'board', op: 'set', value: board });
const vote = (writer: Writer, id: string, by = 1) =>
  writer.card.change(id, { field: 'votes', op: 'increment', by });

/** A client beside us that records its requests. The hooks delay them. */
function observedClient(options: Partial<typeof steady> = {}) {
  const atoll = client('us', { ...steady, ...options });
  const seen = {
    queries: [] as { readonly region: Region; readonly board: unknown }[],
    feeds: [] as Region[],
    openFeeds: 0,
    /** Ids of the notifications that all lists have processed. */
    noticed: [] as string[],
  };
  const hooks = {
    beforeFeed: async (): Promise<unknown> => undefined,
    afterQuery: async (_page: QueryPage): Promise<unknown> => undefined,
    isNotificationLost: (_notification: ChangeNotification): boolean => false,
  };
  for (const name of ['us', 'eu'] as const) {
    const region = regionOf(atoll, name);
    const { query, changes } = region;
    region.query = async (type, body, call) => {
      seen.queries.push({ region: name, board: body.where?.['board'] });
      const page = await query(type, body, call);
      await hooks.afterQuery(page);
      return page;
    };
    region.changes = async (...args) => {
      await hooks.beforeFeed();
      const feed = await changes(...args);
      seen.feeds.push(name);
      return {
        ...feed,
        async *[Symbol.asyncIterator]() {
          seen.openFeeds += 1;
          try {
            for await (const notification of feed) {
              if (!hooks.isNotificationLost(notification)) yield notification;
              seen.noticed.push(notification.id);
            }
          } finally {
            seen.openFeeds -= 1;
          }
        },
      };
    };
  }
  const follow = (board: string, limit = 100) =>
    atoll.session().card.followQuery('byBoard', { where: { board }, limit });
  const notificationOf = (id: string, count = 1) =>
    expect.poll(() => seen.noticed.filter((one) => one === id).length, patience).toBe(count);
  return { atoll, seen, hooks, follow, notificationOf };
}

const idsOf = (list: Pick<ListSnapshot<Card>, 'entities'> | undefined) => list?.entities.map(({ id }) => id);
const next = async (list: LiveList<Card>) => (await list.next()).value as ListSnapshot<Card>;

/** Reads a list until it ends. */
function show(list: LiveList<Card>) {
  const all: ListSnapshot<Card>[] = [];
  const ended = (async () => {
    for await (const snapshot of list) all.push(snapshot);
  })();
  const has = (...ids: readonly string[]) => expect.poll(() => idsOf(all.at(-1)), patience).toEqual(ids);
  return { all, ended, has };
}

describe('a live list', { timeout: 120_000 }, () => {
  it('shows entities that enter, change their place and leave', async () => {
    const [{ follow }, writer] = [observedClient(), writerIn('eu')];
    const list = show(follow('plan'));
    await list.has();
    for (const id of ['p1', 'p2', 'p3']) await move(writer, id, 'plan');
    await list.has('p1', 'p2', 'p3');
    await vote(writer, 'p1');
    await list.has('p2', 'p3', 'p1');
    await move(writer, 'p2', 'other');
    await list.has('p3', 'p1');
    await writer.card.delete('p3');
    await list.has('p1');
  });

  it('finds a value as it was written, if the value schema changes it', async () => {
    const { card } = writerIn('us');
    const email = 'Sales@Example.org';
    const write = (id: string) =>
      card.change(id, [
        { field: 'email', op: 'set', value: email },
        { field: 'copies', op: 'add', element: email },
        { field: 'label', op: 'set', value: ' new ' },
        { field: 'size', op: 'set', value: 'other' },
      ]);
    await write('n1');
    expect(idsOf(await card.query('byEmail', { where: { email } }))).toEqual(['n1']);
    expect(idsOf(await card.query('byCopy', { where: { copies: email } }))).toEqual(['n1']);
    expect(idsOf(await card.query('bySize', { where: { size: 'XL' as 'S' } }))).toEqual([]);
    const list = show(
      card.followQuery('byLabel', { where: { label: ' new ' }, range: { gte: 'Sal', lt: 'Sam' } }),
    );
    await list.has('n1');
    await write('n2');
    await list.has('n1', 'n2');
  });

  it('has a change that is made while its feed opens', async () => {
    const { follow, hooks } = observedClient();
    hooks.beforeFeed = () => move(writerIn('us'), 'early', 'opening');
    expect(idsOf(await next(follow('opening')))).toEqual(['early']);
  });

  it('drops an entity that left between the snapshot of a query and its response', async () => {
    const [{ follow, hooks, notificationOf }, writer] = [observedClient(), writerIn('us')];
    await move(writer, 'brief', 'passing');
    hooks.afterQuery = async ({ entities }) => {
      if (entities.length === 0) return;
      await move(writer, 'brief', 'other');
      await notificationOf('brief');
    };
    await show(follow('passing')).has();
  });

  it('runs again after a reconnect, and stays in the region of its feed', async () => {
    const { atoll, follow, seen } = observedClient();
    const list = show(follow('moving'));
    await list.has();
    servers.cut();
    const writer = writerIn('eu');
    await move(writer, 'm1', 'moving');
    await doors.us.close();
    await list.has('m1');
    await doors.us.open();
    // The client returns only to a region that has caught up.
    servers.heal();
    await expect.poll(async () => (await atoll.session().card.read('m1')).region, patience).toBe('us');
    servers.cut();
    await move(writer, 'm2', 'moving');
    await list.has('m1', 'm2');
    expect(seen.feeds).toEqual(['us', 'eu']);
    expect(list.all.at(-1)?.region).toBe('eu');
  });

  it('is syncing in a region that does not have what it has shown, until that arrives', async () => {
    const { follow } = observedClient();
    const list = show(follow('behind'));
    await list.has();
    servers.cut();
    await move(writerIn('us'), 'b1', 'behind');
    await list.has('b1');
    await doors.us.close();
    await list.has();
    expect(list.all.at(-1)).toMatchObject({ syncing: true, region: 'eu' });
    servers.heal();
    await list.has('b1');
    await expect.poll(() => list.all.at(-1)?.syncing, patience).toBe(false);
  });

  it('is syncing without the writes of its session, and its position continues a session', async () => {
    servers.cut();
    const writer = writerIn('eu');
    await move(writer, 'own', 'mine');
    const { atoll } = observedClient();
    await doors.eu.close();
    await atoll.isReady();
    const list = show(
      atoll.session({ token: writer.token }).card.followQuery('byBoard', { where: { board: 'mine' } }),
    );
    await list.has();
    servers.heal();
    await list.has('own');
    expect(list.all[0]).toMatchObject({ syncing: true });
    await doors.eu.open();
    servers.cut();
    await move(writerIn('us'), 'new', 'fresh');
    const { position } = await next(observedClient().follow('fresh'));
    const elsewhere = client('eu', steady).session({ token: position });
    expect(await elsewhere.card.read('new', { maxWaitMillis: 1 })).toMatchObject({ syncing: true });
  });

  it('finds a change without a notification at its refresh, and yields only what differs', async () => {
    const { follow, hooks, seen } = observedClient({ refreshMillis: 50 });
    hooks.isNotificationLost = () => true;
    const list = show(follow('silent'));
    await expect.poll(() => seen.queries.length, patience).toBeGreaterThan(2);
    await move(writerIn('us'), 's1', 'silent');
    await list.has('s1');
    expect(list.all.map(idsOf)).toEqual([[], ['s1']]);
  });

  it('runs at most five queries a second', async () => {
    const [{ follow, seen }, writer] = [observedClient(), writerIn('us')];
    const startMillis = performance.now();
    const list = show(follow('busy'));
    await move(writer, 'hot', 'busy');
    while (seen.queries.length < 6) await vote(writer, 'hot');
    await list.has('hot');
    expect(seen.queries.length).toBeLessThanOrEqual(1 + (5 * (performance.now() - startMillis)) / 1_000);
  });

  it('runs no query for a slow reader, which then gets the latest list', async () => {
    const [{ follow, seen, notificationOf }, writer] = [observedClient(), writerIn('us')];
    const list = follow('slow');
    await next(list);
    for (const id of ['w1', 'w2', 'w3']) await move(writer, id, 'slow');
    await notificationOf('w3');
    expect(seen.queries).toHaveLength(1);
    expect(idsOf(await next(list))).toEqual(['w1', 'w2', 'w3']);
    expect(seen.queries).toHaveLength(2);
  });

  it('loads more up to 1,000, and says whether there is more', async () => {
    const [{ follow }, writer] = [observedClient(), writerIn('us')];
    for (const id of ['l1', 'l2', 'l3', 'l4']) await move(writer, id, 'long');
    const list = follow('long', 1);
    expect(await next(list)).toMatchObject({ entities: [{ id: 'l1' }], hasMore: true });
    list.loadMore();
    expect(idsOf(await next(list))).toEqual(['l1', 'l2']);
    list.loadMore();
    expect(await next(list)).toMatchObject({ entities: { length: 3 }, hasMore: true });
    await writer.card.delete('l4');
    expect(await next(list)).toMatchObject({ entities: { length: 3 }, hasMore: false });
    list.loadMore(1_000);
    await move(writer, 'l5', 'long');
    expect(idsOf(await next(list))).toEqual(['l1', 'l2', 'l3', 'l5']);
    for (const count of [0, 1.5, 1_001, NaN]) {
      expect(() => list.loadMore(count)).toThrow(
        'count of a live list must be a whole number from 1 to 1000',
      );
      expect(() => follow('long', count)).toThrow('limit of a live list');
    }
  });

  it('ends while its reader waits, and the last list closes the feed', async () => {
    const { follow, seen } = observedClient();
    const [one, two] = [follow('ending'), follow('ending')];
    const shown = [show(one), show(two)] as const;
    for (const { has } of shown) await has();
    await one.return();
    await shown[0].ended;
    await move(writerIn('us'), 'last', 'ending');
    await shown[1].has('last');
    await two.return();
    await shown[1].ended;
    await expect.poll(() => seen.openFeeds, patience).toBe(0);
    expect(idsOf(await next(follow('ending')))).toEqual(['last']);
  });

  it('ends during a query that has no response, which is no failure of the region', async () => {
    const { atoll, follow, seen } = observedClient();
    const list = follow('stalled');
    await next(list);
    doors.us.stall();
    list.loadMore();
    const { ended } = show(list);
    await expect.poll(() => seen.queries, patience).toHaveLength(2);
    await list.return();
    await ended;
    await doors.us.open();
    expect(await atoll.session().card.read('any')).toMatchObject({ region: 'us' });
  });

  it('waits while no region serves, and ends with its client', async () => {
    const { atoll, follow, hooks, seen } = observedClient();
    await Promise.all([doors.us.close(), doors.eu.close()]);
    let attempts = 0;
    hooks.beforeFeed = async () => (attempts += 1);
    const list = show(follow('waiting'));
    await expect.poll(() => attempts, patience).toBeGreaterThan(2);
    await doors.eu.open();
    await list.has();
    atoll.close();
    await list.ended;
    await expect.poll(() => seen.openFeeds, patience).toBe(0);
  });

  it('waits while the region of its feed builds the index', async () => {
    const { follow, seen } = observedClient();
    const list = show(follow('building'));
    await list.has();
    const release = servers.holdIndexes('us');
    onTestFinished(release);
    await move(writerIn('us'), 'built', 'building');
    await expect.poll(() => seen.queries.length, patience).toBeGreaterThan(2);
    release();
    await list.has('built');
    expect(seen.queries.filter(({ region }) => region !== 'us')).toEqual([]);
  });

  it('throws the error of a feed that is rejected', async () => {
    const cards = client('us')
      .session()
      .entities('deck' as 'card');
    const first = cards.followQuery('byTag', { where: { tags: 'a' } }).next();
    await expect(first).rejects.toMatchObject({ code: 'unknown_type' });
  });

  it('runs no query for a change that matches no list', async () => {
    const [{ atoll, follow, seen, notificationOf }, writer] = [observedClient(), writerIn('us')];
    const { card } = atoll.session();
    const lists = [
      follow('quiet'),
      card.followQuery('byBoard', { where: { board: 'loud' }, range: { gt: 5, lte: 9 } }),
      card.followQuery('byTag', { where: { tags: 'quiet' } }),
      card.followQuery('byOwner', { where: { owner: 'quiet' } }),
    ].map(show);
    const witness = show(follow('witness'));
    for (const { has } of [...lists, witness]) await has();
    seen.queries.length = 0;
    await move(writer, 'noise', 'loud');
    await vote(writer, 'noise', 5);
    await vote(writer, 'noise', 5);
    await writer.card.change('noise', [
      { field: 'tags', op: 'add', element: 'loud' },
      { field: 'owner', op: 'set', value: 'loud' },
    ]);
    await notificationOf('noise', 4);
    await writer.card.delete('noise');
    await notificationOf('noise', 5);
    // Two queries of the witness are an interval apart, so a query of another list would be due by then.
    await move(writer, 'x1', 'witness');
    await witness.has('x1');
    await move(writer, 'x2', 'witness');
    await witness.has('x1', 'x2');
    expect(seen.queries.filter(({ board }) => board !== 'witness')).toEqual([]);
  });

  it('equals its query after 1,000 random changes and a failover, as 99 others on the same feed do', async () => {
    const random = new SeededRandom(46);
    const name = (kind: string, count: number) => `${kind}-${random.between(1, count)}`;
    const { atoll, seen } = observedClient();
    const selections = Array.from({ length: 100 }, (_, place) => {
      const page = { order: random.pick(['asc', 'desc'] as const), limit: random.pick([2, 5, 50]) };
      if (place % 5 === 0) return ['byTag', { ...page, where: { tags: name('tag', 20) } }] as const;
      if (place % 5 === 1) return ['byOwner', { ...page, where: { owner: name('owner', 20) } }] as const;
      const range = random.pick([{}, { gte: 1 }, { gt: -2, lt: 2 }]);
      return ['byBoard', { ...page, where: { board: name('board', 30) }, range }] as const;
    }) as unknown as readonly (readonly ['byBoard', { readonly where: { readonly board: string } }])[];
    const lists = selections.map((selection) => show(atoll.session().card.followQuery(...selection)));

    const drawChange = (_none: unknown, place: number) => {
      const card = { type: 'card', id: name(`card-${place}`, 3) } as const;
      const change = random.pick([
        { field: 'board', op: 'set', value: name('board', 30) },
        { field: 'board', op: 'set', value: name('board', 30) },
        { field: 'votes', op: 'increment', by: random.pick([-2, -1, 1, 2]) },
        { field: 'owner', op: 'set', value: name('owner', 20) },
        { field: 'tags', op: random.pick(['add', 'add', 'remove'] as const), element: name('tag', 20) },
      ] as const);
      return random.between(1, 15) === 1 ? { ...card, delete: true as const } : { ...card, change };
    };
    let stored = 0;
    const changeUpTo = async (total: number, ...regions: readonly Region[]): Promise<void> => {
      const writers = regions.map(writerIn);
      while (stored < total) {
        // A write of siblings without `basedOn`, and a delete of a missing card, are rejected.
        const batches = writers.map((one) =>
          one.batch(Array.from({ length: 50 }, drawChange), { settled: true }),
        );
        const outcomes = await Promise.all(batches);
        stored += outcomes.flat().filter(({ ok }) => ok).length;
      }
    };
    const contentOf = (list: Pick<ListSnapshot<Card>, 'entities' | 'syncing'> | undefined) => ({
      entities: list?.entities.map(({ id, value }) => ({ id, value })),
      syncing: list?.syncing,
    });
    const expectEqualLists = async (): Promise<void> => {
      const barriers = await Promise.all((['us', 'eu'] as const).map((one) => client(one, steady).barrier()));
      const { card } = client('eu', steady).session({ token: barriers.join() });
      const pages: ReturnType<typeof contentOf>[] = [];
      const waits = { consistency: 'session', maxWaitMillis: patience.timeout } as const;
      for (const [index, query] of selections)
        pages.push(contentOf(await card.query(index, { ...query, ...waits })));
      await expect.poll(() => lists.map(({ all }) => contentOf(all.at(-1))), patience).toEqual(pages);
      expect(pages.filter(({ entities = [] }) => entities.length > 0).length).toBeGreaterThan(50);
    };

    await expect.poll(() => seen.feeds, patience).toEqual(['us']);
    await changeUpTo(400, 'us', 'eu');
    servers.cut();
    await changeUpTo(600, 'us', 'eu');
    await doors.us.close();
    await changeUpTo(800, 'eu');
    await expect.poll(() => seen.feeds, patience).toEqual(['us', 'eu']);
    servers.heal();
    await doors.us.open();
    await changeUpTo(1_000, 'us', 'eu');
    await expectEqualLists();
    // A list that is syncing, or has many changes, runs again anyway. So the last changes are few, and come
    // after the others.
    await changeUpTo(stored + 1, 'us');
    await expectEqualLists();
    expect(seen).toMatchObject({ feeds: ['us', 'eu'], openFeeds: 1 });
  });
});
