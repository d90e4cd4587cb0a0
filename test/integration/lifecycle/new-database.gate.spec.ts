import { expect, it, vi, type TestContext } from 'vitest';
import type { FieldOperation } from '@atoll/api/types.js';
import { buildCli } from '@atoll/cli/cli.js';
import { newMutationId, type RequestRejected } from '@atoll/client';
import {
  awaitConvergence,
  createRegionClient,
  handOver,
  joinRegion,
  readTopology,
  removeRegion,
  revokeEscrow,
} from '@atoll/client/admin';
import { unpackEvents } from '@atoll/core/events/event-pack.js';
import { hashToShard } from '@atoll/core/events/sharding.js';
import { startLoadBalancer } from '@atoll/devstack/regions/load-balancer.js';
import type { StackDescriptor } from '@atoll/devstack/stack.js';
import { eventTopicOf } from '@atoll/engine/ports/transport.js';
import { freePort } from '../../api/free-port.js';
import { readText } from '../../conventions/repository.js';
import { compiledModule } from '../../paths.js';
import { inSearch } from '../../search.js';
import { openFaultHarness, type FaultHarness, type FaultHarnessOptions } from '../faults/fault-harness.js';
import { clusterOf, moveToEnd, readTopic } from '../faults/topic-tools.js';
import { execute, OwnDatabase } from '../own-database.js';
import { sharedStack } from '../shared-stack.js';
import { retryUnlessSearch } from '../retry-unless-search.js';
import { startSideStack, deployments } from '../side-stack.js';
import { until } from '../until.js';

const patient = { millisMax: 60_000 };
const millisMax = 300_000;
/** The gate has time only for the restore. */
const long = { tags: 'long', timeout: millisMax };
const cart = { type: 'cart', id: '1' };

/** Starts regions until the end of the test, and returns them with the steps of both tests. */
async function startRegions(
  context: TestContext,
  stack: StackDescriptor,
  regions: readonly string[],
  schema = 'api/schema.js',
  more: Partial<FaultHarnessOptions> = {},
) {
  const suite = await openFaultHarness(stack, { regions, schema: compiledModule(schema), ...more });
  context.onTestFinished(() => suite.close());
  const at = (region: string) => suite.client(region);
  const addView = (region: string) => {
    const mutationId = newMutationId(region);
    return retryUnlessSearch(() =>
      at(region).change(cart, { operations: [{ field: 'views', op: 'increment', by: 1 }] }, { mutationId }),
    );
  };
  const views = async (region: string): Promise<unknown> => (await at(region).read(cart)).value?.['views'];
  const health = async (region: string) =>
    (await (await fetch(new URL('/readyz', suite.url(region)))).json()) as {
      readonly code?: string;
      readonly detail?: string;
      readonly waitsFor?: readonly string[];
    };
  const hasStopped = (region: string): Promise<void> =>
    until(async () => (await health(region)).code === 'database_replaced', patient);
  const loseDatabase = async (region: string): Promise<void> => {
    await suite.replaceDatabase(region);
    await suite.restart(region);
    await hasStopped(region);
  };
  const atoll = async (...args: string[]) => {
    const result = { code: -1, out: '' };
    const write = (text: string): void => void (result.out += text);
    const cli = buildCli({
      streams: { out: write, err: write },
      signalExitCode: () => undefined,
      onExit: (code) => (result.code = code),
    });
    const endpoints = regions.map((region) => `${region}=${suite.url(region)}`);
    await cli.parseAsync([...args, '--endpoint', ...endpoints], { from: 'user' });
    return result;
  };
  return { suite, atoll, at, addView, views, health, hasStopped, loseDatabase };
}

