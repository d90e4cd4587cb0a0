// @needs servers
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import type { FieldOperation } from '@atoll/api/types.js';
import {
  awaitConvergence,
  handOver,
  readLinks,
  readTopology,
  removeRegion,
  revokeEscrow,
  type RegionClient,
} from '@atoll/client/admin';
import { tourSchema } from '@atoll/demo/programs.js';
import { repositoryRoot } from '../paths.js';
import { clusterOf } from './faults/topic-tools.js';
import { execute } from './own-database.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import { sharedStack } from './shared-stack.js';
import { retryUnlessSearch } from './retry-unless-search.js';

const regions = ['us', 'eu', 'ap'];
const patient = { timeout: 60_000 };
let suite: FaultHarness;

// us has the default Kafka driver.
beforeAll(async () => {
  suite = await openFaultHarness(sharedStack(), {
    regions,
    later: regions,
    schema: tourSchema,
  });
  const environment = { ATOLL_KAFKA_DRIVER: 'kafkajs' };
  await Promise.all(regions.map((region) => suite.restart(region, region === 'us' ? {} : { environment })));
  await Promise.all(regions.map((region) => suite.ready(region)));
});
afterAll(() => suite?.close());

const at = (region: string): RegionClient => suite.client(region);

let changes = 0;
const change = (region: string, type: string, operation: FieldOperation, maxWaitMillis = 5_000) =>
  at(region).change(
    { type, id: 'faults' },
    { operations: [operation] },
    { mutationId: `faults-${(changes += 1)}`, maxWaitMillis },
  );

/** For a write that must succeed, also in a region that has just become ready. */
function store(region: string, type: string, operation: FieldOperation, maxWaitMillis = 5_000) {
  const options = { mutationId: `faults-${(changes += 1)}`, maxWaitMillis };
  return retryUnlessSearch(() =>
    at(region).change({ type, id: 'faults' }, { operations: [operation] }, options),
  );
}

/** Asks the broker: only kafkajs reads as a member of a consumer group. */
async function readsWithKafkajs(region: string): Promise<boolean> {
  const admin = clusterOf(suite, region).admin();
  await admin.connect();
  try {
    const ids = (await admin.listGroups()).groups.map(({ groupId }) => groupId);
    const members = (await admin.describeGroups(ids)).groups.flatMap((group) => group.members);
    return members.some(({ clientId }) => clientId.startsWith(`${region}-${suite.service(region).pid}-`));
  } finally {
    await admin.disconnect();
  }
}

it('two regions on kafkajs and one on the default driver lose no write through a partition and a kill', async () => {
  let sold = 0;
  const sellIn = async (...sellers: readonly string[]): Promise<void> => {
    await Promise.all(
      sellers.map((region) => store(region, 'product', { field: 'sold', op: 'increment', by: 1 })),
    );
    sold += sellers.length;
  };
  const expectConverged = async (): Promise<void> => {
    expect(await awaitConvergence(suite.clients, patient.timeout)).toEqual([]);
    for (const client of suite.clients)
      expect((await client.read({ type: 'product', id: 'faults' })).value, client.region).toMatchObject({
        sold,
      });
  };
  const fetched = (): Promise<readonly number[]> =>
    Promise.all(regions.map((region) => suite.counter(region, 'events_fetched_total')));
  /** Regions also converge without Kafka, because they fetch from each other what they do not have. */
  const expectKafkaCarriesAll = (): Promise<void> =>
    vi.waitFor(async () => {
      const before = await fetched();
      await sellIn(...regions);
      await expectConverged();
      expect(await fetched(), 'events that did not come by Kafka').toEqual(before);
    }, patient);

  await expectKafkaCarriesAll();
  await suite.cut('eu');
  await sellIn(...regions);
  await suite.kill('eu');
  await sellIn('us', 'ap');
  await suite.start('eu');
  await sellIn(...regions);
  expect((await at('eu').read({ type: 'product', id: 'faults' })).value).toMatchObject({ sold: sold - 6 });
  await suite.heal();
  await expectConverged();
  await expectKafkaCarriesAll();
  await expect.poll(() => Promise.all(regions.map(readsWithKafkajs))).toEqual([false, true, true]);
});

// An outbox that is read in commit order would wait for the transaction.
it('replicates a write while an older transaction is open in both databases', async () => {
  const sessions = ['us', 'ap'].map((region) => new pg.Client(suite.databaseUrl(region)));
  try {
    for (const session of sessions) {
      await session.connect();
      await session.query('begin; select pg_current_xact_id()');
    }
    await store('us', 'cart', { field: 'coupon', op: 'set', value: 'during a transaction' });
    await expect
      .poll(async () => (await at('ap').read({ type: 'cart', id: 'faults' })).value, patient)
      .toMatchObject({ coupon: 'during a transaction' });
  } finally {
    await Promise.all(sessions.map((session) => session.end()));
  }
});

