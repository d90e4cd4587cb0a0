import { execFile, spawn } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { findStack } from '@atoll/devstack/control.js';
import { findLeftovers, processesOf } from '@atoll/devstack/processes/leftovers.js';
import { rehearse, startAtoll, type TestAtoll } from '@atoll/testing';
import type shop from '../../apps/demo/tour/atoll.config.js';
import asynchronousFailover from '../../drills/asynchronous-failover.js';
import forcedFailover from '../../drills/forced-failover.js';
import { guarantees, shopUnderLoad } from '../../drills/load/shop.js';
import plannedSwitchOver from '../../drills/planned-switch-over.js';
import postgresFailover from '../../drills/postgres-failover.js';
import volumeRestored from '../../drills/volume-restored.js';
import { compiledModule, repositoryRoot } from '../paths.js';
import { sized } from '../scenario-size.js';

const startMillisMax = 300_000;

let directory: string;
beforeAll(async () => {
  // Regions run compiled files.
  await promisify(execFile)(process.execPath, ['scripts/build.mjs'], { cwd: repositoryRoot });
  directory = await mkdtemp(join(tmpdir(), 'atoll-drills-'));
}, startMillisMax);
afterAll(() => rm(directory, { recursive: true }));

describe('drills on three regions', () => {
  const { stepSeconds, perSecond } = sized({
    short: { stepSeconds: 1, perSecond: 12 },
    full: { stepSeconds: 5, perSecond: shopUnderLoad.perSecond },
  });
  let atoll: TestAtoll<typeof shop>;
  const progress: string[] = [];
  beforeAll(async () => {
    atoll = await startAtoll({ ...shopUnderLoad, onProgress: (line) => progress.push(line) });
  }, startMillisMax);
  afterAll(() => atoll?.stop());

  const untilFirstJoin = Object.fromEntries(
    Object.entries(volumeRestored.plan.steps).filter(([name]) =>
      ['eu writes', 'the volume is restored', 'eu joins'].includes(name),
    ),
  );
  const restoredOnce = { ...volumeRestored, plan: { ...volumeRestored.plan, steps: untilFirstJoin } };

  it.each([
    ...sized({ short: [], full: [['a planned switch-over', plannedSwitchOver] as const] }),
    ['the death of a region', forcedFailover] as const,
    ['the restore of a volume', sized({ short: restoredOnce, full: volumeRestored })] as const,
  ])(
    'lose no write and fail no request in %s',
    async (_fault, { name, plan }) => {
      const expectations = { ...guarantees, failedRequests: 0 };
      const short = { ...plan, stepSeconds, perSecond, expect: expectations };
      const report = await rehearse({ name, plan: short }, atoll);
      expect(report.failures, progress.slice(-20).join('\n')).toEqual([]);
      expect(report.total.acknowledgedWrites).toBeGreaterThan(perSecond);
    },
    startMillisMax,
  );
});

it.each(sized({ short: [], full: [asynchronousFailover, postgresFailover] }))(
  'with two regions, strong writes succeed again after the drill $name',
  async ({ name, plan }) => {
    await using atoll = await startAtoll<typeof shop>({ ...plan, regions: ['us', 'eu'] });
    const { failures } = await rehearse({ name, plan: { ...plan, expect: guarantees } }, atoll);
    expect(failures).toEqual([]);
    await atoll.everywhere((session, region) =>
      session.payment.change(region, { field: 'cents', op: 'set', value: 1 }),
    );
  },
  startMillisMax,
);

/** It lasts until it is killed. By path, because it lies outside the repository. */
const endlessDrill = `
import { drill } from ${JSON.stringify(join(repositoryRoot, 'libs', 'testing', 'dist', 'index.js'))};
export default drill('endless', {
  config: ${JSON.stringify(compiledModule('api/declaration.js'))},
  regions: ['us', 'eu'],
  perSecond: 1,
  stepSeconds: 1,
  load: (atoll) => atoll.session().cart.change('1', { field: 'views', op: 'increment', by: 1 }),
  steps: { 'eu is cut off': (atoll) => atoll.cut('eu').then(() => new Promise(() => undefined)) },
  expect: {},
});
`;

it(
  'a drill whose process is killed leaves no process, port or file behind',
  async () => {
    const file = join(directory, 'endless.mjs');
    await writeFile(file, endlessDrill);
    const program = join(repositoryRoot, 'apps', 'cli', 'dist', 'main.js');
    const child = spawn(process.execPath, [program, 'drill', 'run', file], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    let firstPort = 0;
    for await (const line of createInterface({ input: child.stdout })) {
      firstPort = Number(/^regions: us=.*?:(\d+) /.exec(line)?.[1] ?? firstPort);
      if (line.endsWith('eu is cut off')) break;
    }
    const stack = findStack(firstPort - 30);
    await vi.waitFor(
      async () => expect((await stack.link('eu', 'us').status()).cut).toBeDefined(),
      startMillisMax,
    );
    const processes = await processesOf(stack);
    expect(processes.length).toBeGreaterThan(4);
    child.kill('SIGKILL');
    await vi.waitFor(
      async () => expect(await findLeftovers(stack.descriptor, processes)).toEqual([]),
      startMillisMax,
    );
  },
  startMillisMax,
);
