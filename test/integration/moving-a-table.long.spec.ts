import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { expect, it } from 'vitest';
import { z } from 'zod';
import type { JsonObject } from '@atoll/api/types.js';
import { newMutationId } from '@atoll/client';
import { createRegionClient, type RegionClient } from '@atoll/client/admin';
import { pagesOf } from '@atoll/client/internal';
import { defineAtoll, entity, lastWriterWins, type Atoll } from '@atoll/schema';
import { MemoryApiServers } from '../api/memory-api-servers.js';
import { readText, repositoryRoot } from '../conventions/repository.js';
import { codeBlocksOf } from '../docs/code-blocks.js';
import { requiredProgram } from '../required-program.js';
import { ScratchDatabase } from './scratch-database.js';

const rows = 10_000;
const blocks = codeBlocksOf(readText('docs/guides/moving-a-table.md'));
const codeIn = (wanted: string): string[] =>
  blocks.filter(({ language }) => language === wanted).map(({ code }) => code);

function schemaOfGuide(): Atoll {
  const body = codeIn('ts')[0]!
    .replaceAll(/^import .*/gm, '')
    .replace('export default', 'return');
  const imports = { defineAtoll, entity, lastWriterWins, z };
  // eslint-disable-next-line typescript/no-implied-eval -- it runs the code of the guide
  return new Function(...Object.keys(imports), body)(...Object.values(imports)) as Atoll;
}

type Rentals = Record<string, JsonObject | null>;

/** SQL for a time with all its digits, and at least three decimals. A `Date` would lose the microseconds. */
const isoOf = (column: string) =>
  `regexp_replace(to_char(${column} at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US'), '0{1,3}$', '') || 'Z'`;

async function readTable(sql: pg.Client): Promise<Rentals> {
  const { rows: all } = await sql.query(
    `select *, ${isoOf('rented_at')} as rented, ${isoOf('returned_at')} as returned from rental`,
  );
  return Object.fromEntries(
    all.map((row) => [
      row.rental_id,
      {
        customerId: String(row.customer_id),
        rentedAt: row.rented,
        returnedAt: row.returned,
        remark: row.remark,
      },
    ]),
  );
}

async function readType(region: RegionClient): Promise<Rentals> {
  const rentals: Rentals = {};
  for await (const { entities } of pagesOf((after) => region.list('rental', { after, limit: 1_000 })))
    for (const { id, value } of entities) rentals[id] = value;
  return rentals;
}

/** Inserts, changes, clears and deletes until Postgres rejects a write. Returns the error. */
async function writeUntilRejected(service: pg.Client): Promise<unknown> {
  try {
    for (let round = 0; ; round += 1) {
      const id = (4 * round) % rows;
      await service.query(`
        insert into rental (customer_id, rented_at) values (1, clock_timestamp());
        update rental set returned_at = clock_timestamp(), remark = '' where rental_id = ${id + 1};
        update rental set returned_at = null, remark = null where rental_id = ${id + 2};
        delete from rental where rental_id = ${id + 3};
        select pg_sleep(0.1)`);
    }
  } catch (error) {
    return error;
  }
}

