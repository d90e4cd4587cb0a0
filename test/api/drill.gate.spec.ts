import { once } from 'node:events';
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { connectAtoll, newMutationId } from '@atoll/client';
import { awaitConvergence, createRegionClient, findProblems, type RegionClient } from '@atoll/client/admin';
import {
  drill,
  drillDeployed,
  rehearse,
  type DeployedDrillPlan,
  type DrillPlan,
  type Fault,
  type ShowProgress,
  type TestAtoll,
} from '@atoll/testing';
import { damages } from '../simulation/verification/damage.js';
import { apiSchema } from './schema.js';
import { MemoryApiServers, apiServerStartMillisMax } from './memory-api-servers.js';

type Shop = typeof apiSchema;
type Plan = DrillPlan<Shop, 'us' | 'eu'>;

let servers: MemoryApiServers;
let clients: RegionClient[];
let atoll: TestAtoll<Shop, 'us' | 'eu'>;
beforeAll(async () => {
  servers = await MemoryApiServers.started();
  const regions = { us: (await servers.listen('us')).base, eu: (await servers.listen('eu')).base };
  clients = Object.entries(regions).map(([region, url]) => createRegionClient({ region, url }));
  atoll = {
    regions,
    adminRegions: regions,
    cut: async () => servers.cut(),
    heal: async () => servers.heal(),
    converged: () => awaitConvergence(clients, apiServerStartMillisMax),
  } as unknown as typeof atoll;
}, apiServerStartMillisMax);
afterEach(() => servers.heal());
afterAll(async () => {
  for (const client of clients) client.close();
  await servers?.stop();
}, apiServerStartMillisMax);

const run = (plan: Partial<Plan>, show?: ShowProgress) =>
  rehearse(
    drill<Shop, 'us' | 'eu'>('a partition', {
      config: '',
      perSecond: 20,
      stepSeconds: 0.3,
      load: (client, turn) =>
        client.session().cart.change(`${turn % 3}`, { field: 'views', op: 'increment', by: 1 }),
      steps: { 'eu is partitioned': () => atoll.cut('eu'), 'eu is back': () => atoll.heal() },
      expect: { failedRequests: 0, lostWrites: 0 },
      ...plan,
    }),
    atoll,
    undefined,
    show,
  );

it('a drill passes if all numbers are as expected', async () => {
  const report = await run({});
  expect([report.passed, report.failures]).toEqual([true, []]);
  expect(report.steps.map(({ name }) => name)).toEqual(['eu is partitioned', 'eu is back']);
  const views = (await clients[0]!.readMany('cart', ['0', '1', '2'])).entities.map(
    ({ value }) => value?.['views'],
  );
  expect(views.reduce<number>((sum, one) => sum + Number(one), 0)).toBe(
    report.warmUp.acknowledgedWrites + report.total.acknowledgedWrites,
  );
  // Each request is one write, and neither number includes the warm-up.
  expect(report.total.acknowledgedWrites).toBe(report.total.requests);
  expect(report).toMatchObject({ deployment: 'default', versions: ['0.0.0'], rpo: { millis: 0, writes: 0 } });
  expect(report.rto?.millis).toBe(report.total.longestPauseMillis);
});

it('a drill shows the progress of each phase, from its preparation to its last check', async () => {
  const shown = new Set<string>();
  const plan: Partial<Plan> = {
    prepare: async (_atoll, report) => report({ text: '1 of 2 carts', done: 1, total: 2 }),
    steps: { 'we sell': async (_atoll, report) => report({ text: '3 sold', done: 3, total: undefined }) },
    expect: { differences: 0, forks: 0 },
  };
  await run(plan, (describeNow, work) =>
    work().finally(() => shown.add(describeNow().text.replace(/ \(\d+ s\)/, ''))),
  );
  expect([...new Set([...shown].map((line) => line.split(':')[0]))]).toEqual([
    'preparing the data',
    'warming up',
    'running the load',
    'we sell',
    'looking for writes at risk',
    'waiting for the last responses',
    'waiting until the regions converge',
    'counting conflicts',
    'looking for lost writes',
    'comparing the regions',
    'verifying the regions',
    'counting forks',
  ]);
  expect(shown).toContain('preparing the data: 1 of 2 carts');
  expect(shown).toContain('we sell: 3 sold');
  expect([...shown]).toContainEqual(expect.stringMatching(/^comparing the regions: [1-9]\d* entities read/));
});

