import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { expect, inject, it, type TestContext } from 'vitest';
import { newMutationId, NoResponse, RequestRefused } from '@atoll/client';
import { joinRegion, readTopology } from '@atoll/client/admin';
import { Load } from '../histories/load.js';
import { compiledModule } from '../paths.js';
import { sized } from '../scenario-size.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import { addNoteClients, expectConsistentNotes } from './note-clients.js';
import { execute, OwnDatabase } from './own-database.js';
import { deleteEventsOf } from './retention/pass-days.js';
import { startSideStack, systems } from './side-stack.js';
import { until } from './until.js';

const declaration = compiledModule('histories/declaration.js');
const millisMax = 300_000;
/** The most that one request writes. */
const pageSize = 500;
/** The last entities of each page are read: a region that served too early would lack these. */
const idsPerRead = 25;
/** Ids of the entities that exist before a region is added. Far more than the load writes during a slow join: 32 events per second. */
const pages = Array.from({ length: sized({ short: 4, full: 20 }) }, (_, page) =>
  Array.from({ length: pageSize }, (_, index) => `${page * pageSize + index}`),
);

interface System {
  readonly harness: FaultHarness;
  readonly load: Load;
}

interface Plan {
  /** All regions that the system ever has. */
  readonly regions: readonly string[];
  /** Those that the settings name at first. */
  readonly members: readonly string[];
  readonly later: readonly string[];
  readonly processes?: Readonly<Record<string, number>>;
  readonly declaration?: string;
  readonly beforeWrites?: (harness: FaultHarness) => Promise<void>;
}

/** Starts a new system, creates entities in all of its regions, and starts their clients. */
async function startUnderLoad(context: TestContext, plan: Plan): Promise<System> {
  const stack = await startSideStack(context, plan.regions);
  const harness = await openFaultHarness(stack, { declaration, ...plan });
  context.onTestFinished(() => harness.close());
  await plan.beforeWrites?.(harness);
  const clients = harness.clients.filter(({ region }) => !plan.later.includes(region));
  const operations = [{ field: 'count', op: 'increment', by: 1 }];
  for (const [index, ids] of pages.entries()) {
    const client = clients[index % clients.length]!;
    const changes = ids.map((id) => ({
      type: 'tally',
      id,
      operations,
      mutationId: newMutationId(client.region),
    }));
    await client.batch(changes, { acks: '1' });
  }
  const load = await Load.open('load');
  context.onTestFinished(() => load.stop());
  for (const client of clients) addNoteClients(load, client);
  await load.untilAllSucceed();
  return { harness, load };
}

/** Restarts the regions one after another, with settings that also name the last region of the harness. */
async function nameLastRegion({ harness }: System): Promise<void> {
  for (const region of harness.regions.slice(0, -1)) {
    await harness.restart(region, { members: harness.regions });
    await harness.ready(region);
  }
}

/**
 * Reads the existing entities in a new region from its first moment: it refuses until it has all of them. Then it gets clients.
 *
 * @param copies a copy ends with a restart, which closes all connections
 */
async function expectJoins({ harness, load }: System, region: string, copies = false): Promise<void> {
  const client = harness.client(region);
  let refused = 0;
  const untilAnswered = async <T>(read: () => Promise<T>): Promise<T> => {
    for (;;) {
      try {
        return await read();
      } catch (error) {
        if (error instanceof RequestRefused && error.retryable) refused += 1;
        else if (copies && error instanceof NoResponse) await sleep(50);
        else throw error;
      }
    }
  };
  // One entity and many entities are read by different code.
  const readPage = async (page: readonly string[]) => {
    const ids = page.slice(-idsPerRead);
    const [one, { entities }] = await Promise.all([
      untilAnswered(() => client.read({ type: 'tally', id: ids.at(-1)! })),
      untilAnswered(() => client.readMany('tally', ids)),
    ]);
    return [one, ...entities].filter(({ value }) => value === null).map(({ id }) => id);
  };
  for (const ids of pages.toReversed()) expect(await readPage(ids), `not found in ${region}`).toEqual([]);
  expect(refused, 'reads before it served').toBeGreaterThan(0);
  addNoteClients(load, client);
  await load.untilAllSucceed();
}

it.concurrent(
  'a new system serves while one of three regions was never started, and further regions join under load',
  async (context) => {
    const [regions] = systems;
    const [, , third, fourth] = regions;
    const system = await startUnderLoad(context, {
      regions,
      members: regions.slice(0, 3),
      later: [third, fourth],
    });
    await system.harness.restart(third);
    await expectJoins(system, third);
    await nameLastRegion(system);
    await system.harness.restart(fourth, { members: regions });
    await expectJoins(system, fourth);
    await expectConsistentNotes(system.load);
  },
  millisMax,
);

