import { execFile, execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { createRegionClient, NoResponse, RequestRefused, type RegionClient } from '@atoll/client';
import { findStack } from '@atoll/devstack/control.js';
import type { DevStack } from '@atoll/devstack/dev-stack.js';
import { providePrograms } from '@atoll/devstack/programs/provide-programs.js';
import { startAtoll, type TestAtoll } from '@atoll/testing';
import { paceOf } from '@atoll/checkers/workload/progress.js';
import { atollProgram } from '../../libs/testing/atoll-program.js';
import { freePort } from '../api/free-port.js';
import type declaration from '../histories/declaration.js';
import { compiledModule } from '../paths.js';
import { Load } from '../histories/load.js';
import { isFullSize, sized } from '../scenario-size.js';
import { addNoteClients, expectConsistentNotes } from './note-clients.js';
import { execute } from './own-database.js';
import { until } from './until.js';

const millisMax = 300_000;
const regions = sized({ short: ['us', 'eu'], full: ['us', 'eu', 'ap'] });
/** How long the copy runs before the Postgres of eu restarts. */
const copyRunsMillis = sized({ short: 0, full: 60_000 });

let atoll: TestAtoll<typeof declaration, string>;
let stack: DevStack;
let load: Load;
/** Beside the data of the stack, which its Postgres user may enter. */
let directory: string;
const children: ChildProcess[] = [];

beforeAll(async () => {
  atoll = await startAtoll<typeof declaration, string>({
    config: compiledModule('histories/declaration.js'),
    regions,
  });
  stack = findStack(Number(new URL(atoll.regions['us']!).port) - 30);
}, millisMax);
afterEach(async () => {
  await load?.stop();
  // On SIGQUIT, Postgres ends its own children.
  for (const child of children.splice(0).reverse())
    if (child.kill(child.spawnfile === process.execPath ? 'SIGKILL' : 'SIGQUIT')) await once(child, 'exit');
  if (directory) rmSync(directory, { recursive: true, force: true });
}, millisMax);
afterAll(() => atoll?.stop(), millisMax);

/** The environment of the process of eu that runs now. */
function environmentOfEu(): Readonly<Record<string, string>> {
  const http = `ATOLL_HTTP=127.0.0.1:${stack.region('eu').ports.http}`;
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
    const lines = environOf(pid);
    if (lines.includes(http))
      return Object.fromEntries(lines.map((line) => line.split(/=(.*)/s).slice(0, 2)));
  }
  throw new Error('eu has no process');
}

function environOf(pid: string): readonly string[] {
  try {
    return readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0').filter(Boolean);
  } catch {
    return []; // ended, or of another user
  }
}

/** Starts a Postgres on a copy of the snapshot of eu, and a process with the settings of eu that uses it. */
async function startCopy(): Promise<{ readonly copy: RegionClient; readonly postgresUrl: string }> {
  const run = dirname(stack.descriptor.logDirectory);
  const snapshot = execFileSync('find', [run, '-type', 'd', '-name', '*-snapshot', '-prune'])
    .toString()
    .trim();
  directory = mkdtempSync(join(dirname(run), 'copy-'));
  const data = join(directory, 'postgres');
  await promisify(execFile)('cp', ['-a', snapshot, data]);
  execFileSync('chmod', ['a+rx', directory]);
  const { uid, gid } = statSync(data);
  const port = String(await freePort());
  const { postgres } = await providePrograms(['postgres']);
  children.push(spawn(postgres.path, ['-D', data, '-p', port], { uid, gid, cwd: data, stdio: 'ignore' }));

  const environment = environmentOfEu();
  const url = new URL(environment['ATOLL_POSTGRES_URL']!);
  url.port = port;
  await until(() => execute(url.href, 'select').then(Boolean, () => false));
  const http = `127.0.0.1:${await freePort()}`;
  const program = new URL('../../apps/region/dist/bundle/main.js', import.meta.url).pathname;
  const own = { ATOLL_POSTGRES_URL: url.href, ATOLL_HTTP: http, ATOLL_GRPC: `127.0.0.1:${await freePort()}` };
  children.push(spawn(process.execPath, [program], { env: { ...environment, ...own }, stdio: 'ignore' }));
  return { copy: createRegionClient({ region: 'eu', url: `http://${http}` }), postgresUrl: url.href };
}