it('a drill measures its operations one by one, and counts stale reads while a region is partitioned', async () => {
  const load: Plan['load'] = {
    writes: (client) => client.session().cart.change('one', { field: 'views', op: 'increment', by: 1 }),
    reads: (client) => client.session().cart.read('one'),
  };
  const expectations = { failedRequests: { writes: 0, reads: 0 }, staleReads: { reads: 0 } };
  const { failures, steps, end } = await run({ load, expect: expectations, stepSeconds: 1 });
  expect(failures).toEqual([
    expect.stringMatching(
      /^stale reads, reads: expected at most 0, measured [1-9]\d*, exceeded in "eu is partitioned"/,
    ),
  ]);
  expect(steps[0]?.operations).toMatchObject({ writes: { staleReads: 0 }, reads: { failedRequests: 0 } });
  expect(end).toMatchObject({ conflicts: 0, lostWrites: [] });
});

it('a drill counts the results whose writes it cannot verify', async () => {
  const results = [undefined, null, 7, 'done', { id: '1', mutationId: 'm' }];
  const load: Plan['load'] = {
    own: async (_client, turn) => results[turn % results.length],
    mixed: async (client) => [await client.session().cart.update('mixed', { coupon: 'a' }), 'done'],
  };
  const { failures, operations } = await run({ load });
  expect(failures).toEqual([]);
  expect(operations.own).toMatchObject({
    acknowledgedWrites: 0,
    unverifiedResults: operations.own!.requests,
  });
  const { requests } = operations.mixed!;
  expect(operations.mixed).toMatchObject({ acknowledgedWrites: requests, unverifiedResults: requests });
});

describe('a drill with users who move', () => {
  const movingUsers: Plan['movingUsers'] = {
    from: 'eu',
    to: 'us',
    before: (session) => session.cart.update('moved', { coupon: 'a' }),
    after: (session) => session.cart.read('moved'),
  };

  it('reports them apart from the others', async () => {
    const expectations = { failedRequests: { 'users who move': 0, requests: 0 } };
    const { failures, steps } = await run({ movingUsers, expect: expectations, stepSeconds: 5 });
    expect(failures).toEqual([]);
    expect(Object.keys(steps[0]!.operations).sort()).toEqual(['requests', 'users who move']);
  });

  it('fails if none of them had a missing write', async () => {
    const { failures } = await run({ movingUsers, steps: { nothing: async () => undefined } });
    expect(failures).toEqual([expect.stringContaining('had a missing write')]);
  });
});

it('a drill finds that requests for an eventual type are not linearizable while a region is partitioned', async () => {
  const load: Plan['load'] = (client) =>
    client.session().cart.change('both', { field: 'coupon', op: 'set', value: 'a' });
  const expectations = { nonLinearizable: 0, differences: 0, forks: 0 };
  const { failures, end } = await run({ load, expect: expectations });
  expect(failures).toEqual([expect.stringMatching(/^not linearizable: expected at most 0, measured [1-9]/)]);
  expect(end).toMatchObject({ differences: [], forks: 0 });
});

it('a drill names the entities that differ between regions, and those that only a verification finds', async () => {
  const database = servers.databases.get('eu')!;
  const { entities, shards } = database;
  const session = connectAtoll<Shop>({ regions: atoll.regions, nearest: 'us' }).session();
  for (const id of ['value', 'event'])
    await session.cart.change(id, { field: 'views', op: 'increment', by: 1 });
  await atoll.converged();
  const row = entities.get('cart/value')!;
  const [event] = shards.flatMap(({ histories }) => histories.get('cart/event') ?? []);
  const { hash } = event!;
  onTestFinished(() => {
    entities.set('cart/value', row);
    Object.assign(event!, { hash });
  });
  const type = apiSchema.entityTypes.get('cart')!;
  damages['state changed'].plant({ database, entity: row.entity, type, field: 'views', earlier: row });
  Object.assign(event!, { hash: 'damaged' });
  const { failures, end } = await run({
    steps: { nothing: async () => undefined },
    expect: { differences: 0 },
  });
  expect(failures).toEqual(['differences between regions: expected at most 0, measured 3']);
  expect(end?.differences).toEqual([
    'cart value',
    'atoll verify: cart event in eu, cause log',
    'atoll verify: cart value in eu, cause row',
  ]);
});

