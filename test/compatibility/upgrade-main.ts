/**
 * `node scripts/run.mjs test:upgrade [REF] [--rate N] [--since FIRST]`: starts regions of the released
 * commit, or of REF. Under a load of N requests per second, it upgrades a region, rolls it back, upgrades all
 * regions, and makes the switch. With `--since`, the commit FIRST creates the databases, and the upgrade from
 * it is left without its switch.
 */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual, parseArgs } from 'node:util';
import { regionProgram } from '@atoll/cli/dev/programs.js';
import { loadSchema } from '@atoll/cli/dev/schema.js';
import { withProgress } from '@atoll/cli/terminal/progress.js';
import {
  awaitConvergence,
  createRegionClient,
  findProblems,
  finishUpgrade,
  readTopology,
  type RegionClient,
} from '@atoll/client/admin';
import { messageOf } from '@atoll/core/errors.js';
import { makeTemporaryDirectory } from '@atoll/devstack/system/directories.js';
import { startRegions, type ServerRegions } from '@atoll/devstack/regions/start-regions.js';
import { exitWhenWritten } from '@atoll/region/exit-when-written.js';
import { rehearse, type DrillReport, type Operation } from '@atoll/testing';
import { until } from '../integration/until.js';
import { repositoryRoot } from '../paths.js';
import { buildCommit, releasedCommit } from './earlier-build.js';
import { like, writeEachField } from './example-data.js';
import { regions } from './keys.js';
import { MixedRetries } from './mixed-retries.js';
import type schema from './schema.js';

const say = (line: string): void => void process.stdout.write(`${line}\n`);

/** Not a multiple of the number of regions, so all regions write each entity. */
const ids = Array.from({ length: 20 }, (_, index) => `${index}`);
const idOf = (turn: number): string => ids[turn % ids.length]!;
const patienceMillis = 90_000;

/** @param fields of an item in the earlier build */
function loadOf(fields: ReadonlyMap<string, unknown>): Readonly<Record<string, Operation<typeof schema>>> {
  // The multi-value field is written once: a blind write is rejected after two concurrent ones.
  const isWritten = (field: string, turn: number): boolean =>
    fields.has(field) && (field !== 'slot' || turn < ids.length);
  // Every other write has a number, so the earlier build stores and verifies events with a key that it does
  // not know.
  const optionsOf = (turn: number) => ({
    request: { key: turn % 2 === 0 ? randomUUID() : undefined, user: 'load', content: null },
  });
  return {
    'eventual writes': (atoll, turn) =>
      atoll.session(optionsOf(turn)).item.change(
        idOf(turn),
        writeEachField(`${turn}`, turn + 1).filter(({ field }) => isWritten(field, turn)),
      ),
    'strong writes': (atoll, turn) => atoll.session(optionsOf(turn)).account.change(idOf(turn), [like]),
    'strong reads': (atoll, turn) => atoll.session().account.read(idOf(turn), { consistency: 'strong' }),
  };
}

async function untilHealthy(admins: readonly RegionClient[]): Promise<void> {
  const problems = async (): Promise<string> =>
    Object.values(await findProblems(admins))
      .flat()
      .join('\n');
  await until(async () => (await problems()) === '', {
    millisMax: patienceMillis,
    // A health request costs as much as several writes.
    pollMillis: 2_000,
    diagnosis: problems,
  });
}

/** Each write adds one like. A lost write, or one that was executed twice, changes the sum. */
async function findWrongSums(
  admins: readonly RegionClient[],
  { warmUp, total }: DrillReport,
): Promise<readonly string[]> {
  const writes = warmUp.acknowledgedWrites + total.acknowledgedWrites;
  const failures: string[] = [];
  for (const admin of admins) {
    let likes = 0;
    for (const type of ['item', 'account'])
      for (const id of ids) likes += Number((await admin.read({ type, id })).value?.likes ?? 0);
    if (likes !== writes)
      failures.push(`${admin.region} has ${likes} likes after ${writes} acknowledged writes`);
    for (const type of ['item', 'account']) failures.push(...(await findWrongTotal(admin, type)));
  }
  return failures;
}

/** Only the schema of the new build has this type. The earlier build must store its events too. */
async function endLogin(admin: RegionClient): Promise<void> {
  const login = { type: 'login', id: 'ada:1' };
  const operations = [{ field: 'endsAt', op: 'raise', value: Date.now() - 3_600_000 }];
  await admin.change(login, { operations }, { mutationId: randomUUID() });
  assert.equal((await admin.read(login)).value, null);
  assert.equal((await admin.list('login', {})).entities.length, 1);
}

