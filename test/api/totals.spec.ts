import { expect, expectTypeOf, it } from 'vitest';
import { z } from 'zod';
import {
  addWinsSet,
  boundedCounter,
  counter,
  defineAtoll,
  entity,
  lastWriterWins,
  multiValue,
  text,
} from '@atoll/schema';
import { useTwoRegions } from './two-regions.js';

const fields = {
  title: lastWriterWins(z.string().toLowerCase()),
  stars: lastWriterWins(z.number().nullable()),
  weight: lastWriterWins(z.int(), { default: 1 }),
  likes: counter(),
  seats: boundedCounter({ min: 0 }),
};
const rating = entity({
  fields,
  indexes: {
    byTitle: { by: ['title'], orderBy: 'stars', totals: ['stars'] },
    others: { by: ['title'], totals: ['weight', 'likes', 'seats'] },
    plain: { by: ['title'] },
  },
});
const visit = entity({ fields: { likes: counter() }, indexes: { all: { totals: [] } } });
const schema = defineAtoll({ entities: { rating, visit } });
const { servers, client, everywhere, atoll } = useTwoRegions(schema);

it('counts a double click once, and is equal in both regions after a partition', async () => {
  const [ada, bob] = [client('us').session(), client('eu').session()];
  const film = { where: { title: 'Film' } };
  expect(await ada.rating.totals('byTitle', film)).toEqual({ count: 0, sums: { stars: 0 } });
  await Promise.all(
    Array.from({ length: 10 }, () => ada.rating.update('ada:film', { title: 'film', stars: 0.1 })),
  );
  expect(await ada.rating.totals('byTitle', film)).toEqual({ count: 1, sums: { stars: 0.1 } });

  servers.cut();
  await ada.rating.update('bob:film', { title: 'film', stars: 0.2 });
  await bob.rating.update('bob:film', { title: 'film', stars: 0.2 });
  await bob.rating.update('cy:film', { title: 'film', stars: 3 });
  await bob.rating.update('cy:film', { title: 'other' });
  await ada.rating.update('di:film', { title: 'film', stars: 4 });
  await ada.rating.delete('di:film');
  servers.heal();
  const total = { count: 2, sums: { stars: 0.3 } };
  expect(await everywhere((session) => session.rating.totals('byTitle', film))).toEqual([total, total]);
});

it('says when a region is missing writes of the session', async () => {
  const ada = client('us').session();
  servers.cut();
  await ada.rating.update('late', { title: 'late', stars: 1 });
  const moved = client('eu').session({ token: ada.token });
  const query = { where: { title: 'late' }, maxWaitMillis: 50 };
  expect(await moved.rating.totals('byTitle', query)).toEqual({
    count: 0,
    sums: { stars: 0 },
    syncing: true,
  });
});

it('adds what reads show: defaults, counters and units, and 0 for null', async () => {
  const session = client('us').session();
  await session.rating.create('a', { title: 'sums', likes: 2, seats: { increment: 5 } });
  await session.rating.create('b', { title: 'sums', likes: -3, weight: 10, stars: null });
  const total = await session.rating.totals('others', { where: { title: 'sums' } });
  expect(total).toEqual({ count: 2, sums: { weight: 11, likes: -1, seats: 5 } });
  expectTypeOf<keyof typeof total.sums>().toEqualTypeOf<'weight' | 'likes' | 'seats'>();
  expect(await session.rating.totals('byTitle', { where: { title: 'sums' } })).toEqual({
    count: 2,
    sums: { stars: 0 },
  });
  await session.visit.create('v', {});
  expect(await session.visit.totals('all')).toEqual({ count: 1, sums: {} });
});

it('rounds a sum beyond 2^53 once', async () => {
  const session = client('us').session();
  for (const id of ['x', 'y', 'z'])
    await session.rating.create(id, { title: 'large', stars: Number.MAX_SAFE_INTEGER });
  const { sums } = await session.rating.totals('byTitle', { where: { title: 'large' } });
  expect(sums.stars).toBe(Number(3n * BigInt(Number.MAX_SAFE_INTEGER)));
});

it('returns one total for each of many values, in their order', async () => {
  const session = client('us').session();
  await session.rating.create('many', { title: 't149', stars: 2 });
  const titles = [...Array.from({ length: 250 }, (_, at) => `T${at}`), 'T149'];
  const totals = await session.rating.totals('byTitle', { in: { title: titles } });
  expectTypeOf(totals[0]!.value).toEqualTypeOf<string | null>();
  expect(totals).toEqual(
    titles.map((value) => ({
      value,
      count: Number(value === 'T149'),
      sums: { stars: value === 'T149' ? 2 : 0 },
    })),
  );
  expect(await session.rating.totals('byTitle', { in: { title: [] } })).toEqual([]);
});

it('rejects what no total can answer', async () => {
  const { rating: ratings } = client('us').session();
  const where = { title: 'film' };
  const calls = [
    // @ts-expect-error The index has no totals.
    () => ratings.totals('plain', { where }),
    // @ts-expect-error No range.
    () => ratings.totals('byTitle', { where, range: { gte: 3 } }),
    // @ts-expect-error No filter.
    () => ratings.totals('byTitle', { where, filter: { stars: 3 } }),
    // @ts-expect-error The key is missing.
    () => ratings.totals('byTitle'),
    // @ts-expect-error The key is undefined.
    () => ratings.totals('byTitle', { where: { title: undefined } }),
    // @ts-expect-error No page.
    () => ratings.totals('byTitle', { where, limit: 3 }),
  ];
  for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'invalid_request' });
});

it('fails until the index is built', async () => {
  const release = servers.holdIndexes('us');
  const { code, err } = await atoll(
    'query',
    'visit',
    'all',
    '--totals',
    '--region',
    'us',
    '--max-wait',
    '50',
  );
  release();
  expect([code, err]).toEqual([
    expect.toSatisfy((exit) => exit !== 0),
    expect.stringContaining('still building'),
  ]);
});

it('shows totals in the CLI', async () => {
  await client('us').session().rating.create('cli', { title: 'cli', stars: 4.5 });
  const query = ['query', 'rating', 'byTitle', '--totals', '--region', 'us'];
  expect((await atoll(...query, '--where', 'title=cli')).out).toMatch(/count +sum of stars\n1 +4.5\n/);
  expect((await atoll(...query, '--in', 'title=cli', 'title=none')).out).toMatch(
    /"cli" +1 +4.5\n"none" +0 +0\n/,
  );
});

it.each([
  [{ totals: ['title'] }, 'not numbers'],
  [{ totals: ['any'] }, 'not numbers'],
  [{ totals: ['body'] }, 'totals needs'],
  [{ totals: ['choice'] }, 'totals needs'],
  [{ totals: ['missing'] }, 'the fields are'],
  [{ totals: ['stars', 'stars'] }, 'different fields'],
  [{ totals: 'stars' }, 'a list'],
  [{ by: ['tags'], totals: [] }, 'several values'],
  [{ by: ['choice'], totals: [] }, 'several values'],
])('rejects the index %j', (index, reason) => {
  const all = {
    ...fields,
    any: lastWriterWins(),
    body: text(),
    choice: multiValue(z.int()),
    tags: addWinsSet(),
  };
  const define = () =>
    defineAtoll({ entities: { bad: entity({ fields: all, indexes: { index: index as never } }) } });
  expect(define).toThrow(reason);
  // @ts-expect-error The compiler rejects a field that is no number.
  entity({ fields, indexes: { index: { totals: ['title'] } } });
});