/** Sends requests to the copy until `isOver`. @returns its last refusal @throws if it serves one of them */
async function watchCopy(
  copy: RegionClient,
  isOver: (refusal: RequestRefused | NoResponse) => boolean,
): Promise<unknown> {
  let last: unknown;
  const pace = paceOf(10);
  await until(async () => {
    await pace.take(1);
    expect(await copy.isReady()).not.toBe(true);
    last = await copy.read({ type: 'note', id: '1' }).catch((error: unknown) => error);
    if (last instanceof RequestRefused || last instanceof NoResponse) return isOver(last);
    throw new Error(`the copy has served a read: ${JSON.stringify(last)}`);
  });
  return last;
}

async function expectJoinIsRefused(copy: RegionClient): Promise<void> {
  const { file, args, env } = atollProgram([
    'region',
    'join',
    'eu',
    '--apply',
    '--endpoint',
    `eu=${copy.url}`,
  ]);
  await expect(promisify(execFile)(file, args, { env })).rejects.toMatchObject({
    stderr: expect.stringContaining('the earlier database of eu is in use'),
  });
}

/** Strong writes do not count: eu executes those of other regions if it wins an election, which a busy machine can cause. */
async function ownWritesIn(postgresUrl: string): Promise<number> {
  const count = `select count(*)::int as events from atoll.event_view where actor like 'eu~%' and entity_type = 'note'`;
  const [row] = await execute(postgresUrl, count);
  return (row as { readonly events: number }).events;
}

const stopped = {
  code: 'database_replaced',
  message: expect.stringMatching(/is a copy|its database lacks/),
};

it.each(sized({ short: ['without'], full: ['without', 'with'] }))(
  'a copy of the database of eu never serves with the settings of eu, %s later writes in eu',
  async (later) => {
    const writes = later === 'with';
    // As a leader, eu would create events for the clients of other regions.
    await atoll.handOver('us');
    await atoll.in['eu']!.tally.change(later, { field: 'count', op: 'increment', by: 1 });
    load = await Load.open(later);
    for (const region of regions) {
      const client = createRegionClient({ region, url: atoll.regions[region]! });
      addNoteClients(load, client, { writes: region !== 'eu' || writes });
    }
    await load.untilAllSucceed();

    await atoll.takeSnapshot('eu');
    const { copy, postgresUrl } = await startCopy();
    const restartAtMillis = performance.now() + copyRunsMillis;
    expect(await watchCopy(copy, ({ code }) => code === stopped.code)).toMatchObject(stopped);
    let isRestarted = false;
    const restart = async (): Promise<void> => {
      await expectJoinIsRefused(copy);
      await until(() => performance.now() >= restartAtMillis);
      const lacking = (await ownWritesIn(stack.region('eu').postgresUrl)) - (await ownWritesIn(postgresUrl));
      expect(lacking > 0, `the copy lacks ${lacking} writes of eu`).toBe(writes);
      expect(load.failures.filter(({ region }) => region === 'eu')).toEqual([]);

      await stack.kill('eu', 'postgres');
      await stack.start('eu', 'postgres');
      await load.untilAllSucceed();
      if (isFullSize) await expectJoinIsRefused(copy);
    };
    const [refusal] = await Promise.all([
      watchCopy(copy, () => isRestarted),
      restart().finally(() => (isRestarted = true)),
    ]);
    expect(refusal).toMatchObject(stopped);
    await atoll.in['eu']!.tally.change(later, { field: 'count', op: 'increment', by: 1 });
    await expectConsistentNotes(load);
  },
  millisMax,
);