/** A bounded counter with 9 units, of which eu, us and ap have 3 each. */
async function newStock(suite: FaultHarness, id: string) {
  const stock = { type: 'stock', id };
  const change = (region: string, operations: readonly FieldOperation[], mutationId: string) =>
    suite.client(region).change(stock, { operations }, { mutationId, maxWaitMillis: 20_000 });
  const shares = ['us', 'ap'].map((to) => ({ field: 'units', op: 'transfer', to, by: 3 }));
  await change('eu', [{ field: 'units', op: 'increment', by: 9 }, ...shares], newMutationId('eu'));
  const sale = (by: number): readonly FieldOperation[] => [{ field: 'units', op: 'spend', by }];
  const mutationId = newMutationId('eu');
  return {
    sellInEu: () => change('eu', sale(2), mutationId),
    retryInAp: () =>
      suite
        .client('ap')
        .change(stock, { operations: sale(2) }, { mutationId, acks: 'majority', maxWaitMillis: 20_000 }),
    /** The sale of 2 counts once: us sells exactly 7 more. */
    async expectSevenLeft(): Promise<void> {
      expect(await awaitConvergence(suite.clients, patient.millisMax)).toEqual([]);
      for (const client of suite.clients)
        expect((await client.read(stock)).value, client.region).toMatchObject({ units: { value: 7 } });
      await change('us', sale(7), newMutationId('us'));
      await expect(change('us', sale(1), newMutationId('us'))).rejects.toMatchObject({
        code: 'insufficient_escrow',
      });
    },
  };
}

it.concurrent(
  'a region with an empty database stops, and after one command has its data again (INV-8)',
  long,
  async (context) => {
    const [ca, uk] = deployments[1];
    const stack = await startSideStack(context, [ca, uk]);
    const { suite, atoll, at, addView, views, health, loseDatabase } = await startRegions(context, stack, [
      ca,
      uk,
    ]);
    const readView = (settings = '') =>
      execute(suite.databaseUrl(ca), `${settings}; select from atoll_data.cart`);
    await addView(ca);
    await until(async () => (await views(uk)) === 1);
    await at(uk).change(
      { type: 'cart', id: '2' },
      { operations: [{ field: 'views', op: 'increment', by: 1 }] },
      { mutationId: newMutationId(uk) },
    );

    await loseDatabase(ca);
    await expect(views(ca)).rejects.toMatchObject({ code: 'database_replaced' });
    expect((await health(ca)).detail).toContain(`atoll region join ${ca}`);
    expect((await readTopology(at(ca))).problem).toContain(`atoll region join ${ca}`);
    expect(await views(uk)).toBe(1);
    const { code, out } = await atoll('status');
    expect(code).toBe(3);
    expect(out).toMatch(new RegExp(`^${ca} +stopped +\\S+ +\\? +0 of \\d+ +\\? +\\? +\\S+$`, 'm'));
    expect(out).toMatch(new RegExp(`^${uk} +${ca} +\\d+ +[1-9]`, 'm'));
    await expect(readView()).rejects.toThrow(`the data may be old: region ${ca} has`);

    // From here on, the operator and uk reach the region through a load balancer.
    const { http, grpc, readyHttp, readyGrpc } = suite.stack.region(ca).ports;
    const admin = { http: await freePort(), grpc: await freePort() };
    const loadBalancer = await startLoadBalancer({
      processes: [{ http, grpc }],
      client: { http: readyHttp, grpc: readyGrpc },
      admin,
    });
    context.onTestFinished(() => loadBalancer.close());
    await suite.stack.grpcTarget(ca, admin.grpc);
    await suite.stack.link(uk, ca).reset();
    const atPort = (port: number) => createRegionClient({ region: ca, url: `http://127.0.0.1:${port}` });
    await expect(readTopology(atPort(readyHttp))).rejects.toThrow('use its admin address');
    const operator = atPort(admin.http);
    expect(await readTopology(operator)).toMatchObject({ state: 'stopped' });

    const plan = await joinRegion(operator, { dryRun: true });
    expect(plan).toMatchObject({ state: 'stopped', applied: false, missingEvents: 1, eventsOnlyHere: 0 });
    expect(await joinRegion(operator, { dryRun: false })).toMatchObject({ applied: true });
    expect(await joinRegion(operator, { dryRun: false })).toMatchObject({ applied: false });
    await suite.ready(ca);
    expect(await views(ca)).toBe(1);
    await vi.waitFor(() => readView("set atoll.max_staleness = '1 minute'"), patient.millisMax);
    await addView(ca);
    await until(async () => (await views(uk)) === 2);
  },
);

