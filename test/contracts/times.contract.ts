import type { ClientBase } from 'pg';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { z } from 'zod';
import type { AtollClient, Session } from '@atoll/client';
import { createRegionClient } from '@atoll/client/admin';
import { combineRegions } from '@atoll/client/internal';
import { addWinsSet, defineAtoll, entity, lastWriterWins, multiValue, orderedStatus } from '@atoll/schema';
import { apiServerStartMillisMax, type MemoryApiServers } from '../api/memory-api-servers.js';
import { collect } from '../collect.js';
import { SeededRandom } from '../simulation/harness/seeded-random.js';

const [may, june] = ['2026-05-01T00:00:00Z', '2026-06-01T00:00:00Z'];

function schemaWith(time: z.ZodType<string, string>) {
  const visit = entity({
    fields: {
      at: lastWriterWins(time.nullable()),
      due: lastWriterWins(time, { default: may }),
      seen: multiValue(time),
      slots: addWinsSet(time),
      until: lastWriterWins(z.union([time, z.literal('never')])),
      text: lastWriterWins(z.string()),
      state: orderedStatus(['placed', 'paid', 'shipped', 'delivered']),
    },
    indexes: {
      byTime: { orderBy: 'at' },
      byDue: { by: ['state', 'due'], orderBy: 'at' },
      bySeen: { by: ['seen'], orderBy: 'at' },
      bySlot: { by: ['slots'], orderBy: 'at' },
      byText: { by: ['text'], orderBy: 'until' },
    },
  });
  const shift = entity({
    fields: {
      local: lastWriterWins(z.iso.datetime({ local: true })),
      clock: lastWriterWins(z.iso.time()),
      day: lastWriterWins(z.iso.date()),
      pause: lastWriterWins(z.iso.duration()),
    },
    indexes: { local: { orderBy: 'local' }, clock: { orderBy: 'clock' }, day: { orderBy: 'day' } },
  });
  return defineAtoll({ entities: { visit, order: visit, shift } });
}

/** eu runs an earlier release, in which the times are any strings. */
export const timesSchemas = { us: schemaWith(z.iso.datetime({ offset: true })), eu: schemaWith(z.string()) };
type Schema = typeof timesSchemas.us;

const random = new SeededRandom(11);
const instants = [may, june, '1970-01-01T00:00:00Z', '2024-02-29T23:30:00Z', '0099-12-31T23:59:59Z'].flatMap(
  (time) => [-1, 0, 1, 500, 3_600_000].map((millis) => Date.parse(time) + millis),
);

function anyTime(): string {
  const minutes = random.pick([0, 0, 120, -30, 345, -720, 1_439, -1_439]);
  const local = new Date(random.pick(instants) + minutes * 60_000).toISOString().slice(0, -1);
  const offset = (minutes < 0 ? '-' : '+') + new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  const digits = random.pick([local, `${local}000`, local.replace(/\.?0+$/, '')]);
  return digits + (minutes === 0 ? random.pick(['Z', offset]) : offset);
}

const notTimes = ['', 'soon', '2026-05-15', '2026-05-15T00:00:00', '2026-02-30T00:00:00Z'];
const extremes = ['0000-01-01T00:00:00+01:00', '0000-02-29T00:00:00Z', '9999-12-31T23:59:59-05:00'];
const visits = [null, ...notTimes, ...extremes, ...Array.from({ length: 80 }, anyTime)].map((at, place) => ({
  id: `v${100 + place}`,
  millis: at === null || notTimes.includes(at) ? NaN : Date.parse(at),
  fields: { at, due: random.chance(0.2) ? null : anyTime(), seen: anyTime(), slots: [anyTime(), anyTime()] },
}));
type Visit = (typeof visits)[number];
const inOrder = visits.filter(({ millis }) => !Number.isNaN(millis)).sort((a, b) => a.millis - b.millis);

