import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { IncomingMessage } from 'node:http';
import { beforeAll, describe, expect, expectTypeOf, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { ConflictLists } from '@atoll/engine/reads/conflict-lists.js';
import {
  addWinsSet,
  boundedCounter,
  defineAtoll,
  entity,
  lastWriterWins,
  multiValue,
  text,
} from '@atoll/schema';
import { collect } from '../collect.js';
import { useTwoRegions } from './two-regions.js';

const schema = defineAtoll({
  entities: {
    user: entity({ fields: { name: lastWriterWins(z.string()), bio: lastWriterWins(z.string()) } }),
    article: entity({
      fields: {
        author: lastWriterWins(z.string(), { references: 'user' }),
        editor: lastWriterWins(z.int(), { references: 'user' }),
        createdAt: lastWriterWins(z.int()),
        isPublic: lastWriterWins(z.boolean()),
        title: lastWriterWins(z.string()),
        tags: addWinsSet(z.string()),
        body: text(),
        topic: multiValue(z.string()),
        seats: boundedCounter({ min: 0 }),
      },
      indexes: {
        byAuthor: { by: ['author'], orderBy: 'createdAt' },
        byTitle: { orderBy: 'title' },
        byTopic: { by: ['topic'] },
      },
    }),
    payment: entity({
      fields: { payer: lastWriterWins(z.string(), { references: 'user' }) },
      consistency: 'strong',
    }),
    row: entity({
      fields: {
        rank: lastWriterWins(z.int()),
        shelf: lastWriterWins(z.int()),
        isRare: lastWriterWins(z.boolean()),
      },
      indexes: { byRank: { orderBy: 'rank' }, byShelf: { by: ['shelf'], orderBy: 'rank' } },
    }),
  },
});

const tokens = [
  { name: 'blog', role: 'write', token: 'a'.repeat(32) },
  { name: 'archive', role: 'read', token: 'b'.repeat(32), types: { article: 'read' } },
] as const;
const { servers, client, everywhere, atoll } = useTwoRegions(schema, tokens);
const options = { connectMillis: 30_000 };
const session = () => client('us', options).session();

const authors = Array.from({ length: 250 }, (_, at) => `author-${at}`);
/** Half of them are public, at irregular places. */
const articles = Array.from({ length: 1_000 }, (_, at) => ({
  author: authors[(at * 37) % authors.length] as string,
  createdAt: at,
  isPublic: (at * 7) % 10 < 5,
}));

beforeAll(async () => {
  const outcomes = await session().batch([
    ...[...authors, '7'].map(
      (id) => ({ type: 'user', id, create: { name: `Name ${id}`, bio: 'long' } }) as const,
    ),
    ...articles.map((create, at) => ({ type: 'article', id: `a${at}`, create }) as const),
  ]);
  expect(outcomes.filter(({ ok }) => !ok)).toEqual([]);
}, 60_000);

/** The paths of the HTTP requests that the regions get from now on. */
function recordRequests(): readonly string[] {
  const paths: string[] = [];
  const record = (message: unknown): void =>
    void paths.push((message as { request: IncomingMessage }).request.url ?? '');
  subscribe('http.server.request.start', record);
  onTestFinished(() => void unsubscribe('http.server.request.start', record));
  return paths;
}

describe('include', { timeout: 60_000 }, () => {
  it('makes a filtered feed of 250 authors one call, with 5 requests', async () => {
    const requests = recordRequests();
    const { entities } = await session().article.query('byAuthor', {
      in: { author: authors },
      filter: { isPublic: true },
      order: 'desc',
      limit: 20,
      select: ['createdAt'],
      include: { author: { select: ['name'] } },
    });
    const newest = articles
      .filter(({ isPublic }) => isPublic)
      .reverse()
      .slice(0, 20);
    expect(entities.map(({ value, included }) => [value, included.author?.value])).toEqual(
      newest.map(({ author, createdAt }) => [{ createdAt }, { name: `Name ${author}` }]),
    );
    expect(requests).toEqual([
      '/v1/types',
      ...Array<string>(3).fill('/v1/entities/article/query'),
      '/v1/entities/user/get',
    ]);
    expectTypeOf(entities[0]?.included.author?.value).toEqualTypeOf<
      { readonly name: string | null } | undefined
    >();
  });

  it('reads two fields of one type with one request, and gives each its own fields', async () => {
    const { article } = session();
    await article.create('both', { author: 'author-1', editor: 7 });
    await article.read('both', { include: { author: true } });
    const requests = recordRequests();
    const { included } = await article.read('both', {
      include: { author: { select: ['bio'] }, editor: { select: ['name'] } },
    });
    expect([included.author?.value, included.editor?.value]).toEqual([{ bio: 'long' }, { name: 'Name 7' }]);
    expect(requests).toEqual([expect.stringMatching(/article\/both$|calls\/read$/), '/v1/entities/user/get']);
  });

  it('is null for a field without a value, and for an entity that does not exist or cannot', async () => {
    const writer = session();
    await writer.user.create('gone', { name: 'Gone' });
    await writer.user.delete('gone');
    const missing = ['gone', 'never', '', '..', 'x'.repeat(600), null];
    for (const [at, author] of missing.entries())
      await writer.article.update(`m${at}`, { author, createdAt: 1 });
    const ids = [...missing.map((_, at) => `m${at}`), 'no article'];
    const reads = await writer.article.readMany(ids, { include: { author: true } });
    expect(reads.map(({ included }) => included)).toEqual(ids.map(() => ({ author: null })));
  });

  it('fails the call if the caller may not read the other type', async () => {
    const { article } = client('us', options, tokens[1].token).session();
    expect((await article.list({ limit: 1 })).entities).toHaveLength(1);
    await expect(article.list({ limit: 1, include: { author: true } })).rejects.toMatchObject({
      code: 'permission_denied',
    });
  });

  it('works in a loop over all entities, and in a strong read that stays an input', async () => {
    const writer = session();
    const rows = writer.article.queryAll('byAuthor', {
      where: { author: 'author-2' },
      include: { author: true },
      pageSize: 3,
    });
    expect((await collect(rows)).map(({ included }) => included.author?.id)).toEqual(
      Array(4).fill('author-2'),
    );
    await writer.payment.create('p', { payer: '7' });
    const read = await writer.payment.read('p', { consistency: 'strong', include: { payer: true } });
    expect(read.included.payer?.value.name).toBe('Name 7');
    await writer.payment.update('p', { payer: 'author-1' }, { ifUnchanged: read });
  });

  it('rejects a field without references, and a reference to an unknown type', async () => {
    // @ts-expect-error the field has no references
    await expect(session().article.read('a1', { include: { title: true } })).rejects.toThrow(
      'article.title is not a field with `references`',
    );
    const post = entity({ fields: { author: lastWriterWins(z.string(), { references: 'usr' }) } });
    expect(() => defineAtoll({ entities: { post } })).toThrow(/post\.fields\.author.*"usr"/);
  });
});

describe('a filter', { timeout: 120_000 }, () => {
  it('finds an entity by each of its siblings, and a bounded counter by its value', async () => {
    servers.cut();
    await session().article.update('split', { title: 'split', topic: 'tea', seats: { increment: 3 } });
    await client('eu', options).session().article.create('split', { title: 'split', topic: 'cake' });
    servers.heal();
    const filters = [
      { topic: 'tea' },
      { topic: 'cake' },
      { topic: { ne: 'tea' } },
      { seats: { gt: 2 } },
      { seats: 0 },
    ];
    const [found] = await everywhere(({ article }) =>
      Promise.all(
        filters.map(
          async (filter) =>
            (await article.query('byTitle', { range: { prefix: 'split' }, filter })).entities.length,
        ),
      ),
    );
    expect(found).toEqual([1, 1, 0, 1, 0]);
    const query = { in: { topic: ['tea', null] }, filter: { title: 'split' }, count: true } as const;
    const { counts } = await session().article.query('byTopic', query);
    expect(counts.map(({ count }) => count)).toEqual([1, 0]);
  });

  it.each([
    ['unknown_field', { filter: { titel: 'x' } }],
    ['invalid_value', { filter: { createdAt: '1' } }],
    ['invalid_request', { filter: { body: 'x' } }],
    ['invalid_request', { filter: { tags: 'x' } }],
    ['invalid_request', { filter: { title: { contains: 'x' } } }],
    ['invalid_request', { filter: { title: { like: 'x' } } }],
    ['invalid_request', { range: { prefix: 'a', lt: 'b' } }],
    ['invalid_request', { offset: -1 }],
    ['invalid_request', { offset: 1, limit: 1_001 }],
    ['too_large', { offset: 10_001 }],
  ])('and other options fail with %s: %j', async (code, query) => {
    await expect(session().article.query('byTitle', query as never)).rejects.toMatchObject({ code });
  });
});

describe('a list of conflicts that begins with empty pages', { timeout: 60_000 }, () => {
  beforeAll(async () => {
    servers.cut();
    await session().article.update('disputed', { topic: 'tea' });
    await client('eu', options).session().article.update('disputed', { topic: 'cake' });
    servers.heal();
    await everywhere(({ article }) => article.read('disputed'));
  }, 60_000);

  /** The region ends this many pages before it finds a conflict. */
  function delayConflicts(pages: number): void {
    const page = Reflect.get(ConflictLists.prototype, 'page');
    const spy = vi.spyOn(ConflictLists.prototype, 'page');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementation(async function (this: ConflictLists, query) {
      const passed = Number(query.after ?? 0);
      if (passed < pages) return { conflicts: [], skipped: [], next: `${passed + 1}` };
      return page.call(this, { ...query, after: undefined });
    });
  }

  it('continues to the first conflict in the client', async () => {
    delayConflicts(2);
    expect((await session().article.conflicts({ id: 'disputed' })).conflicts).toMatchObject([
      { field: 'topic' },
    ]);
  });

  it('continues to the first conflict in the CLI', async () => {
    delayConflicts(2);
    const { out } = await atoll('conflicts', 'list', '--type', 'article', '--token', tokens[0].token);
    expect(out).toContain('disputed');
  });

  it('fails at the deadline of the client', async () => {
    delayConflicts(1_000);
    const { article } = client('us', { ...options, timeoutMillis: 1 }).session();
    await expect(article.conflicts()).rejects.toMatchObject({ code: 'deadline_exceeded' });
  });
});

describe('a filter with 12,400 entities before its first match', { timeout: 120_000 }, () => {
  const rare = { filter: { isRare: true } };
  const matches = ['r12400', 'r12401', 'r12499'];
  const idsOf = (entities: readonly { readonly id: string }[]) => entities.map(({ id }) => id);
  const rowsWithin = (timeoutMillis: number) => client('us', { ...options, timeoutMillis }).session().row;
  const hourMillis = 3_600_000;

  beforeAll(async () => {
    await session().batch(
      Array.from({ length: 12_500 }, (_, rank) => ({
        type: 'row',
        id: `r${rank}`,
        create: { rank, shelf: 0, isRare: matches.includes(`r${rank}`) },
      })),
    );
  }, 120_000);

  it('fills its page', async () => {
    const row = rowsWithin(hourMillis);
    const first = await row.query('byRank', { ...rare, limit: 2 });
    expect(idsOf(first.entities)).toEqual(matches.slice(0, 2));
    expect(await row.query('byRank', { ...rare, after: first.next })).toMatchObject({
      entities: [{ id: 'r12499' }],
      next: null,
    });
  });

  it('fills its page for 150 values of `in`', async () => {
    const shelf = Array.from({ length: 150 }, (_, at) => at);
    const { entities } = await rowsWithin(hourMillis).query('byShelf', { ...rare, in: { shelf } });
    expect(idsOf(entities)).toEqual(matches);
  });

  it('skips and counts its matches', async () => {
    const { entities, count } = await rowsWithin(hourMillis).query('byRank', {
      ...rare,
      offset: 2,
      count: true,
    });
    expect([idsOf(entities), count]).toEqual([['r12499'], 3]);
  });

  it('counts at most 10,000 matches', async () => {
    const row = rowsWithin(hourMillis);
    const counting = { count: true, limit: 0 } as const;
    expect((await row.query('byRank', { ...counting, filter: {} })).count).toBe(10_000);
    await expect(row.query('byRank', { ...counting, filter: { isRare: false } })).rejects.toMatchObject({
      code: 'too_large',
    });
  });

  it.each([{}, { offset: 1 }, { count: true }])('fails at the deadline: %j', async (more) => {
    await expect(rowsWithin(1).query('byRank', { ...rare, ...more })).rejects.toMatchObject({
      code: 'deadline_exceeded',
      message: expect.stringContaining('queryAll') as string,
    });
  });

  it('has no deadline in a loop over all entities', async () => {
    expect(idsOf(await collect(rowsWithin(1).queryAll('byRank', rare)))).toEqual(matches);
  });
});

it(
  'a loop over 250 values keeps the rows of their requests for the next pages',
  { timeout: 60_000 },
  async () => {
    const requests = recordRequests();
    const all = await collect(
      session().article.queryAll('byAuthor', {
        in: { author: authors },
        range: { gte: 2 },
        select: ['createdAt'],
      }),
    );
    expect(all.map(({ value }) => value.createdAt)).toEqual(
      articles.slice(2).map(({ createdAt }) => createdAt),
    );
    expect(requests).toHaveLength(10);
  },
);

it('a live list with a prefix shows a new entity', { timeout: 60_000 }, async () => {
  const { article } = client('us', { ...options, refreshMillis: 3_600_000 }).session();
  const list = article.followQuery('byTitle', { range: { prefix: 'live' } });
  onTestFinished(async () => void (await list.return()));
  expect((await list.next()).value).toMatchObject({ entities: [] });
  await session().article.create('live', { title: 'lively' });
  expect((await list.next()).value).toMatchObject({ entities: [{ id: 'live' }] });
});