it.concurrent(
  'a second deployment with the same keys and Kafka changes nothing in the first, and serves its backup under another name',
  long,
  async (context) => {
    const regions = ['de', 'fr'];
    const start = async (more: Partial<FaultHarnessOptions>) =>
      startRegions(context, await startSideStack(context, regions), regions, undefined, more);
    const first = await start({ environment: { ATOLL_DEPLOYMENT: 'production' } });
    const second = await start({ keys: first.suite.keys, later: regions, configured: ['de'] });
    const withSameName = (cluster: string) => {
      const brokers = first.suite.stack.region(cluster).kafkaBrokersFrom(cluster).join();
      return { environment: { ATOLL_DEPLOYMENT: 'production', ATOLL_KAFKA: `de=${brokers}` } };
    };

    // The first de has written nothing to this cluster yet, so the second one starts.
    await second.suite.restart('de', withSameName('fr'));
    await second.suite.ready('de');
    const isReported = async (): Promise<boolean> => {
      await second.addView('de');
      expect(await first.views('fr'), 'views in production').toBeUndefined();
      const { problems } = await readTopology(first.at('fr'));
      return problems.some(({ problem }) =>
        problem.includes("no region of deployment 'production' has accepted"),
      );
    };
    await until(isReported, { ...patient, pollMillis: 500 });
    for (const region of regions) await first.addView(region);
    await awaitConvergence(first.suite.clients, patient.millisMax);
    expect([await first.views('de'), await first.views('fr')]).toEqual([2, 2]);

    await second.suite.replaceDatabase('de');
    await second.suite.restart('de', withSameName('de'));
    await second.hasStopped('de');
    expect(await second.atoll('region', 'join', 'de', '--apply')).toEqual({
      code: 4,
      out: expect.stringMatching(/is receiving new records from de~.*its own ATOLL_DEPLOYMENT/),
    });

    // "Test a backup" in docs/operating/backups.md.
    await second.suite.replaceDatabase('de', first.suite.databaseUrl('de'));
    // A process rejects a clone whose leases have not ended.
    const leases = `
      select from atoll.shard_owner where lease_until > clock_timestamp()
      union all select from atoll.process where lease_until > clock_timestamp()`;
    await until(async () => (await execute(second.suite.databaseUrl('de'), leases)).length === 0, patient);
    const environment = { ATOLL_DEPLOYMENT: 'backup-test', ATOLL_CLONE_OF: 'production/de' };
    await second.suite.restart('de', { environment });
    await second.suite.ready('de');
    await second.addView('de');
    expect(await second.views('de')).toBe(3);

    // A further region verifies the events of production, which it fetches from the clone.
    await Promise.all(regions.map((one) => second.suite.restart(one, { environment, configured: regions })));
    await second.hasStopped('fr');
    await joinRegion(second.at('fr'), { dryRun: false });
    await second.suite.ready('fr');
    expect(await second.views('fr')).toBe(3);
    await awaitConvergence(first.suite.clients, patient.millisMax);
    expect([await first.views('de'), await first.views('fr')]).toEqual([2, 2]);
  },
);