it('a drill prepares data before its load, in all regions, and does not measure that', async () => {
  const id = 'sold in a drill';
  const load: Plan['load'] = (client) =>
    client.session().stock.change(id, { field: 'units', op: 'spend', by: 1 }, { ifExists: true });
  const prepare: Plan['prepare'] = ({ regions: { us: url } }) =>
    connectAtoll<Shop>({ regions: { us: url }, nearest: 'us' })
      .session()
      .stock.create(id, { units: { increment: 1_000 } });
  const { failures, warmUp, total } = await run({ prepare, load });
  expect(failures).toEqual([]);
  const stock = await clients[0]!.read({ type: 'stock', id });
  expect(stock.value?.['units']).toMatchObject({
    value: 1_000 - warmUp.acknowledgedWrites - total.acknowledgedWrites,
  });
  await expect(run({ prepare: () => Promise.reject(new Error('no stock')) })).rejects.toThrow(
    'the drill was not started: its data could not be prepared: no stock',
  );
});

it('a drill does not report a transfer of escrow after its load as a difference', async () => {
  const change = (op: string, rest = {}) =>
    clients[0]!.change(
      { type: 'stock', id: 'transferred' },
      { operations: [{ field: 'units', op, by: 1, ...rest }] },
      { mutationId: newMutationId('us') },
    );
  await change('increment');
  const converge = async () => {
    servers.heal();
    await awaitConvergence(clients, apiServerStartMillisMax);
  };
  const converged = vi.spyOn(atoll, 'converged').mockImplementation(converge);
  onTestFinished(() => converged.mockRestore());
  converged.mockImplementationOnce(async () => {
    await converge();
    servers.cut();
    await change('transfer', { to: 'eu' });
  });
  expect((await run({ expect: { differences: 0 } })).end?.differences).toEqual([]);
});

it('a drill fails with the name of the number that is higher than expected', async () => {
  const { passed, failures } = await run({ expect: { lostWrites: 0, p99Millis: 0 } });
  expect(passed).toBe(false);
  expect(failures).toEqual([
    expect.stringMatching(
      /^99% within: expected at most 0 ms, measured [1-9][\d.]* m?s, exceeded in "eu is (partitioned|back)"/,
    ),
  ]);
});

it('a drill fails if its load has not tested a limit', async () => {
  const load: Plan['load'] = {
    writes: (client, turn) => client.session().cart.update(`once-${turn}`, { coupon: 'a' }),
    reads: (client) => client.session().cart.read('never written'),
  };
  const { failures } = await run({
    load,
    expect: { staleReads: 0, nonLinearizable: 0, rpoMillis: { writes: 0, reads: 0 } },
  });
  expect(failures).toEqual([
    'stale reads: expected at most 0, not tested, because no read followed a write of its entity',
    'not linearizable: expected at most 0, not tested, because no entity that the load writes had a second request',
    'RPO, reads: expected at most 0 ms, not tested, because no write was acknowledged',
  ]);
});

it('a drill has no RTO if its load ends before the clients have recovered', async () => {
  let isBroken = false;
  const load: Plan['load'] = (client) =>
    client.session().cart.update('1', { coupon: isBroken ? 'too long for it' : 'a' });
  const steps = { 'all writes fail': async () => (isBroken = true) };
  const { rto, failures } = await run({ load, steps, stepSeconds: 1, expect: { rtoMillis: 60_000 } });
  expect([rto, failures]).toEqual([null, [expect.stringContaining('before the clients had recovered')]]);
});

it('a drill fails within its limits if a write is lost although no database was', async () => {
  const load: Plan['load'] = async (client, turn) => {
    const written = await client.session().cart.update('1', { coupon: `${turn}` });
    return turn === 0 ? { ...written, mutationId: newMutationId('us') } : written;
  };
  const { failures, end } = await run({ load, expect: { lostWrites: 5 } });
  expect(failures).toEqual(['1 lost write should have survived this failure, regardless of the limits']);
  expect(end?.lostWrites).toMatchObject([{ cause: 'broken-promise', missingIn: ['eu', 'us'] }]);
});

it('a drill records the calls of each step', async () => {
  const { steps } = await run({
    steps: { both: ({ cut, heal }) => cut('eu', 'us').then(() => heal()) },
  });
  expect(steps[0]?.commands).toEqual(["atoll.cut('eu', 'us')", 'atoll.heal()']);
});