const totalQuery = { index: 'all', totals: true, limit: 1_000 };

async function expectNoTotals(admin: RegionClient): Promise<void> {
  await assert.rejects(admin.query('item', totalQuery, { maxWaitMillis: 100 }), /upgrade is finished/);
}

/** Only the schema of the new build has this index. */
async function findWrongTotal(admin: RegionClient, type: string): Promise<readonly string[]> {
  const { entities, totals } = await admin.query(type, totalQuery);
  const likes = entities.reduce((sum, { value }) => sum + Number(value?.likes), 0);
  return likes > 0 && isDeepStrictEqual(totals, [{ count: entities.length, sums: { likes } }])
    ? []
    : [`${admin.region} has the totals ${JSON.stringify(totals)} for ${likes} likes of ${type}`];
}

/** A creation of units needs the agreement of all regions, whatever their versions. */
async function createStock(admins: readonly RegionClient[]): Promise<void> {
  const operations = [{ field: 'units', op: 'increment', by: 30 }];
  for (const admin of admins) {
    const options = { mutationId: randomUUID(), ifNoneMatch: '*' } as const;
    await admin.change({ type: 'stock', id: admin.region }, { operations }, options);
  }
}

function printLoggedErrors({ stack, processes }: ServerRegions): void {
  for (const { name } of processes) {
    const path = join(stack.descriptor.logDirectory, `${name}.log`);
    const lines = existsSync(path) ? readFileSync(path, 'utf8').split('\n') : [];
    for (const line of lines.filter((one) => one.includes('"level":"error"')).slice(-5))
      say(`${name}: ${line}`);
  }
}