it.concurrent(
  'a half removal is taken back; the others continue without a destroyed region, also when one loses its database, and keep retried sales (INV-9)',
  long,
  async (context) => {
    const regions = ['us', 'eu', 'ap'];
    const { suite, atoll, at, addView, views, hasStopped, loseDatabase } = await startRegions(
      context,
      sharedStack(),
      regions,
    );
    const join = async (region: string): Promise<void> => {
      await joinRegion(at(region), { dryRun: false });
      await suite.ready(region);
    };
    const hasRemoved = (from: string, state: 'removing' | 'removed'): Promise<void> =>
      until(async () => {
        const removal = await removeRegion(at(from), { region: 'eu', dryRun: false }).catch(() => undefined);
        return removal?.state === state;
      }, patient);
    const revoke = () => revokeEscrow(at('ap'), { from: 'eu', dryRun: false });
    /** The last writes of eu reach its own Kafka, and no other region. */
    const destroyEuAfter = async <Written>(write: () => Promise<Written>): Promise<Written> => {
      expect(await awaitConvergence(suite.clients, patient.millisMax)).toEqual([]);
      const links = ['us', 'ap'].flatMap((other) => [
        suite.stack.link('eu', other),
        suite.stack.link(other, 'eu'),
      ]);
      await Promise.all(links.map((link) => link.cut('both', { mode: 'reset' })));
      const written = await write();
      await suite.shutDown('eu');
      await Promise.all(links.map((link) => link.heal()));
      return written;
    };

    // The removal reaches only us. That stops eu when it returns.
    for (const region of regions) await addView(region);
    await suite.shutDown('eu');
    await hasRemoved('us', 'removing');
    await suite.restart('eu');
    await hasStopped('eu');
    const { out } = await vi.waitFor(async () => {
      const status = await atoll('status');
      expect(status.out).toContain('The removal of eu has not finished');
      expect(status.code, status.out).toBe(3);
      return status;
    }, patient.millisMax);
    expect(out).toContain('atoll region join eu --apply');
    // A busy machine can delay the heartbeats of any link.
    inSearch(() => expect(out).not.toContain('partitioned'));
    expect(await atoll('region', 'join', 'eu', '--apply')).toMatchObject({ code: 0 });
    await suite.ready('eu');
    await until(async () => (await atoll('status')).code === 0, patient);

    for (const region of regions) await until(async () => (await views(region)) === 3, patient);
    await expect(removeRegion(at('us'), { region: 'eu', dryRun: false })).rejects.toMatchObject({
      code: 'precondition_failed',
    });

    const revoked = await newStock(suite, 'revoked');
    const { session } = await destroyEuAfter(() => revoked.sellInEu().then(() => addView('eu')));
    await revoked.retryInAp();

    await loseDatabase('us');
    const plan = at('us').request('POST /v1/admin/region/join', { body: { dryRun: true } });
    await expect(plan).rejects.toThrow(/atoll region remove eu/);
    await hasRemoved('ap', 'removing');
    await join('us');
    for (const region of ['us', 'ap']) await hasRemoved(region, 'removed');
    await loseDatabase('us');
    await join('us');
    expect(await views('us')).toBe(3);

    for (const region of ['us', 'ap']) await hasRemoved(region, 'removed');
    await until(async () => (await revoke().catch(() => undefined))?.counters.length === 0, patient);
    // A client that had seen the write learns once that it is lost.
    for (const region of ['us', 'ap']) {
      const rejected = await at(region)
        .read(cart, { session })
        .catch((error: unknown) => error as RequestRejected);
      expect(rejected).toMatchObject({ code: 'session_lost_writes' });
      const next = (rejected as RequestRejected).problem.session;
      expect((await at(region).read(cart, { session: next! })).value?.['views']).toBe(3);
    }

    // eu returns. Its last write is lost, and its old database cannot be used, because it has that write.
    await suite.restart('eu');
    await hasStopped('eu');
    await expect(joinRegion(at('eu'), { dryRun: false })).rejects.toThrow(/no other region had/);
    await loseDatabase('eu');
    await join('eu');
    for (const region of regions) await addView(region);
    for (const region of regions) await until(async () => (await views(region)) === 6, patient);
    await revoked.expectSevenLeft();

    // Without a removal the escrow is not revoked, because the first attempt of the sale returns from the
    // Kafka of eu.
    const kept = await newStock(suite, 'kept');
    await destroyEuAfter(kept.sellInEu);
    await kept.retryInAp();
    await vi.waitFor(() => expect(revoke()).rejects.toThrow(/atoll region remove eu/), {
      timeout: patient.millisMax,
    });
    await loseDatabase('eu');
    await join('eu');
    await kept.expectSevenLeft();

    // eu is closed for good, and the settings do not name it any more.
    await suite.takeOut('eu');
    await loseDatabase('us');
    await join('us');
    expect(await views('us')).toBe(6);
  },
);

