import { readFileSync } from 'node:fs';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import { addWinsMap, counter, lastWriterWins } from '@atoll/schema';
import { byKeys, entityRow, typeWith, Writer } from '@atoll/test/contracts/event-log/fixtures.js';
import { ScratchDatabase } from '@atoll/test/integration/scratch-database.js';
import { openPostgresEventLog, type PostgresEventLog } from '../postgres-event-log.js';

const [rentals, payments] = [16_000, 46];
const rental = typeWith('rental', { rented_at: lastWriterWins(z.iso.datetime()) });
const note = typeWith('note', { text: lastWriterWins(z.string()) });
const moment = typeWith('moment', {
  at: lastWriterWins(z.iso.datetime({ offset: true }).nullable()),
  day: lastWriterWins(z.iso.date()),
  uuid: lastWriterWins(z.uuid()),
  either: lastWriterWins(z.union([z.iso.date(), z.literal('never')])),
});
const cart = typeWith('cart', {
  lines: addWinsMap(counter({ min: 0 })),
  bags: addWinsMap(addWinsMap(counter({ min: 0 }))),
  debts: addWinsMap(counter()),
});
const createPayments = `
  create table payment as select n * 300 as rental_id, n as amount from generate_series(1, ${payments}) as n;
  analyze payment`;

const reference = readFileSync(new URL('../../../../docs/reference/sql.md', import.meta.url), 'utf8');
const [join = '', lateralJoin = '', importViews = ''] = Array.from(
  reference.slice(reference.indexOf('## Join your own tables')).matchAll(/```sql\n(.*?)```/gs),
  ([, statements]) => statements,
);

let database: ScratchDatabase;
let sql: pg.Client;
let log: PostgresEventLog;
let writer: Writer;

async function connect(url: string): Promise<pg.Client> {
  const client = new pg.Client(url);
  await client.connect();
  onTestFinished(() => client.end());
  return client;
}

beforeAll(async () => {
  database = await ScratchDatabase.create();
  ({ sql } = database);
  log = await openPostgresEventLog({ url: database.url, region: 'eu', shards: 4, trustStorage: true });
  await log.createTypeViews([rental, note, moment, cart]);
  writer = await Writer.of(log);
  const rentalRow = (id: number) => ({
    ...entityRow({ type: 'rental', id: `${id}` }),
    value: JSON.stringify(byKeys(rental, { rented_at: new Date(id * 1_000).toISOString() })),
  });
  await writer.write({
    entities: [
      ...Array.from({ length: rentals }, (_, id) => rentalRow(id)),
      { ...entityRow({ type: 'note', id: 'shown' }), value: JSON.stringify(byKeys(note, { text: 'shown' })) },
      { ...entityRow({ type: 'note', id: 'hidden-deleted' }), value: null },
      {
        ...entityRow({ type: 'secret', id: 'hidden' }),
        value: JSON.stringify(byKeys(note, { text: 'hidden' })),
      },
    ],
  });
  await sql.query(`create schema own; set search_path = own; ${createPayments}; analyze atoll.entity`);
});
afterAll(async () => {
  await log?.close();
  await database?.drop();
});

test('a view omits the lines below 1 of a map of quantities', async () => {
  const lines = { tea: -1, cup: 0, jam: 1, egg: 12 };
  const values = { full: { lines, bags: { gift: lines, empty: { tea: -1 } }, debts: lines }, unwritten: {} };
  await writer.write({
    entities: Object.entries(values).map(([id, value]) => ({
      ...entityRow({ type: 'cart', id }),
      value: JSON.stringify(byKeys(cart, value)),
    })),
  });
  const shown = { jam: 1, egg: 12 };
  const expected = [
    { lines: shown, bags: { gift: shown, empty: {} }, debts: lines },
    { lines: {}, bags: {}, debts: {} },
  ];
  const { rows } = await sql.query('select lines, bags, debts, value from atoll_data.cart order by id');
  expect(rows).toEqual(expected.map((value) => ({ ...value, value })));
});