it('a drill fails with the name of the step that fails', async () => {
  const steps = { 'eu burns': () => Promise.reject(new Error('no matches')) };
  expect((await run({ steps })).failures).toEqual([
    'step "eu burns" failed: no matches',
    'lost writes: expected at most 0, not measured',
  ]);
});

it('a drill fails with the name of a step that throws before it returns a promise', async () => {
  const steps = {
    'eu burns': () => {
      throw new Error('no matches');
    },
  };
  expect((await run({ steps })).failures[0]).toBe('step "eu burns" failed: no matches');
});

it.each([
  [
    { expect: { failedRequsts: 0 } },
    /^expect: "failedRequsts" does not exist; use rpoMillis, lostWrites, rtoMillis, /,
  ],
  [{ expect: { p99Millis: { write: 5 } } }, /^expect\.p99Millis: "write" does not exist; use writes, reads$/],
  [{ expect: { forks: { writes: 0 } } }, /^expect\.forks must be a number$/],
  [{ expect: undefined }, /^expect is missing/],
  [{ steps: { 'eu dies': 'kill eu' } }, /^the step "eu dies" must be a function$/],
])('a drill with a mistake is rejected before anything starts: %j', (mistake, message) => {
  const load = { writes: () => Promise.resolve([]), reads: () => Promise.resolve([]) };
  const plan = { config: '', perSecond: 20, load, steps: {}, expect: {}, ...mistake };
  expect(() => drill('mistaken', plan as unknown as DrillPlan<unknown>)).toThrow(message);
});

it('a drill rejects regions that are out of contact, and names them', async () => {
  servers.cut();
  await vi.waitFor(
    async () => expect((await findProblems(clients)).contact).toHaveLength(2),
    apiServerStartMillisMax,
  );
  await expect(run({})).rejects.toThrow(
    'the drill was not started: us receives no heartbeats from eu; eu receives no heartbeats from us',
  );
});

it('a drill rejects a load that fails without a fault', async () => {
  const load: Plan['load'] = (client) =>
    client.session().cart.change('1', { field: 'coupon', op: 'set', value: 'too long for it' });
  await expect(run({ load })).rejects.toThrow(/requests failed before any fault: invalid_value/);
});

/** A server through which shell commands cut and heal the links. */
async function startControls(): Promise<{ readonly url: string; readonly close: () => void }> {
  const controls = createServer((request, response) => {
    if (request.url === '/cut') servers.cut();
    else servers.heal();
    response.end();
  }).listen(0, '127.0.0.1');
  await once(controls, 'listening');
  const { port } = controls.address() as AddressInfo;
  return { url: `http://127.0.0.1:${port}`, close: () => controls.close() };
}

