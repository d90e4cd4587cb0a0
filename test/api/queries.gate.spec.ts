import { beforeAll, describe, expect, expectTypeOf, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { RequestRejected, type Session } from '@atoll/client';
import { addWinsSet, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({
  entities: {
    order: entity({
      fields: {
        customer: lastWriterWins(z.string()),
        placedAt: lastWriterWins(z.string()),
        cents: counter(),
        tags: addWinsSet(z.int()),
      },
      indexes: {
        byCustomer: { by: ['customer'], orderBy: 'placedAt' },
        byTag: { by: ['tags'] },
        largest: { orderBy: 'cents' },
      },
    }),
    user: entity({
      fields: { name: lastWriterWins(z.string()), bio: lastWriterWins(), follows: addWinsSet(z.string()) },
    }),
    article: entity({
      fields: {
        author: lastWriterWins(z.string().toLowerCase()),
        title: lastWriterWins(z.string()),
        body: lastWriterWins(z.string()),
        createdAt: lastWriterWins(z.int()),
      },
      indexes: { byAuthor: { by: ['author'], orderBy: 'createdAt' }, byBoth: { by: ['author', 'title'] } },
    }),
    favourite: entity({
      fields: { article: lastWriterWins(z.string()) },
      indexes: { byArticle: { by: ['article'] } },
    }),
    note: entity({ fields: { text: lastWriterWins(z.string()) } }),
  },
});
type Shopper = Session<typeof schema>;

const { servers, doors, client, regionOf } = useTwoRegions(schema);
/**
 * A slow response on a busy machine must not cause a failover, and no refresh may hide a missed notification.
 */
const near = (region: 'us' | 'eu') => client(region, { connectMillis: 30_000, refreshMillis: 3_600_000 });

const place = (session: Shopper, id: string, customer: string, placedAt = '2026-01') =>
  session.order.change(id, [
    { field: 'customer', op: 'set', value: customer },
    { field: 'placedAt', op: 'set', value: placedAt },
  ]);
const idsOf = ({ entities }: { readonly entities: readonly { readonly id: string }[] }) =>
  entities.map(({ id }) => id);

const rejection = (code: string, properties: { readonly session?: string } = {}) =>
  new RequestRejected({
    status: 409,
    code,
    title: '',
    detail: '',
    retryable: false,
    requestId: '',
    region: 'us',
    errors: [],
    ...properties,
  });

describe('a query of a session', { timeout: 60_000 }, () => {
  it('finds the writes of the session, with a range, a count, and pages from both regions', async () => {
    const writer = near('us').session();
    for (const month of [1, 2, 3, 4]) await place(writer, `a${month}`, 'ann', `2026-0${month}`);
    await place(writer, 'b', 'bob', '2026-03');
    const query = { where: { customer: 'ann' }, range: { gte: '2026-02' }, order: 'desc', limit: 2 } as const;
    const reader = near('eu').session({ token: writer.token });
    const first = await reader.order.query('byCustomer', { ...query, count: true, after: null });
    expect(first).toMatchObject({ count: 3, region: 'eu', syncing: false });
    expect(first.entities.map(({ value }) => value.placedAt)).toEqual(['2026-04', '2026-03']);
    const second = await writer.order.query('byCustomer', { ...query, after: first.next });
    expect(second).toMatchObject({ entities: [{ id: 'a2' }], next: null, count: undefined, region: 'us' });
  });

  it('does not show a removed entity again in a region that is behind, unless it says so', async () => {
    const writer = near('us').session();
    await place(writer, 'c', 'cat');
    const query = { where: { customer: 'cat' } };
    await near('eu').session({ token: writer.token }).order.query('byCustomer', query);
    servers.cut();
    await writer.order.delete('c');
    const reader = near('us').session();
    expect(idsOf(await reader.order.query('byCustomer', query))).toEqual([]);
    await doors.us.close();
    const strict = reader.order.query('byCustomer', { ...query, consistency: 'session', maxWaitMillis: 1 });
    await expect(strict).rejects.toMatchObject({ code: 'not_caught_up' });
    const behind = await reader.order.query('byCustomer', query);
    expect(behind).toMatchObject({ entities: [{ id: 'c' }], syncing: true, region: 'eu' });
  });

  it('asks the next region while the nearest builds the index, and sends it other calls', async () => {
    const session = near('us').session();
    await place(session, 'd', 'dan');
    await near('eu').session({ token: session.token }).order.read('d');
    onTestFinished(servers.holdIndexes('us'));
    const query = { where: { customer: 'dan' }, consistency: 'session', maxWaitMillis: 1 } as const;
    expect(await session.order.query('byCustomer', query)).toMatchObject({
      entities: [{ id: 'd' }],
      region: 'eu',
    });
    expect(await session.order.read('d')).toMatchObject({ region: 'us' });
  });

  it('is syncing if its token covers a quarantined event, unless it names a level', async () => {
    const atoll = near('us');
    const us = regionOf(atoll, 'us');
    const { query } = us;
    const quarantined = rejection('entity_quarantined');
    us.query = (type, body, call) => (call?.session ? Promise.reject(quarantined) : query(type, body, call));
    const { order } = atoll.session();
    await order.query('largest');
    await expect(order.query('largest', { consistency: 'session' })).rejects.toBe(quarantined);
    expect(await order.query('largest')).toMatchObject({ syncing: true });
    expect((await order.followQuery('largest').next()).value).toMatchObject({ syncing: true });
  });

  it('continues with more tokens than one request can carry', async () => {
    const atoll = near('us');
    const tokens: (string | undefined)[] = [];
    for (let orders = 0; orders < 40; orders += 1) {
      const writer = atoll.session();
      await place(writer, `e${orders}`, 'eve');
      tokens.push(writer.token, await atoll.barrier());
    }
    const us = regionOf(atoll, 'us');
    const { readMany } = us;
    const carried: number[] = [];
    us.readMany = (type, ids, call) => {
      carried.push(call?.session?.split(',').length ?? 0);
      return readMany(type, ids, call);
    };
    const session = atoll.session({ token: tokens.join() });
    const ask = () => session.order.query('byCustomer', { where: { customer: 'eve' }, count: true });
    expect((await Promise.all([ask(), ask()])).map(({ count }) => count)).toEqual([40, 40]);
    expect(Math.max(...carried)).toBe(16);
    expect(carried).toHaveLength(Math.ceil(new Set(tokens).size / 16));
  });

  it('reports lost writes once to a session with many tokens, while its live list continues', async () => {
    const atoll = near('us');
    const lost = rejection('session_lost_writes', { session: await atoll.barrier() });
    regionOf(atoll, 'us').readMany = () => Promise.reject(lost);
    const { order } = atoll.session({
      token: Array.from({ length: 32 }, (_, place) => `lost-${place}`).join(),
    });
    expect(await order.followQuery('largest').next()).toMatchObject({ done: false });
    await expect(order.query('largest')).rejects.toBe(lost);
    await expect(order.query('largest')).resolves.toMatchObject({ region: 'us' });
  });

  it('rejects NaN, which JSON would turn into a search for null', async () => {
    const { order } = near('us').session();
    const where = { tags: NaN };
    const rejection = { code: 'invalid_value', message: expect.stringContaining('/where/tags is NaN') };
    await expect(order.query('byTag', { where })).rejects.toMatchObject(rejection);
    await expect(order.followQuery('byTag', { where }).next()).rejects.toMatchObject(rejection);
  });

  it('names the keys of a range if it has another one', async () => {
    const query = near('us')
      .session()
      .order.query('largest', { range: { from: 5 } as never });
    await expect(query).rejects.toThrow("Unknown key 'from'. A range needs gt, gte, lt or lte, or a prefix.");
  });

  it('is rejected by the compiler, and by the region, if it does not fit the schema', async () => {
    const { order, note } = near('us').session();
    const codeOf = (call: Promise<unknown>) => call.catch((error: RequestRejected) => error.code);
    const rejected = [
      // @ts-expect-error an unknown index
      order.query('byCostumer', { where: { customer: 'ann' } }),
      // @ts-expect-error a type without indexes
      note.query('byText'),
      // @ts-expect-error no `where`
      order.query('byCustomer'),
      // @ts-expect-error a missing field
      order.query('byCustomer', { where: {} }),
      // @ts-expect-error a field that the index does not have
      order.query('byCustomer', { where: { customer: 'ann', cents: 1 } }),
      // @ts-expect-error an index without `orderBy`
      order.query('byTag', { where: { tags: 1 }, range: { gt: 1 } }),
      // @ts-expect-error a value of the wrong type
      order.query('byCustomer', { where: { customer: 17 } }),
      // @ts-expect-error a set is found by one element
      order.query('byTag', { where: { tags: [1] } }),
      // @ts-expect-error a bound of the wrong type
      order.query('largest', { range: { gt: '5' } }),
      // @ts-expect-error queries have no such level
      order.query('largest', { consistency: 'strong' }),
      // @ts-expect-error an unknown index
      order.followQuery('byCostumer', { where: { customer: 'ann' } }).next(),
      // @ts-expect-error a missing field
      order.followQuery('byCustomer', { where: {} }).next(),
      // @ts-expect-error a value of the wrong type
      order.followQuery('byCustomer', { where: { customer: 17 } }).next(),
    ];
    expect(await Promise.all(rejected.map(codeOf))).toEqual([
      ...Array<string>(2).fill('unknown_index'),
      ...Array<string>(4).fill('invalid_request'),
      ...Array<string>(3).fill('invalid_value'),
      'level_not_available',
      'unknown_index',
      'invalid_request',
      'invalid_value',
    ]);
    expectTypeOf((await order.query('largest')).count).toEqualTypeOf<undefined>();
    const counted = await order.query('byCustomer', { where: { customer: null }, count: true });
    expectTypeOf(counted.count).toEqualTypeOf<number>();
    expectTypeOf(counted.entities).items.toHaveProperty('value').toHaveProperty('cents').toBeNumber();
  });
});

describe('a list screen', { timeout: 60_000 }, () => {
  const times = <T>(length: number, make: (at: number) => T) => Array.from({ length }, (_, at) => make(at));
  const authorOf = (at: number) => `${at % 110}`.padStart(36, 'a');
  const set = <Field extends string, Value>(field: Field, value: Value) =>
    ({ field, op: 'set', value }) as const;

  beforeAll(async () => {
    const long = 'x'.repeat(4_000);
    await near('us')
      .session()
      .batch([
        {
          type: 'user',
          id: 'reader',
          change: times(100, (at) => ({ field: 'follows', op: 'add', element: authorOf(at) }) as const),
        },
        ...times(
          110,
          (at) =>
            ({
              type: 'user',
              id: authorOf(at),
              change: [set('name', `Author ${at}`), set('bio', long)],
            }) as const,
        ),
        ...times(
          220,
          (at) =>
            ({
              type: 'article',
              id: `${at}`,
              change: [
                set('author', authorOf(at)),
                set('title', 'News'),
                set('body', long),
                set('createdAt', at),
              ],
            }) as const,
        ),
        ...times(
          2_003,
          (at) =>
            ({ type: 'favourite', id: `${at}`, change: set('article', at < 2 ? '209' : '207') }) as const,
        ),
      ]);
  }, 60_000);

  it('gets 20 articles of 100 authors, with names and counts of favourites, in 4 requests and 50 KB', async () => {
    const atoll = near('us');
    const calls = (['read', 'readMany', 'query'] as const).map((name) =>
      vi.spyOn(regionOf(atoll, 'us'), name),
    );
    const [session, bytesBefore] = [atoll.session(), doors.us.bytes];
    const reader = await session.user.read('reader', { select: ['follows'] });
    const page = await session.article.query('byAuthor', {
      in: { author: reader.value!.follows },
      select: ['title', 'author', 'createdAt'],
      order: 'desc',
      limit: 20,
      count: true,
    });
    const [authors, { counts }] = await Promise.all([
      session.user.readMany(
        page.entities.map(({ value }) => value.author!),
        { select: ['name'] },
      ),
      session.favourite.query('byArticle', { in: { article: idsOf(page) }, count: true, limit: 0 }),
    ]);
    expect([idsOf(page), page.count]).toEqual([times(20, (at) => `${209 - at}`), 200]);
    expect(authors.map(({ value }) => value)).toEqual(times(20, (at) => ({ name: `Author ${99 - at}` })));
    expect(counts.slice(0, 3).map(({ count }) => count)).toEqual([2, 0, 2_001]);
    expect(calls.flatMap(({ mock }): unknown[] => mock.calls)).toHaveLength(4);
    expect(doors.us.bytes - bytesBefore).toBeLessThan(50_000);
    expectTypeOf<keyof (typeof page.entities)[0]['value']>().toEqualTypeOf<
      'title' | 'author' | 'createdAt'
    >();
  });

  it('learns which counts have reached their cap', async () => {
    const query = { in: { article: times(100, (at) => `${207 + 2 * at}`) }, count: true, limit: 0 } as const;
    const { counts, count } = await near('us').session().favourite.query('byArticle', query);
    expect([count, ...counts.slice(0, 2)]).toEqual([
      2_003,
      { value: '207', count: 2_000, isCapped: true },
      { value: '209', count: 2, isCapped: false },
    ]);
  });

  it('continues in another region with other values, and finds nothing without values', async () => {
    const session = near('us').session();
    const first = await session.article.query('byAuthor', { in: { author: [1, 2].map(authorOf) }, limit: 2 });
    const { article } = near('eu').session({ token: session.token });
    const second = await article.query('byAuthor', {
      in: { author: [2, 3].map(authorOf) },
      after: first.next,
    });
    expect([first, second].map(idsOf)).toEqual([
      ['1', '2'],
      ['3', '112', '113'],
    ]);
    expect(await article.query('byAuthor', { in: { author: [] }, count: true })).toMatchObject({
      entities: [],
      next: null,
      count: 0,
      counts: [],
    });
  });

  it('follows several values as the value schema changes them', async () => {
    const { article } = near('us').session();
    const list = article.followQuery('byBoth', {
      where: { title: 'Hi' },
      in: { author: ['Ada', 'Bob'] },
      select: ['author'],
    });
    expect((await list.next()).value.entities).toEqual([]);
    await article.change('live', [set('author', 'BOB'), set('title', 'Hi')]);
    expect((await list.next()).value.entities[0].value).toEqual({ author: 'bob' });
  });

  it('follows a change that later reads with `select` have left out', async () => {
    const [{ article }, other] = [near('us').session(), near('us').session()];
    await article.create('00', { author: 'eve', title: 'read' });
    await article.read('00');
    await other.article.update('00', { title: 'left out' });
    const select = ['author'] as const;
    await article.read('00', { select });
    await article.readMany(['00'], { select });
    await article.list({ select, limit: 2 });
    await article.query('byAuthor', { where: { author: 'eve' }, select });
    for await (const { value } of article.follow('00')) return expect(value?.title).toBe('left out');
  });

  it('selects fields in each kind of read', async () => {
    const { article } = near('us').session();
    const read = async (select: readonly 'title'[]) =>
      [
        await article.read('0', { select }),
        await article.readAt('0', { select, at: new Date() }),
        ...(await article.list({ select, limit: 1 })).entities,
        ...(await article.readMany(['0', 'none'], { select })),
      ].map(({ value }) => value);
    expect(await read(['title'])).toEqual([...times(4, () => ({ title: 'News' })), null]);
    expect(await read([])).toEqual([{}, {}, {}, {}, null]);
  });

  it('gets an error that names the wrong part of a query', async () => {
    const { article } = near('us').session();
    const calls = {
      // @ts-expect-error an unknown field
      '/select': () => article.query('byAuthor', { in: { author: [] }, select: ['titel'] }),
      // @ts-expect-error an unknown field
      '/query/select': () => article.read('0', { select: ['titel'] }),
      // @ts-expect-error a field that the index does not have
      '/in/title': () => article.query('byAuthor', { in: { title: ['a'] } }),
      // @ts-expect-error a value of the wrong type
      '/in/author/1': () => article.query('byAuthor', { in: { author: ['a', 1] } }),
      // @ts-expect-error one field twice
      '/where/author': () => article.query('byAuthor', { in: { author: ['a'] }, where: { author: 'a' } }),
      // @ts-expect-error a missing field
      '/where/title': () => article.query('byBoth', { in: { author: ['a'] } }),
      // @ts-expect-error two fields
      '/in': () => article.query('byBoth', { in: { author: ['a'], title: ['a'] } }),
      '/in/author': () => article.followQuery('byAuthor', { in: { author: times(101, authorOf) } }).next(),
      '/limit': () => article.query('byAuthor', { in: { author: [] }, limit: 0 }),
    };
    for (const [path, call] of Object.entries(calls))
      await expect(call()).rejects.toMatchObject({ problem: { errors: [{ path }] } });
  });
});
