import pg from 'pg';
import { expect, it } from 'vitest';
import { migrate } from '@atoll/adapters/postgres/migrate.js';
import { migrations } from '@atoll/adapters/postgres/migrations.js';
import { finishUpgrade, verify } from '@atoll/client/admin';
import type { FieldOperation } from '@atoll/engine/ports/commands.js';
import { execute } from '../integration/own-database.js';
import { passDay } from '../integration/retention/pass-days.js';
import { askAgain, recordAnswers, type Answers, type Database } from './database-answers.js';
import { byTag, entityOf, like, readEntities, update, wait } from './example-data.js';
import { dumpExampleDatabases, earlier } from './example-databases.js';
import { advice, expectReadable, Fixture } from './fixtures.js';
import { createDatabase, withRegions, type PostgresRegions } from './postgres-regions.js';
import schema from './schema.js';

const dumps = new Fixture('databases.json.gz', dumpExampleDatabases);

/** An upgrade keeps its database. Without this, the region would stop as restored. */
const adoptServer = `
  update atoll.region_identity set system_identifier = 0, timeline = 0, server_started_at = pg_postmaster_start_time(),
    database_oid = (select oid from pg_database where datname = current_database())`;

/** As the migration of a later version can, while this build runs with its prepared statements. */
const addColumns = `
  do $$ declare name text; begin
    for name in select tablename from pg_tables where schemaname = 'atoll' loop
      execute format('alter table atoll.%I add of_later_version text', name);
      commit;
    end loop;
  end $$`;

async function restore(region: string, dump: string): Promise<string> {
  const database = await createDatabase(region);
  // Not every server has lz4.
  await database.restore(dump.replaceAll('SET COMPRESSION lz4', 'SET COMPRESSION default'));
  await execute(database.url, adoptServer);
  return database.url;
}

/**
 * Starts each region as it was at the time of its dump: with the same schema, and without the other region.
 * So pending events stay pending, and a region cannot get from its peer what it fails to read.
 */
async function withEachDatabase(
  version: string | undefined,
  ask: (database: Database, region: 'us' | 'eu') => Promise<Answers>,
): Promise<Record<'us' | 'eu', Answers>> {
  const { sql } = await dumps.read(version);
  const urls = { us: await restore('us', sql.us), eu: await restore('eu', sql.eu) };
  // The mutation ids of a dump must not expire, however old it is.
  const options = { isCut: true, timing: { mutationRetentionMillis: Date.now() } };
  const askBoth = async ({ servers }: PostgresRegions) => {
    const askIn = async (region: 'us' | 'eu'): Promise<Answers> => {
      const { app, process } = servers.at(region);
      const published = (type: string) => servers.clusters.cluster(region).published.get(type);
      return ask({ base: await app.getUrl(), url: urls[region], process, published }, region);
    };
    return { us: await askIn('us'), eu: await askIn('eu') };
  };
  return withRegions(urls, { us: earlier, eu: schema }, askBoth, options);
}

const answers = new Fixture('database-answers.json.gz', () => withEachDatabase(undefined, recordAnswers));

it.for(dumps.versions)(
  'gives the answers that protocol version %s gave from its databases',
  { timeout: 400_000 },
  async (version) => {
    expect(answers.versions, 'Record the answers together with each new dump').toContain(version);
    const recorded = await answers.read(version);
    await withEachDatabase(version, async (database, region) => {
      const given = await askAgain(database, recorded[region]);
      // A later version may add properties, but no items to a list.
      expect(given, `In ${region}. ${advice.unreadable}`).toMatchObject(recorded[region]);
      return given;
    });
  },
);