it(
  'a removal keeps a backlog that only Kafka has, and that exceeds the reorder buffer',
  long,
  async (context) => {
    const [kept, lost] = ['es', 'pt'];
    const stack = await startSideStack(context, [kept, lost]);
    // With the default name, it would make the new databases of a concurrent test wait.
    const deployment = 'backlog';
    const { suite, at } = await startRegions(context, stack, [kept, lost], undefined, {
      environment: { ATOLL_DEPLOYMENT: deployment },
      processes: { [kept]: 2 },
    });
    const record = { type: 'record', id: '1' };
    const writes = 60;
    const sinceMillis = Date.now();
    await suite.shutDown(kept);
    for (let number = 1; number <= writes; number += 1) {
      const operations = [{ field: 'value', op: 'set', value: `${number}`.padEnd(300_000) }];
      await at(lost).change(record, { operations }, { mutationId: newMutationId(lost) });
    }
    const [cluster, topic] = [clusterOf(suite, kept), eventTopicOf(lost, deployment)];
    const readEvents = async () =>
      (await readTopic(cluster, topic, sinceMillis)).flatMap((record) =>
        (unpackEvents(record.message.value!) ?? []).map((bytes) => ({
          record,
          event: Buffer.from(bytes).toString(),
        })),
      );
    await until(async () => new Set((await readEvents()).map(({ event }) => event)).size === writes, patient);
    await suite.kill(lost);
    // All other events now arrive before the first one, and fill the buffer.
    const events = await readEvents();
    await moveToEnd(cluster, topic, events.findLast(({ event }) => event === events[0]!.event)!.record);

    await suite.start(kept);
    await vi.waitFor(async () => {
      const removal = await removeRegion(at(kept), { region: lost, dryRun: false });
      expect(removal.state).toBe('removed');
    }, patient.millisMax);
    expect(await suite.counter(kept, 'reorder_dropped_total')).toBeGreaterThan(0);
    for (const client of suite.clientsOf(kept))
      expect(Number((await client.read(record)).value?.['value'])).toBe(writes);
  },
);

