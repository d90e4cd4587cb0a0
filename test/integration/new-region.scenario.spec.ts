import { afterAll, afterEach, beforeAll, expect, inject, it } from 'vitest';
import { createRegionClient, newMutationId, RequestRefused, type RegionClient } from '@atoll/client';
import { startStack, type OwnedDevStack, type StackDescriptor } from '@atoll/devstack/stack.js';
import { Load } from '../histories/load.js';
import { isFullSize, sized } from '../scenario-size.js';
import type {} from './global-setup.js';
import { addNoteClients, expectConsistentNotes, metricOf } from './note-clients.js';
import { execute } from './own-database.js';
import { until } from './until.js';
import { compiledModule } from '../paths.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';

const declaration = compiledModule('histories/declaration.js');
const three = ['us', 'eu', 'ap'];
const fourth = 'sa';
const millisMax = 300_000;
/** The most that one request writes. */
const pageSize = 500;
/** The last entities of each page are read: a region that served too early would lack these. */
const idsPerRead = 25;
/** Ids of the entities that exist before a region is added. */
const pages = Array.from({ length: sized({ short: 2, full: 20 }) }, (_, page) =>
  Array.from({ length: pageSize }, (_, index) => `${page * pageSize + index}`),
);

let ownStack: OwnedDevStack | undefined;
let stack: StackDescriptor;
let suite: FaultHarness;
let load: Load;

// The shared stack has three regions. The full size uses their servers, and starts those of a fourth.
beforeAll(async () => {
  const shared = inject('devStack');
  const external = Object.fromEntries(shared.regions.map((servers) => [servers.region, servers]));
  if (isFullSize)
    ownStack = await startStack({ regions: [...three, fourth], portBase: 0, latency: 'none', external });
  stack = ownStack?.descriptor ?? shared;
}, millisMax);
afterEach(async () => {
  await load?.stop();
  await suite?.close();
}, millisMax);
afterAll(() => ownStack?.stop());

const clientOf = (region: string): RegionClient => createRegionClient({ region, url: suite.url(region) });

/** Starts a new system, creates entities in all of its regions, and starts their clients. */
async function startUnderLoad(regions: readonly string[], members = regions): Promise<void> {
  const all = stack.regions.map(({ region }) => region);
  suite = await openFaultHarness(stack, {
    regions: all,
    members,
    later: all.filter((region) => !regions.includes(region)),
    declaration,
  });
  const operations = [{ field: 'count', op: 'increment', by: 1 }];
  for (const [index, ids] of pages.entries()) {
    const region = regions[index % regions.length]!;
    const changes = ids.map((id) => ({ type: 'tally', id, operations, mutationId: newMutationId(region) }));
    await clientOf(region).batch(changes, { acks: '1' });
  }
  load = await Load.open('load');
  for (const region of regions) addNoteClients(load, clientOf(region));
  await load.untilAllSucceed();
}

/** Starts a further region. If the settings of the others do not name it yet, they are restarted, one after another. */
async function add(region: string, copyOf?: string): Promise<void> {
  if (copyOf !== undefined) await suite.replaceDatabase(region, copyOf);
  const members = suite.regions.slice(0, suite.regions.indexOf(region) + 1);
  for (const other of members.slice(0, -1)) {
    if (suite.environmentOf(other)['ATOLL_PEERS']?.includes(`${region}=`)) continue;
    await suite.restart(other, { members });
    await suite.ready(other);
  }
  if (copyOf === undefined) return suite.restart(region, { members });
  // A region refuses a copy whose leases have not expired.
  const leases = 'select from atoll.shard_owner where lease_until > clock_timestamp()';
  await until(async () => (await execute(suite.databaseUrl(region), leases)).length === 0);
  await suite.restart(region, { members, environment: { ATOLL_COPY_OF: copyOf } });
}

/** Adds a region, and reads the existing entities in it from its first moment: it refuses until it has all of them. */
async function join(region: string, copyOf?: string): Promise<void> {
  await add(region, copyOf);
  const client = clientOf(region);
  let refused = 0;
  const untilAnswered = async <T>(read: () => Promise<T>): Promise<T> => {
    for (;;) {
      try {
        return await read();
      } catch (error) {
        if (!(error instanceof RequestRefused) || !error.retryable) throw error;
        refused += 1;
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

it(
  'a new system serves while one of three regions was never started, and further regions join under load',
  async () => {
    await startUnderLoad(['us', 'eu'], three);
    await join('ap');
    if (isFullSize) await join(fourth);
    await expectConsistentNotes(load);
  },
  millisMax,
);

it(
  'a region that starts with a copy of the database of us fetches only what the copy lacks',
  async () => {
    const [regions, added] = sized({ short: [['us', 'eu'], 'ap'] as const, full: [three, fourth] as const });
    await startUnderLoad(regions);
    const begun = new Date().toISOString();
    await join(added, 'us');

    const [{ copied, lacked }] = (await execute(
      suite.databaseUrl(added),
      `select count(*) filter (where stored_at < '${begun}')::int as copied,
         count(*) filter (where stored_at >= '${begun}')::int as lacked from atoll.event`,
    )) as [{ readonly copied: number; readonly lacked: number }];
    const fetched = await metricOf(clientOf(added), 'events_fetched_total');
    expect(copied).toBeGreaterThanOrEqual(pages.length * pageSize);
    expect(lacked).toBeGreaterThan(0);
    // Each other region may send an event that is missing.
    expect(fetched).toBeLessThanOrEqual(lacked * regions.length);
    expect(fetched).toBeLessThan(copied);
    await expectConsistentNotes(load);
  },
  millisMax,
);