async function writeAndVerify(
  { us, eu, admins, converge }: PostgresRegions,
  names: readonly string[],
): Promise<void> {
  const operations: Readonly<Record<string, FieldOperation>> = {
    stock: { field: 'units', op: 'spend', by: 1 },
    login: { field: 'endsAt', op: 'raise', value: Date.parse('2201-01-01') },
  };
  for (const region of [us, eu]) {
    for (const name of names) {
      const command = update(name, operations[entityOf(name).type] ?? like);
      // Some of these entities are deleted or erased.
      await region.commands.handle({ ...command, isRestoring: true }, wait);
    }
    expect((await region.queries.query('item', { ...byTag, limit: 10 }, wait)).outcomes).toHaveLength(2);
  }
  await converge();
  expect(await readEntities(us, names)).toEqual(await readEntities(eu, names));
  await expect
    .poll(() => verify(admins[0]!, { deep: true }), { interval: 1_000 })
    .toMatchObject({ outcome: 'equal', findings: [], skipped: [] });
}

async function expectRightTotals({ admins }: PostgresRegions): Promise<void> {
  for (const admin of admins) {
    const { entities } = await admin.list('item', { limit: 1_000 });
    const likes = entities.reduce((sum, { value }) => sum + Number(value!['likes']), 0);
    await expect
      .poll(() => admin.query('item', { index: 'all', totals: true, limit: 0 }))
      .toMatchObject({ totals: [{ count: entities.length, sums: { likes } }] });
  }
}

it.for(dumps.versions)(
  'migrates, reads and continues the databases of protocol version %s, also after the switch and with further columns',
  { timeout: 400_000 },
  async (version) => {
    const { entities, sql } = await dumps.read(version);
    const names = Object.keys(entities);
    const urls = { us: await restore('us', sql.us), eu: await restore('eu', sql.eu) };
    await expectReadable(() =>
      withRegions(urls, { us: schema, eu: schema }, async (regions) => {
        const { servers, us, eu, admins, converge } = regions;
        await converge();
        for (const region of [us, eu]) expect(await readEntities(region, names)).toMatchObject(entities);
        const range = { gte: '2026-05-01T00:00:00Z', lte: '2026-05-01T00:00:00Z' };
        const shifts = await us.queries.query('shift', { index: 'byTime', range, limit: 1 }, wait);
        expect(shifts.outcomes).toHaveLength(1);
        await expect
          .poll(() => JSON.stringify(servers.clusters.cluster('us').published.get('item')))
          .toContain('large');
        await writeAndVerify(regions, names);
        await execute(urls.us, addColumns);
        await finishUpgrade(admins[0]!, { dryRun: false });
        await expect.poll(() => [us, eu].map(({ protocol }) => protocol.inUse)).toEqual([3, 3]);
        await passDay([urls.us, urls.eu]);
        await writeAndVerify(regions, names);
        await expectRightTotals(regions);
      }),
    );
  },
);

const undoSwitch = 'update atoll.migration set oldest_protocol_version = 1, is_switched = false';

/** As the start of version 0.2 leaves a database of 0.1. */
async function restoreUnswitched(region: string, dump: string): Promise<string> {
  const url = await restore(region, dump);
  const client = new pg.Client(url);
  await client.connect();
  await client.query('begin');
  await migrate(client, migrations.slice(0, 3));
  await client.query(`${undoSwitch}; commit`);
  await client.end();
  return url;
}

// `test:upgrade --since` runs the real processes of 0.2 beside such a database.
it('continues databases of 0.1 that 0.2 has migrated, but not switched', { timeout: 400_000 }, async () => {
  const { entities, sql } = await dumps.read('1');
  const names = Object.keys(entities);
  const urls = { us: await restoreUnswitched('us', sql.us), eu: await restoreUnswitched('eu', sql.eu) };
  await withRegions(urls, { us: schema, eu: schema }, async (regions) => {
    const { us, eu, converge } = regions;
    await converge();
    for (const region of [us, eu]) expect(await readEntities(region, names)).toMatchObject(entities);
    // eu now responds as a region of 0.2 without the switch does.
    await execute(urls.eu, undoSwitch);
    await expect.poll(() => eu.log.protocol.read()).toEqual({ inUse: 2, isSwitched: true });
    await writeAndVerify(regions, names);
  });
});