it.concurrent(
  'a region that starts with a copy of the database of another one fetches only what the copy lacks',
  async (context) => {
    const regions = systems[1].slice(0, sized({ short: 3, full: 4 }));
    const [members, copyOf, added] = [regions.slice(0, -1), regions[0]!, regions.at(-1)!];
    const system = await startUnderLoad(context, { regions, members, later: [added] });
    const { harness, load } = system;
    const begun = new Date().toISOString();
    await harness.replaceDatabase(added, harness.databaseUrl(copyOf));
    await nameLastRegion(system);
    // A region refuses a copy whose leases have not expired.
    const leases = 'select from atoll.shard_owner where lease_until > clock_timestamp()';
    await until(async () => (await execute(harness.databaseUrl(added), leases)).length === 0);
    await harness.restart(added, { members: regions, environment: { ATOLL_COPY_OF: copyOf } });
    await expectJoins(system, added);

    const [{ copied, lacked }] = (await execute(
      harness.databaseUrl(added),
      `select count(*) filter (where stored_at < '${begun}')::int as copied,
         count(*) filter (where stored_at >= '${begun}')::int as lacked from atoll.event`,
    )) as [{ readonly copied: number; readonly lacked: number }];
    const fetched = await harness.counter(added, 'events_fetched_total');
    expect(copied).toBeGreaterThanOrEqual(pages.length * pageSize);
    expect(lacked).toBeGreaterThan(0);
    // Each other region may send an event that is missing.
    expect(fetched).toBeLessThanOrEqual(lacked * members.length);
    expect(fetched).toBeLessThan(copied);
    await expectConsistentNotes(load);
  },
  millisMax,
);

/** Lets so many days pass that the regions delete the events of the existing entities. */
async function deleteOldEvents({ harness }: System, regions: readonly string[]): Promise<void> {
  const databases = regions.map((region) => harness.databaseUrl(region));
  const ofTallies = "select from atoll.entity where type = 'tally'";
  for (const url of databases)
    await until(async () => (await execute(url, ofTallies)).length === pages.length * pageSize);
  await deleteEventsOf('tally', databases);
}

/** Restarts the source of a copy while its snapshot is open. Until then a lock keeps the copy from storing a table. */
async function restartSourceDuring(
  { harness }: System,
  region: string,
  begin: () => Promise<unknown>,
): Promise<void> {
  const blocker = new pg.Client({ connectionString: harness.databaseUrl(region) });
  await blocker.connect();
  try {
    await blocker.query('begin; lock table atoll.mutation in share mode');
    await begin();
    const isBlocked = `select from pg_locks where relation = 'atoll.mutation'::regclass and not granted
      and mode = 'AccessExclusiveLock'`;
    await until(async () => (await execute(harness.databaseUrl(region), isBlocked)).length > 0);
    const [{ source }] = (await execute(
      harness.databaseUrl(region),
      "select split_part(progress ->> 'source', '~', 1) as source from atoll.copy_progress",
    )) as [{ readonly source: string }];
    await harness.kill(source);
    await harness.start(source);
  } finally {
    await blocker.end();
  }
}

const untilStopped = ({ harness }: System, region: string): Promise<void> =>
  until(async () => (await readTopology(harness.client(region)).catch(() => undefined))?.state === 'stopped');

// After the two above, because it uses the names of their regions.
it(
  'after events were deleted, a region is added, an old backup is refused, and a lost database is copied while its source restarts',
  async (context) => {
    const regions = systems[0].slice(0, 3);
    const [first, lost, added] = systems[0];
    const members = [first, lost];
    const processes = Object.fromEntries(regions.map((region) => [region, sized({ short: 1, full: 2 })]));
    const backup = await OwnDatabase.create(inject('devStack'), lost);
    context.onTestFinished(() => backup.drop());
    const system = await startUnderLoad(context, {
      regions,
      members,
      later: [added],
      processes,
      declaration: compiledModule('integration/retention/old-tallies.js'),
      async beforeWrites(harness) {
        // A database without events would be filled by a copy.
        const operations = [{ field: 'text', op: 'set', value: 'old' }];
        await harness
          .client(lost)
          .batch([{ type: 'note', id: 'old', operations, mutationId: newMutationId(lost) }], { acks: '1' });
        await backup.copyFrom(harness.databaseUrl(lost));
      },
    });
    const { harness, load } = system;
    await deleteOldEvents(system, members);

    await nameLastRegion(system);
    await harness.restart(added, { members: regions });
    await expectJoins(system, added, true);

    await harness.replaceDatabase(lost, backup.url);
    await harness.restart(lost);
    await untilStopped(system, lost);
    const join = () => joinRegion(harness.client(lost), { dryRun: false });
    await expect(join()).rejects.toThrow(/too old.*Start the region with an empty database/);

    await harness.replaceDatabase(lost);
    await harness.restart(lost);
    await untilStopped(system, lost);
    await restartSourceDuring(system, lost, join);
    await harness.ready(lost);
    expect(harness.logLines().join()).toContain('the snapshot has ended');
    const { entities } = await harness.client(lost).readMany('tally', pages.at(-1)!.slice(-idsPerRead));
    expect(entities.filter(({ value }) => value === null)).toEqual([]);
    await load.untilAllSucceed();
    await expectConsistentNotes(load);
  },
  millisMax,
);
