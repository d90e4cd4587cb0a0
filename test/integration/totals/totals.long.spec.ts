import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { expect, it, type TestContext } from 'vitest';
import { hashOf, triggerSql } from '@atoll/adapters/postgres/indexes/index-sql.js';
import type { FieldOperation } from '@atoll/api/types.js';
import { newMutationId } from '@atoll/client';
import {
  awaitConvergence,
  eraseEntity,
  joinRegion,
  readTopology,
  repair,
  verify,
  type RegionClient,
} from '@atoll/client/admin';
import { indexIdentity } from '@atoll/core/entity/index-definition.js';
import { compiledModule } from '../../paths.js';
import { seededRandom } from '../../test-seed.js';
import { openFaultHarness, type FaultHarness } from '../faults/fault-harness.js';
import { execute } from '../own-database.js';
import { untilNone } from '../retention/pass-days.js';
import { sharedStack } from '../shared-stack.js';
import { until } from '../until.js';
import countedRatings from './counted-ratings.js';

const plain = compiledModule('integration/totals/ratings.js');
const counted = compiledModule('integration/totals/counted-ratings.js');
const regions = ['us', 'eu'];
const titles = ['a', 'b', 'c'];
const timeout = 240_000;

async function open(context: TestContext, processes: number): Promise<FaultHarness> {
  const harness = await openFaultHarness(sharedStack(), {
    regions,
    schema: plain,
    processes: { us: processes, eu: processes },
  });
  context.onTestFinished(() => harness.close());
  return harness;
}

const operationsOf = (title: string, tenths: number): FieldOperation[] => [
  { field: 'title', op: 'set', value: title },
  { field: 'stars', op: 'set', value: tenths / 10 },
  { field: 'likes', op: 'increment', by: 1 },
];

/** Writes until it is stopped. A write may fail: the totals must be right whether it was stored or not. */
function startWriters(
  clients: readonly RegionClient[],
  write: (client: RegionClient, turn: number) => Promise<unknown>,
) {
  let [isStopping, turn] = [false, 0];
  const acknowledged = clients.map(() => 0);
  const running = clients.map(async (client, at) => {
    for (;;) {
      if (isStopping) return;
      await write(client, (turn += 1)).then(
        () => (acknowledged[at]! += 1),
        () => sleep(50),
      );
      await sleep(20);
    }
  });
  return {
    async goOn(writes = 15): Promise<void> {
      const before = [...acknowledged];
      await until(() => acknowledged.every((count, at) => count >= before[at]! + writes), {
        millisMax: 120_000,
      });
    },
    async stop(): Promise<void> {
      isStopping = true;
      await Promise.all(running);
    },
  };
}

/** A page has its entities and its totals from one snapshot, so this works while others write. */
async function expectRightTotals(client: RegionClient, type: string) {
  const query = { index: 'byTitle', in: { title: titles }, totals: true, limit: 1_000 };
  const { entities, next, totals } = await client.query(type, query, { maxWaitMillis: 30_000 });
  const expected = titles.map((title) => {
    const values = entities.map(({ value }) => value!).filter((value) => value.title === title);
    const sum = (field: string) =>
      values.reduce((tenths, value) => tenths + Math.round(Number(value[field]) * 10), 0) / 10;
    return { value: title, count: values.length, sums: { stars: sum('stars'), likes: sum('likes') } };
  });
  expect({ next, totals }, `${type} in ${client.region}`).toEqual({ next: null, totals: expected });
  return totals;
}