const operators = {
  gt: { sql: '>', signs: [1] },
  gte: { sql: '>=', signs: [0, 1] },
  lt: { sql: '<', signs: [-1] },
  lte: { sql: '<=', signs: [-1, 0] },
};
const idsOf = (rows: readonly { readonly id: string }[]): string[] => rows.map(({ id }) => id);
const isSame = (a: string, b: string): boolean => Date.parse(a) === Date.parse(b);

/**
 * Queries on times against a scan of the same data with `Date.parse`.
 *
 * @param start two regions with `timesSchemas`, and a connection to the views of us if it has them
 */
export function timesContract(start: () => Promise<{ servers: MemoryApiServers; sql?: ClientBase }>): void {
  let servers: MemoryApiServers;
  let sql: ClientBase | undefined;
  let session: Session<Schema>;
  const clients: AtollClient<Schema>[] = [];
  const patient = { consistency: 'session', maxWaitMillis: 30_000 } as const;

  async function connect(region: string): Promise<AtollClient<Schema>> {
    const regions = [createRegionClient({ region, url: (await servers.listen(region)).base })];
    // No refresh of a live list may hide a missed notification.
    const timing = { connectMillis: 30_000, timeoutMillis: 60_000, refreshMillis: 3_600_000 };
    const client = combineRegions<Schema>(regions, { nearest: region, ...timing });
    clients.push(client);
    return client;
  }

  beforeAll(async () => {
    ({ servers, sql } = await start());
    const writer = (await connect('eu')).session();
    const outcomes = await writer.batch(
      visits.map(({ id, fields }) => ({ type: 'visit', id, create: fields })),
    );
    expect(outcomes.filter(({ ok }) => !ok)).toEqual([]);
    session = (await connect('us')).session({ token: writer.token });
    await session.order.create('may', { at: new Date(may).toISOString(), text: may, until: may });
    await session.order.create('june', { at: new Date(june).toISOString(), text: may, until: 'never' });
    await session.shift.create('may', { local: '2026-05-01T00:00:00', clock: '09:00', day: '2026-05-01' });
    await session.shift.create('june', { local: '2026-06-01T00:00', clock: '17:00:00.5', day: '2026-06-01' });
  }, 2 * apiServerStartMillisMax);
  afterAll(async () => {
    for (const client of clients) client.close();
    await servers?.stop();
  }, apiServerStartMillisMax);

  it('finds May between the first of May and the first of June', async () => {
    for (const range of [
      { gte: may, lt: june },
      { gte: new Date(may), lt: new Date(june) },
      { gte: '2026-05-01T02:00:00.000000+02:00', lt: '2026-05-31 19:00-05' },
      { gte: '2026-05-01T02:00:00+02:00[Europe/Berlin]', lt: '2026-06-01T00:00:00+00:00[UTC][u-ca=roc]' },
    ])
      for (const query of [{ range }, { filter: { at: range } }, { filter: { until: range } }])
        expect(idsOf((await session.order.query('byTime', { ...query, ...patient })).entities)).toEqual([
          'may',
        ]);
  });

  it('gives the rows of a scan, and of the view, for random queries', async () => {
    const { visit } = session;
    for (let round = 0; round < 25; round += 1) {
      const sides = random.pick([['gt'], ['gte'], ['lt'], ['lte'], ['gte', 'lt'], ['gt', 'lte']] as const);
      const bounds = sides.map((side) => ({ side, time: anyTime(), ...operators[side] }));
      const range = Object.fromEntries(
        bounds.map(({ side, time }) => [side, random.chance(0.3) ? new Date(time) : time]),
      );
      const order = random.pick(['asc', 'desc'] as const);
      const inRange = (order === 'asc' ? inOrder : inOrder.toReversed()).filter(({ millis }) =>
        bounds.every(({ time, signs }) => signs.includes(Math.sign(millis - Date.parse(time)))),
      );
      const sqlTime = (time: string): string => `timestamptz '${new Date(time).toISOString()}'`;
      const check = async (
        rows: AsyncIterable<{ readonly id: string }>,
        matches: (fields: Visit['fields']) => boolean,
        condition: string,
      ): Promise<void> => {
        const expected = idsOf(inRange.filter(({ fields }) => matches(fields)));
        const where = [condition, ...bounds.map((one) => `at ${one.sql} ${sqlTime(one.time)}`)].join(' and ');
        expect(idsOf(await collect(rows)), where).toEqual(expected);
        const view = await sql?.query(
          `select id from atoll_data.visit where ${where} order by at ${order}, id ${order}`,
        );
        if (view) expect(idsOf(view.rows), `the view, where ${where}`).toEqual(expected);
      };
      const page = { order, pageSize: 30, ...patient };
      const [key, keys] = [anyTime(), [anyTime(), anyTime(), may, new Date(may).toISOString()]];
      const inIndex = (name: string): string => `id = any (atoll_data.ids('visit', '${name}', '["${key}"]'))`;
      await check(visit.queryAll('byTime', { ...page, range }), () => true, 'true');
      await check(
        visit.queryAll('byTime', { ...page, filter: { at: range, due: { ne: key } } }),
        ({ due }) => !isSame(due ?? may, key),
        `due <> ${sqlTime(key)}`,
      );
      await check(
        visit.queryAll('byDue', { ...page, range, where: { state: 'placed' }, in: { due: keys } }),
        ({ due }) => keys.some((one) => isSame(due ?? may, one)),
        `due in (${keys.map(sqlTime).join()})`,
      );
      for (const rows of [
        visit.queryAll('bySeen', { ...page, range, where: { seen: key } }),
        visit.queryAll('byTime', { ...page, range, filter: { seen: key } }),
      ])
        await check(rows, ({ seen }) => isSame(seen, key), inIndex('bySeen'));
      for (const rows of [
        visit.queryAll('bySlot', { ...page, range, where: { slots: key } }),
        visit.queryAll('byTime', { ...page, range, filter: { slots: { contains: key } } }),
      ])
        await check(rows, ({ slots }) => slots.some((one) => isSame(one, key)), inIndex('bySlot'));
    }
  });

  it('compares a bound that has microseconds with the microseconds of its millisecond', async () => {
    // In the order of the index: by millisecond, and then by id.
    const fractions = ['122999', '1235', '123', '123100', '123099999', '124000', '124001', '125'];
    const rows = fractions.map((digits, place) => ({
      id: `fine${place}`,
      exact: Number(`0.${digits}`),
      digits,
    }));
    const due = '2031-01-01T00:00:00Z';
    for (const { id, digits } of rows)
      await session.order.create(id, { at: `2031-01-01T02:00:00.${digits}+02:00`, due });
    const single = ['1231', '123000', '123500', '124000001'].flatMap((digits) =>
      Object.keys(operators).map((side) => ({ [side]: digits })),
    );
    for (const bounds of [
      ...single,
      { gt: '1231', lt: '124001' },
      { gte: '1231', lte: '1234' },
      { gt: '1235', lt: '1231' },
    ]) {
      const sides = Object.entries(bounds) as [keyof typeof operators, string][];
      const range = Object.fromEntries(
        sides.map(([side, digits]) => [side, `2031-01-01T00:00:00.${digits}Z`]),
      );
      const expected = idsOf(
        rows.filter(({ exact }) =>
          sides.every(([side, digits]) =>
            operators[side].signs.includes(Math.sign(exact - Number(`0.${digits}`))),
          ),
        ),
      );
      const where = { state: 'placed', due } as const;
      for (const query of [
        { where, range },
        { where, filter: { at: range } },
        { where: { state: 'placed' }, in: { due: [due] }, range },
      ] as never[]) {
        const base: object = query;
        const first = await session.order.query('byDue', {
          ...base,
          count: true,
          limit: 1,
          ...patient,
        } as never);
        expect([idsOf(first.entities), first.count], JSON.stringify(query)).toEqual([
          expected.slice(0, 1),
          expected.length,
        ]);
        const all = session.order.queryAll('byDue', {
          ...base,
          order: 'desc',
          pageSize: 2,
          ...patient,
        } as never);
        expect(idsOf(await collect(all))).toEqual(expected.toReversed());
      }
    }
    for (const { id } of rows) await session.order.delete(id);
  });

  it('counts all spellings of a time, but only one spelling of another string', async () => {
    const keys = [may, '2026-05-01T02:00:00+02:00', '2026-05-01T02:00:00+02:00[Europe/Berlin]'];
    const count = visits.filter(({ fields }) => isSame(fields.due ?? may, may)).length;
    for (const filter of [{}, { state: 'placed' }] as const) {
      const query = { filter, count: true, ...patient } as const;
      const times = await session.visit.query('byDue', {
        ...query,
        where: { state: 'placed' },
        in: { due: keys },
      });
      expect(times).toMatchObject({ count, counts: keys.map((value) => ({ value, count })) });
      const texts = await session.order.query('byText', { ...query, in: { text: keys } });
      expect(texts.counts).toMatchObject([{ count: 2 }, { count: 0 }, { count: 0 }]);
    }
  });

  it('keeps the spellings in a set, and finds it while one of them is left', async () => {
    const slots = [may, '2026-05-01T02:00:00.0009+02:00'];
    const found = async () =>
      (await session.order.query('bySlot', { where: { slots: may }, ...patient })).entities;
    await session.order.create('set', { slots });
    expect(await found()).toMatchObject([{ value: { slots } }]);
    await session.order.change('set', { field: 'slots', op: 'remove', element: may });
    expect(await found()).toMatchObject([{ value: { slots: slots.slice(1) } }]);
  });

  it('shows an entity that enters a live list with another spelling', async () => {
    const range = { gte: new Date('2030-01-01T00:00:00Z'), lt: '2030-01-01T00:00:01Z' };
    const list = session.order.followQuery('bySeen', { where: { seen: june }, range });
    expect((await list.next()).value).toMatchObject({ entities: [] });
    await session.order.create('live', {
      at: '2029-12-31T23:00:00-01:00',
      seen: '2026-06-01T02:00:00+02:00',
    });
    for await (const { entities } of list) if (idsOf(entities).includes('live')) break;
  });

  it.each([
    { range: { prefix: '2026-05' } },
    { range: { lte: '2026-05-01' } },
    { range: { gte: new Date(NaN) } },
    { filter: { at: { gte: '2026-05-01T00:00:00' } } },
  ])('rejects %j, which is no instant', async (query) => {
    await expect(session.order.query('byTime', query)).rejects.toMatchObject({ code: 'invalid_value' });
  });

  it.each([
    ['local', { gte: '2026-05-01T00:00:00.000', lt: '2026-06-01T00:00:00' }],
    ['local', { gte: new Date(may), lt: new Date(june) }],
    ['clock', { gte: '09:00:00', lt: '17:00:00.5000' }],
    ['day', { gte: '2026-05-01', lt: '2026-06' }],
  ] as const)('compares the field %s, which has no zone, with %j', async (field, range) => {
    for (const query of [{ range }, { filter: { [field]: range } }])
      expect(idsOf((await session.shift.query(field, { ...query, ...patient })).entities)).toEqual(['may']);
  });

  it.each(['day', 'clock'] as const)('rejects a Date for the field %s, which has no zone', async (field) => {
    const range = { gte: new Date(may) };
    for (const query of [{ range }, { filter: { [field]: range } }])
      await expect(session.shift.query(field, query)).rejects.toMatchObject({ code: 'invalid_value' });
  });

  it('rejects a bound for a duration', async () => {
    const page = session.shift.query('day', { filter: { pause: { gte: 'PT2H' } } });
    await expect(page).rejects.toThrow("The field 'pause' has durations");
  });

  it('rejects a bound for a status', async () => {
    // @ts-expect-error a status has no bounds
    const page = session.order.query('byTime', { filter: { state: { gte: 'paid' } } });
    await expect(page).rejects.toThrow("The status 'state' supports only eq and ne");
  });
}