describe('a drill on a real deployment', () => {
  let directory: string;
  let controls: Awaited<ReturnType<typeof startControls>>;
  const lines: string[] = [];
  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'atoll-drill-'));
    controls = await startControls();
  });
  afterEach(() => lines.splice(0));
  afterAll(async () => {
    controls?.close();
    await rm(directory, { recursive: true });
  });

  type DeployedPlan = DeployedDrillPlan<Shop, 'us' | 'eu'>;
  const runDeployed = (steps: DeployedPlan['steps'], changes: Partial<DeployedPlan> = {}) =>
    drillDeployed<Shop, 'us' | 'eu'>('deployed', {
      regions: atoll.regions,
      perSecond: 20,
      stepSeconds: 0.3,
      steps,
      load: (client, turn) =>
        client.session().cart.change(`${turn % 3}`, { field: 'views', op: 'increment', by: 1 }),
      expect: { failedRequests: 0, lostWrites: 0 },
      ...changes,
    }).run({ reports: directory, say: (line) => lines.push(line) });
  const commands = (): readonly string[] => lines.filter((line) => line.startsWith('$ '));
  const isHealthy = async (): Promise<void> => {
    await vi.waitFor(
      async () => expect((await findProblems(clients)).contact).toEqual([]),
      apiServerStartMillisMax,
    );
  };

  it('runs the command of each fault, and at the end the one that reverts it', async () => {
    const request = (path: string): string => `"${process.execPath}" -e "fetch('${controls.url}/${path}')"`;
    const cut = { run: request('cut'), revert: request('heal') };
    const report = await runDeployed({ 'eu is partitioned': cut });
    expect(report.failures).toEqual([]);
    expect(report.steps.map(({ name }) => name)).toEqual(['eu is partitioned', 'end of: eu is partitioned']);
    expect(commands()).toEqual([`$ ${cut.run}`, `$ ${cut.revert}`]);
    expect(report.steps.map((step) => step.commands)).toEqual([[cut.run], [cut.revert]]);
    expect(report.steps[0]?.detected?.problem).toMatch(/\beu\b/);
    expect((await readdir(directory)).sort()).toEqual(['deployed.html', 'deployed.json']);
  });

  it('fails if no region and no client notices a fault, and still reverts it', async () => {
    // The shared regions can still report the partitions of other tests.
    const quiet = await MemoryApiServers.started();
    onTestFinished(() => quiet.stop());
    const regions = { us: (await quiet.listen('us')).base, eu: (await quiet.listen('eu')).base };
    const steps = { 'eu is lost': { run: 'true', revert: 'echo end' } };
    const { passed, failures, rpo, rto } = await runDeployed(steps, { regions, noticeSeconds: 0.5 });
    expect([rpo, rto]).toEqual([null, null]);
    expect([passed, failures[0]]).toEqual([
      false,
      'step "eu is lost" had no effect: no region and no client noticed it within 0.5 s. ' +
        'Check that its command reaches this deployment, or set `mayGoUnnoticed: true`',
    ]);
    expect(commands()).toEqual(['$ true', '$ echo end']);
  });

  it('shows commands unexpanded, and without its token or the passwords in URLs', async () => {
    await isHealthy();
    const token = 'token-of-the-drill-0123456789';
    vi.stubEnv('DRILL_SECRET', 'hunter2-in-a-variable');
    onTestFinished(() => void vi.unstubAllEnvs());
    const command = `echo $DRILL_SECRET ${token} postgres://admin:hunter2@db`;
    const fault = { run: `${command}; exit 1`, revert: command };
    const report = await runDeployed({ fault }, { token });
    expect(report.steps[0]?.commands).toEqual(['echo $DRILL_SECRET *** postgres://admin:***@db; exit 1']);
    const files = ['deployed.html', 'deployed.json'].map((name) => readFile(join(directory, name), 'utf8'));
    for (const text of [...lines, ...(await Promise.all(files))])
      expect(text).not.toMatch(/token-of|hunter2/);
  });

  it('does not begin if an address leads to another region or deployment', async () => {
    const { us, eu } = atoll.regions;
    for (const changes of [{ regions: { us: eu, eu: us } }, { deployment: 'staging' }]) {
      const running = runDeployed({ fault: { run: 'true', revert: 'true' } }, changes);
      await expect(running).rejects.toMatchObject({ code: 'wrong_region' });
    }
    expect(commands()).toEqual([]);
  });

  it('rejects a fault without the command that reverts it', () => {
    const fault = { run: 'true' } as unknown as Fault;
    expect(() => runDeployed({ 'eu is partitioned': fault })).toThrow(
      /"eu is partitioned" must be .*`revert`/,
    );
  });

  it('does not start while it already runs, because it would end the faults of the first run', async () => {
    await isHealthy();
    const first = runDeployed({ fault: { run: 'true', revert: 'echo end', mayGoUnnoticed: true } });
    await expect(runDeployed({})).rejects.toThrow(/not started: it is already running, as process \d+$/);
    expect((await first).failures).toEqual([]);
  });

  it('reverts its faults if a later step fails', async () => {
    await isHealthy();
    const report = await runDeployed({
      first: { run: 'true', revert: 'echo 1', mayGoUnnoticed: true },
      second: { run: 'echo no permission >&2; exit 3', revert: 'echo 2' },
      third: { run: 'echo never', revert: 'true' },
    });
    expect(report.failures[0]).toMatch(/^step "second" failed: .* ended with 3: no permission$/);
    expect(commands()).toEqual(['$ true', '$ echo no permission >&2; exit 3', '$ echo 2', '$ echo 1']);
  });

  it('names the command if a fault cannot be reverted, and tries it again at the next start', async () => {
    await isHealthy();
    const marker = join(directory, 'reverted');
    const steps = { fault: { run: 'true', revert: `test -e ${marker}`, mayGoUnnoticed: true } };
    await expect(runDeployed(steps)).rejects.toThrow(
      /"test -e .*" ended with 1\. Run it yourself, and then delete/,
    );
    await writeFile(marker, '');
    lines.splice(0);
    await runDeployed({});
    expect(commands()).toEqual([`$ test -e ${marker}`]);
  });
});