it('is not ready while its database stores nothing, and names the error of Postgres', async () => {
  await store('ap', 'cart', { field: 'coupon', op: 'set', value: 'before' });
  const url = suite.databaseUrl('ap');
  await execute(
    url,
    `create function atoll.full_disk() returns trigger language plpgsql as $$
     begin raise exception 'No space left on device' using errcode = 'disk_full'; end $$;
     create trigger full_disk before insert on atoll.event for each row execute function atoll.full_disk()`,
  );
  const write = (): Promise<unknown> =>
    change('ap', 'cart', { field: 'coupon', op: 'set', value: 'x' }, 2_000);
  await expect(write()).rejects.toThrow();
  const readiness = async () => {
    const response = await fetch(new URL('/readyz', suite.url('ap')));
    return [response.status, await response.text()];
  };
  // Commits must have failed for a second.
  await expect.poll(readiness).toEqual([503, expect.stringContaining('No space left on device')]);
  expect((await readTopology(at('ap'))).problem).toContain('No space left on device');
  await vi.waitFor(() => expect(write()).rejects.toMatchObject({ code: 'unavailable' }), patient);
  await store('us', 'cart', { field: 'coupon', op: 'set', value: 'not stored in ap' });
  await vi.waitFor(async () => {
    const link = (await readLinks(at('ap'))).find(({ region }) => region === 'us');
    expect(link?.behindHere).toBeGreaterThan(0);
  }, patient);
  await execute(url, 'drop trigger full_disk on atoll.event');
  await suite.ready('ap');
  await store('ap', 'cart', { field: 'coupon', op: 'set', value: 'after' });
});

it('moves no units if the CLI has the addresses of two regions swapped', async () => {
  const stock = { type: 'stock', id: 'swapped' };
  // A single unit is not shared among the regions.
  const operations = [{ field: 'units', op: 'increment', by: 1 }];
  await vi.waitFor(() => at('ap').change(stock, { operations }, { mutationId: 'swapped' }), patient);
  const command = [
    join(repositoryRoot, 'bin', 'atoll.js'),
    ...'escrow drain --region eu --to us --apply'.split(' '),
  ];
  const env = {
    ...process.env,
    ATOLL_ENDPOINTS: `us=${suite.url('us')};eu=${suite.url('ap')};ap=${suite.url('eu')}`,
  };
  const ended: unknown = await promisify(execFile)(process.execPath, command, { env }).catch(
    (error: unknown) => error,
  );
  expect((await at('ap').read(stock)).value).toMatchObject({ units: { escrowHere: 1 } });
  expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining("leads to region 'ap'") });
});

// The last test, because eu does not return.
it('serves without a region that led strong shards and had units, when the settings do not name it any more', async () => {
  await store('eu', 'stock', { field: 'units', op: 'increment', by: 30 });
  const paid = await store('eu', 'payment', { field: 'capturedBy', op: 'set', value: 'till' }, 20_000);
  const shard = Number(paid.dot.split(':')[1]);
  await vi.waitFor(() => handOver(at('eu'), { shard, to: 'eu', force: false }), patient);
  const isThere = async (): Promise<void> =>
    expect((await at('us').read({ type: 'stock', id: 'faults' })).value).toMatchObject({
      units: { value: 30 },
    });
  await vi.waitFor(isThere, patient);

  await suite.takeOut('eu');
  const strong = await retryUnlessSearch(() =>
    at('us').read({ type: 'payment', id: 'faults' }, { consistency: 'strong', maxWaitMillis: 20_000 }),
  );
  expect(strong.value).toMatchObject({ capturedBy: 'till' });
  const spend = (): Promise<unknown> => change('us', 'stock', { field: 'units', op: 'spend', by: 30 });
  await expect(spend()).rejects.toThrow(/atoll escrow revoke --from eu/);
  const revoke = () => revokeEscrow(at('ap'), { from: 'eu', dryRun: false });
  await expect(revoke()).rejects.toThrow(/atoll region remove eu/);
  await vi.waitFor(async () => {
    const removals = ['us', 'ap'].map((region) => removeRegion(at(region), { region: 'eu', dryRun: false }));
    expect(await Promise.all(removals)).toMatchObject([{ state: 'removed' }, { state: 'removed' }]);
  }, patient);
  await vi.waitFor(async () => expect(await revoke()).toMatchObject({ counters: [], next: null }), patient);
  await store('ap', 'stock', { field: 'units', op: 'spend', by: 30 });
});