async function expectEqualInTheEnd(harness: FaultHarness): Promise<void> {
  expect(await awaitConvergence(harness.clients, 120_000)).toEqual([]);
  const [inUs, inEu] = await Promise.all(
    harness.clients.map((client) => expectRightTotals(client, 'rating')),
  );
  expect(inEu).toEqual(inUs);
  for (const region of regions) {
    // The index must not be missing an entity either.
    const { entities } = await harness.client(region).list('rating', { limit: 1_000 });
    expect(inUs!.reduce((sum, { count }) => sum + count, 0)).toBe(entities.length);
    await harness.shutDown(region);
    // A connection reports its deadlocks when it ends.
    const sql = (statement: string) => execute(harness.databaseUrl(region), statement);
    await untilNone(
      [harness.databaseUrl(region)],
      `select from pg_stat_activity where datname = current_database() and application_name like 'atoll%'`,
    );
    expect(await sql('select deadlocks from pg_stat_database where datname = current_database()')).toEqual([
      { deadlocks: '0' },
    ]);
  }
}

it(
  'has right totals after two processes per region changed one key during the build, through a partition',
  { timeout },
  async (context) => {
    const harness = await open(context, 2);
    const batch = (client: RegionClient, numbers: readonly number[]) =>
      client.batch(
        numbers.map((number) => ({
          type: 'rating',
          id: `${number % 900}`,
          operations: operationsOf('a', number % 47),
          mutationId: newMutationId(client.region),
        })),
      );
    const writers = startWriters(
      regions.flatMap((region) => harness.clientsOf(region)),
      (client, turn) =>
        batch(
          client,
          Array.from({ length: 8 }, (_, at) => turn * 8 + at),
        ),
    );
    context.onTestFinished(() => writers.stop());
    await writers.goOn(30);
    // Each step of the build takes longer, so it overlaps many commits.
    for (const region of regions)
      await execute(
        harness.databaseUrl(region),
        `
      create function atoll.slow() returns trigger language plpgsql as $$ begin perform pg_sleep(0.004); return null; end $$;
      create trigger slow after insert on atoll.index_entry for each row when (pg_trigger_depth() = 0) execute function atoll.slow()`,
      );
    await harness.cut('eu');
    for (const region of regions) {
      await harness.restart(region, { schema: counted });
      await harness.ready(region);
      await writers.goOn(2);
      const building = await execute(
        harness.databaseUrl(region),
        `select from atoll.entity_index where type = 'rating' and built_to is not null`,
      );
      expect(building, 'all processes have written during the build').toHaveLength(1);
    }
    await harness.heal();
    for (let round = 0; round < 3; round += 1) {
      await writers.goOn(5);
      for (const client of harness.clients) await expectRightTotals(client, 'rating');
    }
    await writers.stop();
    await expectEqualInTheEnd(harness);
  },
);

/** As a disk fault would: no trigger fires. */
const damages = [
  `update atoll.entity set value = '{"title:lww":"a","stars:lww":1000}'`,
  `update atoll.entity set value = '{"title:lww":"b","stars:lww":3}'`,
  `update atoll.entity set value = 'no JSON'`,
  'delete from atoll.entity',
];

async function damageAndRepair(
  harness: FaultHarness,
  region: string,
  id: string,
  damage: string,
): Promise<void> {
  const client = harness.client(region);
  await client.change(
    { type: 'rating', id },
    { operations: operationsOf('a', 10) },
    { mutationId: newMutationId(region), acks: 'all' },
  );
  await execute(
    harness.databaseUrl(region),
    `
    alter table atoll.entity disable trigger user; ${damage} where type = 'rating' and id = '${id}';
    alter table atoll.entity enable trigger user`,
  );
  const outcome = await repair(client, { type: 'rating', id, events: [] }, { dryRun: false });
  expect(outcome, damage).toMatchObject({ state: 'repaired' });
}