/** @returns the failures */
async function upgradeFrom(
  ref: string,
  since: string | undefined,
  perSecond: number,
  directory: string,
): Promise<readonly string[]> {
  const earlier = buildCommit(ref, join(directory, 'earlier'));
  const first = since === undefined ? earlier : buildCommit(since, join(directory, 'first'));
  const { module, types } = await loadSchema(first.schema);
  const present = await loadSchema(join(repositoryRoot, 'test/compatibility/schema.ts'));
  const exits: string[] = [];
  const running = await startRegions({
    regions,
    latency: 'none',
    portBase: 0,
    processesPerRegion: 2,
    hasLoadBalancers: true,
    program: first.program,
    schema: module,
    // The load balancer notices a stop before the process closes its ports.
    environment: { ATOLL_STOP_DELAY_SECONDS: '1' },
    onStep: (step) => void (step.includes('has exited') && exits.push(step)),
  });
  const urlsAt = (port: 'http' | 'readyHttp') =>
    Object.fromEntries(
      running.stack.regions.map(({ region, ports }) => [region, `http://127.0.0.1:${ports[port]}`]),
    );
  const admins = Object.entries(urlsAt('http')).map(([region, url]) => createRegionClient({ region, url }));
  const replace = (name: string, program: string) => async (): Promise<void> => {
    await running.replace(name, program, program === regionProgram ? present.module : module);
    await untilHealthy(admins);
  };
  const finish = () => finishUpgrade(admins[0]!, { dryRun: false });
  const unfinished = async (): Promise<readonly string[]> =>
    (await readTopology(admins[0]!)).operations.map(({ operation }) => operation);
  const { name: last, region: lastRegion } = running.processes.at(-1)!;
  const others = running.processes.filter(({ name }) => name !== last);
  const { us, eu } = urlsAt('readyHttp');
  const retries = await MixedRetries.load(earlier.client, { us: us!, eu: eu! });
  const plan = {
    perSecond,
    load: loadOf(types.find(({ name }) => name === 'item')!.fields),
    steps: {
      'us-1 migrates the database': replace('us-1', regionProgram),
      'us-2 restarts with the earlier build': replace('us-2', earlier.program),
      'us-2 has the new build too': replace('us-2', regionProgram),
      'requests are retried with clients and regions of both builds': () => retries.begin(),
      'saves of a text are retried in both builds': () => retries.saveTexts(admins),
      'each region creates a bounded counter': () => createStock(admins),
      'us-1 is rolled back': replace('us-1', earlier.program),
      'us-2 is rolled back': replace('us-2', earlier.program),
      'the requests are retried after the rollback': () => retries.retry(),
      ...Object.fromEntries(others.map(({ name }) => [`${name} is upgraded`, replace(name, regionProgram)])),
      'a retry with a random id fails before the switch': () => retries.checkSubstitute('us'),
      'a login ends before the switch, and is not deleted': () => endLogin(admins[0]!),
      'the new totals wait for the switch': () => expectNoTotals(admins[0]!),
      async [`the switch is rejected because of ${last}`]() {
        assert.deepEqual(await unfinished(), ['upgrade']);
        await assert.rejects(finish, new RegExp(`an earlier version of Atoll still runs in ${lastRegion}`));
      },
      async [`the switch is made while ${last} is paused`]() {
        running.signal(last, 'SIGSTOP');
        const isFinished = async (): Promise<boolean> => (await finish()).pendingIn.length === 0;
        await until(() => isFinished().catch(() => false), { millisMax: patienceMillis, pollMillis: 1_000 });
        assert.deepEqual(await unfinished(), []);
      },
      async [`${last} continues, stops, and cannot start again`]() {
        running.signal(last, 'SIGCONT');
        await until(() => exits.length > 0, { millisMax: patienceMillis });
        assert.match(exits.shift()!, new RegExp(last));
        await assert.rejects(
          running.replace(last, earlier.program, module),
          /needs at least protocol version 3/,
        );
      },
      [`${last} is upgraded`]: replace(last, regionProgram),
      'the requests are retried after the switch': () => retries.retry(),
      'the saves are retried after the switch, with new ones': () => retries.saveTexts(admins),
      async 'the login is deleted, and then erased by its prefix'() {
        await until(async () => (await admins[1]!.list('login', {})).entities.length === 0, {
          millisMax: 2 * patienceMillis,
          pollMillis: 1_000,
        });
        const body = { type: 'login', prefix: 'ada:', reason: 'test', dryRun: false };
        assert.equal((await admins[1]!.request('POST /v1/admin/erase-all', { body })).erased, 1);
      },
    },
    expect: {
      failedRequests: 0,
      lostWrites: 0,
      // Includes a deep verification.
      differences: 0,
      forks: 0,
      staleReads: { 'strong reads': 0 },
      nonLinearizable: { 'strong writes': 0, 'strong reads': 0 },
    },
  };
  const deployment = {
    regions: urlsAt('readyHttp'),
    adminRegions: urlsAt('http'),
    token: undefined,
    async converged() {
      const quarantined = await awaitConvergence(admins, patienceMillis);
      if (quarantined.length > 0) throw new Error(`events are quarantined: ${JSON.stringify(quarantined)}`);
    },
  };
  try {
    await untilHealthy(admins);
    if (first !== earlier) for (const { name } of running.processes) await replace(name, earlier.program)();
    const report = await rehearse({ name: `upgrade from ${ref}`, plan }, deployment, say, (describe, work) =>
      withProgress({ warn: say }, describe, work),
    );
    for (const [error, count] of Object.entries(report.errors)) say(`${count} requests failed: ${error}`);
    say(`acknowledged writes: ${report.total.acknowledgedWrites}`);
    for (const { name, operation = 'all requests', measured } of report.checks)
      say(`${name} of ${operation}: ${measured ?? 'not measured'}`);
    if (!report.passed) return [...exits, ...report.failures];
    return [...exits, ...(await findWrongSums(admins, report)), ...(await retries.findWrongCounts(admins))];
  } finally {
    printLoggedErrors(running);
    for (const admin of admins) admin.close();
    await running.stop();
  }
}

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: { rate: { type: 'string', default: '12' }, since: { type: 'string' } },
});
const perSecond = Number(values.rate);
if (!(perSecond >= 1))
  throw new TypeError(`--rate: expected at least 1 request per second, got "${values.rate}"`);
const ref = positionals[0] ?? releasedCommit;
const directory = makeTemporaryDirectory('atoll-upgrade-');
say(`building ${ref}`);
const failures = await upgradeFrom(ref, values.since, perSecond, directory).catch((error: unknown) => [
  messageOf(error),
]);
await rm(directory, { recursive: true });
for (const failure of failures) say(failure);
say(`the upgrade from ${ref} has ${failures.length === 0 ? 'passed' : 'failed'}`);
// Node 26 sometimes spins for ever in `CleanupHandles` when it ends. An explicit exit skips that teardown.
await exitWhenWritten(failures.length === 0 ? 0 : 1);