it(
  'a restored region waits without evidence; if its Kafka is restored too, the fork is reported, and the runbook ends it',
  async (context) => {
    const regions = ['us', 'eu', 'ap'];
    const stack = sharedStack();
    const databases: OwnDatabase[] = [];
    // Runs after the regions have stopped.
    context.onTestFinished(async () => void (await Promise.all(databases.map((one) => one.drop()))));
    const { suite, atoll, at, health, hasStopped } = await startRegions(
      context,
      stack,
      regions,
      'histories/schema.js',
    );
    const newDatabase = async (region: string): Promise<OwnDatabase> => {
      const database = await OwnDatabase.create(stack, region);
      databases.push(database);
      return database;
    };
    const startWith = (region: string, { url }: OwnDatabase): Promise<void> =>
      suite.restart(region, { environment: { ATOLL_POSTGRES_URL: url } });
    const [note, tally] = [
      { type: 'note', id: '1' },
      { type: 'strong_tally', id: '1' },
    ];
    const valuesIn = async (region: string): Promise<string> => {
      const reads = [note, tally].map((entity) => at(region).read(entity, { consistency: 'eventual' }));
      const [text, count] = await Promise.all(reads);
      return `${text?.value?.['text'] as string} ${count?.value?.['count'] as number}`;
    };
    /** An eventual and a strong write in eu. @returns their mutation ids */
    const write = async (text: string, by: number): Promise<readonly string[]> => {
      const changes = [
        { entity: note, operation: { field: 'text', op: 'set', value: text } },
        { entity: tally, operation: { field: 'count', op: 'increment', by } },
      ] as const;
      const ids = changes.map(async ({ entity, operation }) => {
        const mutationId = newMutationId('eu');
        const change = () => at('eu').change(entity, { operations: [operation] }, { mutationId });
        // The shard may have no leader yet.
        await vi.waitFor(change, { timeout: patient.millisMax });
        return mutationId;
      });
      return Promise.all(ids);
    };
    // Another mode would buffer the lost writes, and deliver them when the link heals.
    const cut = (one: string, other: string) =>
      Promise.all(
        [suite.stack.link(one, other), suite.stack.link(other, one)].map((link) =>
          link.cut('both', { mode: 'reset' }),
        ),
      );
    const shows = (region: string, values: string): Promise<void> =>
      vi.waitFor(async () => expect(await valuesIn(region), region).toBe(values), patient.millisMax);
    await write('first', 1);
    for (const region of regions) await shows(region, 'first 1');

    // ap is down since before the snapshot. The Kafka of eu stops at its moment, so it returns as if it was
    // restored too.
    await Promise.all([suite.kill('ap'), cut('eu', 'ap'), suite.pause('eu')]);
    await suite.kill('eu', 'kafka');
    const restored = await newDatabase('eu');
    await restored.copyFrom(suite.databaseUrl('eu'));
    // A snapshot of the volume keeps the identifier of the database, unlike a dump.
    await execute(
      restored.url,
      'update atoll.region_identity set database_oid = (select oid from pg_database where datname = current_database())',
    );
    await suite.start('eu');
    // The leader stores a strong write as its own event. If that were us, the write would reach the Kafka of
    // ap, and not be lost.
    const shard = hashToShard(tally, (await readTopology(at('eu'))).shards);
    await vi.waitFor(() => handOver(at('eu'), { shard, to: 'eu', force: false }), patient.millisMax);
    const lost = await write('lost', 10);
    await shows('us', 'lost 11');

    await Promise.all([suite.kill('eu'), suite.kill('eu', 'postgres')]);
    await suite.heal();
    await Promise.all([cut('us', 'eu'), cut('us', 'ap'), suite.start('eu', 'postgres')]);
    await Promise.all([startWith('eu', restored), suite.start('ap')]);
    await until(
      async () => {
        const { detail = 'eu serves', waitsFor } = await health('eu');
        expect(detail).toContain('is checking');
        return detail.includes('atoll region join') && waitsFor?.join() === 'us';
      },
      { ...patient, diagnosis: suite.diagnosis },
    );
    expect(await health('eu')).toMatchObject({ code: 'unavailable', state: 'checking', waitsFor: ['us'] });
    expect(await atoll('status')).toMatchObject({
      code: 3,
      out: expect.stringMatching(/atoll region join eu --apply[^]*^eu +checking, waits for us/m),
    });

    await suite.start('eu', 'kafka');
    await suite.ready('eu');
    await write('kept', 100);
    await shows('ap', 'kept 101');
    await suite.heal();
    await hasStopped('eu');
    expect((await atoll('status')).code).not.toBe(0);
    expect((await atoll('region', 'join', 'eu')).out).toContain('runbook atoll-fork');

    // The runbook. The branch of ap is kept.
    await suite.kill('eu');
    const deleteTopic = async (region: string): Promise<void> => {
      const admin = clusterOf(suite, region).admin();
      await admin.connect();
      await admin.deleteTopics({ topics: [eventTopicOf('eu')] }).finally(() => admin.disconnect());
    };
    await Promise.all(regions.map(deleteTopic));
    const startEmpty = async () => startWith('eu', await newDatabase('eu'));
    await Promise.all([suite.restart('us'), suite.restart('ap'), startEmpty()]);
    expect((await atoll('region', 'join', 'eu', '--apply')).out).toContain('have different events');
    await startWith('us', await newDatabase('us'));
    const joins = await Promise.all(['us', 'eu'].map((region) => atoll('region', 'join', region, '--apply')));
    expect(joins).toMatchObject([{ code: 0 }, { code: 0 }]);
    for (const region of regions) await suite.ready(region);
    for (const region of regions) await shows(region, 'kept 101');
    await vi.waitFor(async () => expect(await atoll('status')).toMatchObject({ code: 0 }), {
      timeout: patient.millisMax,
    });

    const [, query = ''] = /```sql([^]*?)```/.exec(readText('docs/operating/runbooks/atoll-fork.md')) ?? [];
    const writesIn = async (url: string): Promise<readonly string[]> =>
      (await execute(url, query)).map((row) => (row as { readonly event: string }).event);
    const kept = await writesIn(suite.databaseUrl('ap'));
    const replaced = [...(await writesIn(suite.databaseUrl('us'))), ...(await writesIn(restored.url))];
    const listed = replaced
      .filter((event) => !kept.includes(event))
      .map((event) => (JSON.parse(event) as { readonly mutation: readonly string[] }).mutation[0]);
    expect(new Set(listed)).toEqual(new Set(lost));
  },
  millisMax,
);