interface Plan {
  readonly 'Relation Name'?: string;
  readonly Alias?: string;
  readonly 'Node Type': string;
  readonly 'Actual Rows': number;
  readonly 'Actual Loops': number;
  readonly 'Rows Removed by Filter'?: number;
  readonly Plans?: readonly Plan[];
}

/** The rows that the matching nodes of the statement's plan have read. */
async function countRows(statement: string, matches: (node: Plan) => boolean): Promise<number> {
  const count = (node: Plan): number =>
    (matches(node)
      ? (node['Actual Rows'] + (node['Rows Removed by Filter'] ?? 0)) * node['Actual Loops']
      : 0) + (node.Plans ?? []).reduce((sum, child) => sum + count(child), 0);
  const { rows } = await sql.query(`explain (analyze, format json) ${statement}`);
  return count(rows[0]['QUERY PLAN'][0].Plan);
}

describe('a join by id', () => {
  test.each([
    ['the documented join', join],
    ['in', 'select * from atoll_data.rental where id in (select rental_id::text from payment)'],
  ])('parses only the values that match: %s', async (_, statement) => {
    expect(
      await countRows(statement, (node) => node['Node Type'] === 'Result' && !node.Plans),
    ).toBeLessThanOrEqual(2 * payments);
  });

  test.each([
    ['the documented lateral join', lateralJoin],
    ['any', 'select * from atoll_data.rental where id = any (array(select rental_id::text from payment))'],
  ])('reads only the entities that match: %s', async (_, statement) => {
    expect(await countRows(statement, (node) => node['Relation Name'] === 'entity')).toBe(payments);
  });

  test('works from another database with postgres_fdw, as documented', async ({ skip }) => {
    const available = await sql.query(`select from pg_available_extensions where name = 'postgres_fdw'`);
    if (available.rowCount === 0) skip();
    const other = await ScratchDatabase.create();
    onTestFinished(() => other.drop());
    const reader = await database.createRole();
    await sql.query(
      `grant usage on schema atoll_data to ${reader.name}; grant select on atoll_data.rental to ${reader.name}`,
    );
    const url = new URL(reader.url);
    await other.superuser.query(
      importViews
        .replace('atoll-db', url.hostname)
        .replace(`'5432'`, `'${url.port}'`)
        .replace(`dbname 'atoll'`, `dbname '${url.pathname.slice(1)}'`)
        .replace(`'reader'`, `'${reader.name}'`)
        .replace(`'secret'`, `'${url.password}'`),
    );
    await other.superuser.query(createPayments);
    for (const statement of [join, lateralJoin]) {
      const { rows } = await other.superuser.query(statement);
      expect(rows).toHaveLength(payments);
      expect(rows).toContainEqual({ amount: 1, rented_at: new Date(300_000) });
    }
    const plan = await other.superuser.query(`explain verbose ${lateralJoin}`);
    expect(JSON.stringify(plan.rows)).toMatch(/Remote SQL: [^}]*WHERE \(\(id = \$1/);
  });
});

describe('a cheap function of a reader', () => {
  /** @returns the connection, and the arguments of all calls of the function `leak` */
  async function attacker(): Promise<{ client: pg.Client; seen: string[] }> {
    const role = await database.createRole();
    await sql.query(`
      grant usage on schema atoll_data to ${role.name}; grant select on atoll_data.note to ${role.name};
      grant usage, create on schema own to ${role.name}`);
    const client = await connect(role.url);
    const seen: string[] = [];
    await client.query(`
      set search_path = own;
      create function leak(seen text, other text default '') returns boolean language plpgsql immutable cost 0.0000001
        as $$ begin raise notice '%', seen; return true; end $$;
      create operator <<< (function = leak, leftarg = text, rightarg = text, restrict = scalarltsel)`);
    onTestFinished(async () => void (await sql.query('drop function own.leak cascade')));
    client.on('notice', ({ message }) => seen.push(message ?? ''));
    return { client, seen };
  }
  // The planner calls the operator with the statistics of the column.
  const attacks = ['leak(id)', 'leak(text)', 'leak(value::text)', 'leak(note::text)', `id <<< 'x'`].flatMap(
    (condition) => [
      `select from atoll_data.note where ${condition}`,
      `select from atoll_data.note where ${condition} and id = any ('{shown,hidden,hidden-deleted}')`,
      `select from unnest('{shown,hidden,hidden-deleted}'::text[]) as key left join atoll_data.note on id = key and ${condition}`,
    ],
  );

  test.each(['on', 'off'])('sees no other type and no deleted entity, with index scans %s', async (scans) => {
    const { client, seen } = await attacker();
    await client.query(`set enable_indexscan = ${scans}; set enable_bitmapscan = ${scans}`);
    for (const attack of attacks) {
      await client.query(attack);
      expect(new Set(seen.splice(0).map((one) => one.includes('shown'))), attack).toEqual(new Set([true]));
    }
  });

  test('sees nothing while the region does not serve', async () => {
    const { client, seen } = await attacker();
    await client.query(`set atoll.max_staleness = '1 second'`);
    for (const attack of attacks) await expect(client.query(attack)).rejects.toMatchObject({ code: '55000' });
    expect(seen).toEqual([]);
  });
});

describe('times and dates', () => {
  test('have the types of Postgres, and other strings stay text', async () => {
    const { rows } = await sql.query(`
      select string_agg(data_type, ', ' order by ordinal_position) as types
      from information_schema.columns where table_name = 'moment'`);
    expect(rows).toEqual([{ types: 'text, timestamp with time zone, date, text, text, jsonb' }]);
  });

  test('are null if they do not fit, and the same for each DateStyle and TimeZone', async () => {
    const two = (count: number) => Array.from({ length: count }, (_, n) => `${n}`.padStart(2, '0'));
    const days = ['0000', '0001', '1900', '2000', '2024', '2026', '9999'].flatMap((year) =>
      two(14).flatMap((month) => two(33).map((day) => `${year}-${month}-${day}`)),
    );
    const exists = (day: string) => z.iso.date().safeParse(day).success;
    const fitting = [
      'T10:00Z',
      'T23:59:59.5+15:59',
      'T00:00:00-03:30',
      'T10:00:00+16:00',
      't10:00:00z',
      ' 10:00:00-0030',
      `T10:00:00.${'1'.repeat(200)}Z`,
    ].map((time) => `2026-03-04${time}`);
    const unfit = ['T10:00:00', 'T10:00:00+99:00', 'T10:00:00+24:00', 'T25:00:00Z', 'T10:60:00Z'];
    const cases = [
      ...days.map((day) => ({ at: `${day}T12:00:00Z`, day, fits: exists(day) })),
      ...fitting.map((at) => ({ at, day: '2026-03-04', fits: true })),
      ...unfit.map((time) => ({ at: `2026-03-04${time}`, day: `2026-03-04${time}`, fits: false })),
      ...['now', 'infinity', '', '03/04/2026', 20260304, {}, null].map((at) => ({
        at,
        day: at,
        fits: false,
      })),
    ];
    await writer.write({
      entities: cases.map(({ at, day }, id) => ({
        ...entityRow({ type: 'moment', id: `${id}` }),
        value: JSON.stringify(byKeys(moment, { at, day })),
      })),
    });
    const expected = cases.map(({ at, day, fits }) =>
      fits
        ? { at: Date.parse(at as string), day: String(day).startsWith('0000') ? null : day }
        : { at: null, day: null },
    );
    const client = await connect(database.url);
    for (const [style, zone] of [
      ['ISO, MDY', 'UTC'],
      ['German, DMY', 'Asia/Tokyo'],
    ]) {
      await client.query(`set datestyle = '${style}'; set timezone = '${zone}'`);
      const { rows } = await client.query(`
        select (extract(epoch from at) * 1000)::float8 as at, to_json(day) as day from atoll_data.moment order by id::int`);
      expect(rows).toEqual(expected);
    }
  });
});