/** The source restarts when eu has stored the entities, so the bootstrap begins its tables again. */
async function bootstrapTwice(harness: FaultHarness): Promise<void> {
  await harness.replaceDatabase('eu');
  await harness.restart('eu');
  await until(
    async () => (await readTopology(harness.client('eu')).catch(() => undefined))?.state === 'stopped',
  );
  const sql = (statement: string) => execute(harness.databaseUrl('eu'), statement);
  // As a process does that has begun to join. The trigger then counts the copied entities.
  const definition = countedRatings.entityTypes.get('rating')!.indexes!.get('byTitle')!;
  await sql(`
    set local atoll.writes_totals = on;
    insert into atoll.entity_index (type, hash, definition, has_totals, built_to)
    values ('rating', '${hashOf(definition)}', '${indexIdentity(definition)}', true, null);
    ${triggerSql('rating', [{ id: 1, definition }])}`);
  const blocker = new pg.Client({ connectionString: harness.databaseUrl('eu') });
  await blocker.connect();
  try {
    await blocker.query(`
      create function atoll.hold() returns trigger language plpgsql as $$ begin perform pg_advisory_xact_lock(1); return null; end $$;
      create trigger hold before insert on atoll.mutation execute function atoll.hold();
      select pg_advisory_lock(1)`);
    await joinRegion(harness.client('eu'), { dryRun: false });
    await until(
      async () => (await sql(`select from pg_locks where locktype = 'advisory' and not granted`)).length > 0,
    );
    expect(await sql('select from atoll.index_total')).not.toEqual([]);
    await harness.kill('us');
    await harness.start('us');
  } finally {
    await blocker.end();
  }
  await harness.ready('eu');
  expect(harness.logLines().join()).toContain('the snapshot has ended');
}

it(
  'has right totals through retries, erasures, expiry, purges, builds, repairs and an interrupted bootstrap',
  { timeout },
  async (context) => {
    const random = seededRandom('totals');
    const below = (count: number): number => Math.floor(random.fraction() * count);
    const harness = await open(context, 1);
    const databases = () => regions.map((region) => harness.databaseUrl(region));
    let erasures = 0;
    const writers = startWriters(harness.clients, async (client, turn) => {
      // Old views get no further writes, so they expire.
      const entity =
        below(2) === 0
          ? { type: 'rating', id: `${below(200)}` }
          : { type: 'view', id: `${(turn >> 3) + below(10)}` };
      const options = { mutationId: newMutationId(client.region) };
      const body = { operations: operationsOf(titles[below(3)]!, below(50)), restoring: true };
      const kind = below(20);
      if (kind === 0)
        return eraseEntity(client, { ...entity, reason: 'test', dryRun: false }).then(() => (erasures += 1));
      if (kind < 3) return client.remove(entity, options);
      const attempts = kind < 8 ? [client, harness.clients[below(2)]!] : [client];
      return Promise.all(attempts.map((one) => one.change(entity, body, options)));
    });
    context.onTestFinished(() => writers.stop());
    const check = async (): Promise<void> => {
      for (const client of harness.clients)
        for (const type of ['rating', 'view']) await expectRightTotals(client, type);
      await writers.goOn();
    };
    await writers.goOn(100);
    for (const region of regions) {
      await harness.restart(region, { schema: counted });
      await harness.ready(region);
    }
    await check();
    for (const [at, damage] of damages.entries()) {
      await damageAndRepair(harness, regions[below(2)]!, `damaged ${at}`, damage);
      await check();
    }
    await execute(harness.databaseUrl('eu'), 'update atoll.index_total set count = count + 1');
    expect(await verify(harness.client('us'), { deep: true })).toMatchObject({ findings: [] });
    await untilNone(databases(), 'select from atoll.entity_index where recount is not null');
    await check();
    // The first views have expired, and are purged.
    await untilNone(databases(), `select from atoll.entity where type = 'view' and length(id) = 1`);
    await check();
    await bootstrapTwice(harness);
    await check();
    await writers.stop();
    expect(erasures).toBeGreaterThan(5);
    await untilNone(databases(), `select from atoll.entity where type = 'view' and value is not null`);
    await untilNone(
      databases(),
      `select from atoll.index_total join atoll.entity_index on int4send(id) = substr(key, 1, 4) where type = 'view'`,
    );
    await expectEqualInTheEnd(harness);
  },
);