it('the guide moves a table of 10,000 rows while it is written, and back, with equal data', async (context) => {
  const postgres = await requiredProgram(context, 'postgres');
  const directory = mkdtempSync(join(tmpdir(), 'atoll-moving-'));
  context.onTestFinished(() => rmSync(directory, { recursive: true }));
  const database = await ScratchDatabase.create();
  context.onTestFinished(() => database.drop());
  const role = await database.createRole();
  await database.sql.query(String.raw`
    create table customer as select generate_series(1, 100) as customer_id;
    alter table customer add primary key (customer_id);
    ${codeIn('sql')[0]}
    insert into rental (customer_id, rented_at, returned_at, remark)
      select 1 + n % 100, '1930-01-01Z'::timestamptz + n * interval '90:00:00.123456',
        case when n % 2 = 0 then now() end, (array[null, '', e'"a",\n\\b \u00e4', '12', 'null'])[1 + n % 5]
      from generate_series(1, ${rows}) as n;
    insert into payment (rental_id) select generate_series(4, ${rows}, 4);
    grant all on rental, rental_rental_id_seq, payment, payment_payment_id_seq to ${role.name}`);
  const service = new pg.Client({ connectionString: role.url });
  await service.connect();
  context.onTestFinished(() => service.end());

  const schema = schemaOfGuide();
  const servers = await MemoryApiServers.started([], { us: schema, eu: schema });
  context.onTestFinished(() => servers.stop());
  const connect = async (region: string) =>
    createRegionClient({ region, url: (await servers.listen(region)).base });
  const [us, eu] = [await connect('us'), await connect('eu')];
  context.onTestFinished(() => [us, eu].forEach((region) => region.close()));

  const { hostname, port, username, password } = new URL(database.url);
  const env = {
    PATH: [dirname(postgres), dirname(process.execPath), process.env.PATH].join(':'),
    NODE_COMPILE_CACHE: process.env.NODE_COMPILE_CACHE,
    ATOLL_ENDPOINTS: `us=${us.url};eu=${eu.url}`,
    SERVICE_ROLE: role.name,
    PGHOST: hostname,
    PGPORT: port,
    PGUSER: username,
    PGPASSWORD: password,
    PGDATABASE: database.name,
    // Its offsets have minutes, and until 1972 also seconds.
    PGTZ: 'Africa/Monrovia',
  };
  const cli = `atoll() { node '${join(repositoryRoot, 'apps/cli/bin/atoll.js')}' "$@"; }`;
  const run = async (...commands: string[]): Promise<string> => {
    const script = ['set -e', cli, ...commands].join('\n');
    return (await promisify(execFile)('sh', ['-c', script], { cwd: directory, env })).stdout;
  };
  const move = codeIn('sh').slice(0, -1);
  const wayBack = codeIn('sh').at(-1)!;

  const writing = writeUntilRejected(service);
  const summaries = (await run(...move)).match(/^\d+ lines: .*/gm);
  const first = expect.stringMatching(/: \d{5} created, 0 changed, 0 unchanged, 0 rejected; 0 deleted/);
  const later = expect.stringMatching(
    /: [1-9]\d* created, [1-9]\d* changed, .* 0 rejected; [1-9]\d* deleted/,
  );
  expect(summaries).toEqual([first, first, later, later]);
  expect(await writing).toMatchObject({ message: 'permission denied for table rental' });
  const moved = await readTable(database.sql);
  for (const region of [us, eu]) expect(await readType(region)).toEqual(moved);

  // The service now writes to Atoll, in the other region than that of the export.
  const [{ id }] = (await service.query(`select nextval('rental_rental_id_seq') as id`)).rows;
  const created = { customerId: '7', rentedAt: '2026-03-01T14:30:00.250Z', remark: '\\"\t\u0001\n' };
  const cleared = { returnedAt: null, remark: null };
  for (const [key, value] of [
    [id, created],
    ['9996', cleared],
  ]) {
    const operations = Object.keys(value).map((field) => ({ field, op: 'set', value: value[field] }));
    await eu.change({ type: 'rental', id: key }, { operations }, { mutationId: newMutationId('eu') });
  }
  await eu.remove({ type: 'rental', id: '9997' }, { mutationId: newMutationId('eu') });
  await service.query('insert into payment (rental_id) values ($1)', [id]);

  await run(wayBack);
  const { 9997: _deleted, ...kept } = moved;
  expect(await readTable(database.sql)).toEqual({
    ...kept,
    9996: { ...moved[9996], ...cleared },
    [id]: { ...created, returnedAt: null },
  });
  await expect(service.query('delete from rental where rental_id = $1', [id])).rejects.toThrow(
    'violates foreign key constraint "payment_rental_id_fkey"',
  );
});
