import { mkdir, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createRegionClient, findProblems, NotConverged, type RegionClient } from '@atoll/client/admin';
import { readAllConflicts } from '@atoll/client/internal';
import { messageOf } from '@atoll/core/errors.js';
import { awaitHealth } from '../await-health.js';
import type { ConnectedAtoll } from '../connected-atoll.js';
import { startAtoll, type StartOptions, type TestAtoll } from '../start-atoll.js';
import { buildReport, countErrors, type AnyLoad, type Recording } from './report/build-report.js';
import { findLostWrites, readDeploymentStatus, type RecordedWrites } from './data-loss.js';
import { countForks, findDifferences } from './differences.js';
import { monitorHealth } from './health-monitor.js';
import { LoadClients } from './load-clients.js';
import { Load, type Operation } from './load.js';
import { findWritesAtRisk } from './lost-writes.js';
import { measureOperations } from './measure.js';
import { MovingUsers, movingUsersOperation, type MovingUsersPlan } from './moving-users.js';
import { phasesShownBy, type ReportProgress, type RunPhase, type ShowProgress } from './phases.js';
import { renderReport } from './report/report-html.js';
import {
  checkExpectations,
  describeRpo,
  describeRto,
  type DrillReport,
  type Expectations,
} from './report/report.js';
import { runStep, type Step } from './steps.js';
import { Symptoms } from './symptoms.js';

type DefaultRegion = 'us' | 'eu' | 'ap';

/** A load, what happens meanwhile, and what is expected. `Atoll` is what the steps can do. */
export interface Rehearsal<S, Atoll> {
  /**
   * Requests per second, at most 500. They come in turn from a client near each region, which can reach all
   * regions. That holds during `cut` too, but not during `cutClients`.
   */
  readonly perSecond: number;
  /** One operation, or several by name, which take turns. The report has their numbers one by one. */
  readonly load: Operation<S> | Readonly<Record<string, Operation<S>>>;
  /**
   * Users who carry their session tokens to another region. Their requests take turns with the load, as the
   * operation `users who move`. The drill fails if none of them had a write that the new region was missing.
   */
  readonly movingUsers?: MovingUsersPlan<S>;
  /**
   * Runs before the load, for example to put the goods into stock that it sells. The load begins when every
   * region has the data.
   */
  readonly prepare?: (atoll: Atoll, report: ReportProgress) => Promise<unknown>;
  /**
   * The steps by name, in order. The last step must leave all regions running and connected. To practise a
   * runbook during a fault, add a step that waits. A step can show its progress with `report({ text, done,
   * total })`.
   */
  readonly steps: Readonly<Record<string, (atoll: Atoll, report: ReportProgress) => Promise<unknown>>>;
  /** How long the load continues before the first step and after each step. Default 5. */
  readonly stepSeconds?: number;
  /** The largest values that pass. */
  readonly expect: Expectations;
}

/** The plan of a `drill`: the regions to start, the load, the steps and the expected results. */
export interface DrillPlan<S, Region extends string = DefaultRegion>
  extends Rehearsal<S, TestAtoll<S, Region>>, Omit<StartOptions<Region>, 'onProgress' | 'servers'> {}

/** The destinations of the report and the progress of one run of a drill. */
export interface DrillRun {
  /** Directory for the report, as JSON and as HTML. */
  readonly reports: string;
  /** Called with each line of progress. */
  readonly say: (line: string) => void;
  /** Called for each phase, to show its progress while it lasts. */
  readonly show?: ShowProgress;
}

/** A drill, for `atoll drill run`. */
export interface Drill<S = unknown, Region extends string = DefaultRegion> {
  readonly name: string;
  readonly plan: DrillPlan<S, Region>;
  /**
   * Starts regions, runs the drill, and stops them.
   *
   * @throws DrillRejected, StartFailed
   */
  run(run: DrillRun): Promise<DrillReport>;
}

/** The drill has not begun, because the deployment does not work without any fault. */
export class DrillRejected extends Error {
  override readonly name = 'DrillRejected';
  /** The exit code of the CLI when a precondition does not hold. */
  readonly exitCode = 4;

  constructor(reasons: readonly string[]) {
    super(`the drill was not started: ${reasons.join('; ')}`);
  }
}

const perSecondMax = 500;
/** `atoll dev` begins a line with its time, which a phase shows too. */
const timeOfLine = /^[\d.]+ s +/;

/**
 * Rehearses a fault: default export of a file for `atoll drill run`.
 *
 * @example
 * ```ts
 * import { drill } from '@atoll/testing';
 * import type schema from './atoll.config.js';
 *
 * export default drill<typeof schema>('the service of eu restarts', {
 *   perSecond: 50,
 *   load: (atoll, turn) => atoll.session().cart.update(`c${turn % 100}`, { coupon: `${turn}` }),
 *   steps: { 'eu fails': (atoll) => atoll.kill('eu'), 'eu returns': (atoll) => atoll.start('eu') },
 *   expect: { rpoMillis: 0, rtoMillis: 1_000, failedRequests: 0 },
 * });
 * ```
 */
export function drill<S = unknown, Region extends string = DefaultRegion>(
  name: string,
  plan: DrillPlan<S, Region>,
): Drill<S, Region> {
  checkPlan(plan, (step) => typeof step === 'function', 'a function');
  return {
    name,
    plan,
    async run(run) {
      const { say, show } = run;
      const phase = phasesShownBy(show);
      say(`${name}: starting the regions, which takes up to a minute; the first start also downloads Kafka`);
      const atoll = await phase('starting', (report) =>
        startAtoll<S, Region>({
          ...plan,
          servers: true,
          onProgress: (line) =>
            report({ text: line.trim().replace(timeOfLine, ''), done: 0, total: undefined }),
        }),
      );
      say(
        `regions: ${Object.entries(atoll.adminRegions)
          .map((entry) => entry.join('='))
          .join(' ')}`,
      );
      try {
        const report = await rehearse({ name, plan }, atoll, say, show);
        await writeReport(report, run);
        return report;
      } finally {
        await phase('stopping the regions', () => atoll.stop());
      }
    },
  };
}

/**
 * Finds mistakes that the types would show, before anything is started.
 *
 * @throws TypeError
 */
export function checkPlan<S>(
  {
    perSecond,
    load,
    movingUsers,
    prepare,
    steps,
    expect,
  }: Omit<Rehearsal<S, never>, 'steps' | 'prepare'> & {
    readonly prepare?: unknown;
    readonly steps: object;
  },
  isStep: (step: unknown) => boolean,
  stepForm: string,
): void {
  if (!(perSecond >= 1 && perSecond <= perSecondMax))
    throw new TypeError(`perSecond must be a number from 1 to ${perSecondMax}, not ${perSecond}`);
  if (prepare !== undefined && typeof prepare !== 'function')
    throw new TypeError('prepare must be a function');
  for (const [name, step] of Object.entries(steps))
    if (!isStep(step)) throw new TypeError(`the step "${name}" must be ${stepForm}`);
  if (movingUsers && (typeof movingUsers.before !== 'function' || typeof movingUsers.after !== 'function'))
    throw new TypeError('movingUsers must have the functions before and after');
  checkExpectations(expect, [
    ...Object.keys(operationsOf(load)),
    ...(movingUsers ? [movingUsersOperation] : []),
  ]);
}

function operationsOf<S>(load: Rehearsal<S, never>['load']): Readonly<Record<string, Operation<S>>> {
  return typeof load === 'function' ? { requests: load } : load;
}

/** The path of the files of a drill, without their extension. */
export function pathOf(name: string, { reports }: DrillRun): string {
  return join(resolve(reports), name.toLowerCase().replaceAll(/[^a-z0-9]+/g, '-'));
}

/** Writes the report as JSON and as HTML. */
export async function writeReport(report: DrillReport, run: DrillRun): Promise<void> {
  const path = pathOf(report.name, run);
  await mkdir(run.reports, { recursive: true });
  await writeFile(`${path}.json`, `${JSON.stringify(report, null, 2)}\n`);
  await writeFile(`${path}.html`, renderReport(report));
  run.say(`RPO: ${describeRpo(report)}. RTO: ${describeRto(report)}.`);
  run.say(`report: ${path}.html`);
}

type RunningRegions = Pick<ConnectedAtoll, 'regions' | 'adminRegions' | 'token' | 'converged'>;

const healthyMillisMax = 5_000;
const steadyMillisMax = 30_000;
const convergedMillisMax = 60_000;

/**
 * Runs a drill on regions that are running, for example in a test.
 *
 * @throws DrillRejected
 */
export function rehearse<S, Atoll extends RunningRegions>(
  { name, plan }: { readonly name: string; readonly plan: Rehearsal<S, Atoll> },
  atoll: Atoll,
  say?: (line: string) => void,
  show?: ShowProgress,
): Promise<DrillReport> {
  const steps = Object.entries(plan.steps).map(([step, work]) => ({ name: step, work }));
  return rehearseSteps({ name, plan, steps }, atoll, say, show);
}

/** Like `rehearse`, with steps that can have a shell command. */
export async function rehearseSteps<S, Atoll extends RunningRegions>(
  {
    name,
    plan,
    steps,
  }: {
    readonly name: string;
    readonly plan: Omit<Rehearsal<S, Atoll>, 'steps'>;
    readonly steps: readonly Step<Atoll>[];
  },
  atoll: Atoll,
  say: (line: string) => void = () => undefined,
  show?: ShowProgress,
): Promise<DrillReport> {
  const { perSecond, prepare, stepSeconds = 5, expect } = plan;
  const { token } = atoll;
  const symptoms = new Symptoms();
  const clients = new LoadClients<S>(atoll.regions, token, symptoms);
  const regions = Object.entries<string>(atoll.adminRegions).map(([region, url]) =>
    createRegionClient({ region, url, ...(token !== undefined && { token }) }),
  );
  const closers: (() => unknown)[] = [clients, ...regions].map((client) => () => client.close());
  try {
    const monitor = monitorHealth(regions, symptoms);
    closers.unshift(() => monitor.stop());
    const phase = phasesShownBy(show, () => monitor.latest());
    if (prepare)
      await phase('preparing the data', async (report) => {
        await requireHealth(regions);
        await prepareData(() => prepare(atoll, report), atoll);
      });
    const load = new Load({
      clients,
      perSecond,
      operations: operationsOf(plan.load),
      movingUsers: plan.movingUsers && new MovingUsers(plan.movingUsers, clients),
      onResponse: (sample) => symptoms.noteResponse(sample),
    });
    closers.unshift(() => load.stop());
    const start = await phase('warming up', async () => {
      await load.warmUp(stepSeconds * 1000);
      await requireHealth(regions);
      return readDeploymentStatus(regions);
    });
    requireSuccess(load);

    say(`${name}: ${perSecond} requests per second`);
    load.start();
    const hold = (): Promise<void> =>
      phase('running the load', (report) => countSeconds(stepSeconds, report));
    const fromMillis = await holdUntilSteady(load, perSecond, hold);
    const startedAt = new Date(Date.now() - (performance.now() - fromMillis)).toISOString();
    symptoms.setUsual(measureOperations(load.samples, { fromMillis, untilMillis: Infinity }));
    const ended: Recording['steps'][number][] = [];
    const knownAtRisk = new Set<string>();
    const findNewAtRisk = async () => {
      const atRisk = await findWritesAtRisk(regions, load.writes);
      const added = atRisk.filter(({ mutationId }) => !knownAtRisk.has(mutationId));
      for (const { mutationId } of added) knownAtRisk.add(mutationId);
      return added;
    };
    for (const step of steps) {
      say(`${((performance.now() - fromMillis) / 1000).toFixed(1).padStart(6)} s  ${step.name}`);
      const result = await phase(step.name, (report) => runStep(step, { atoll, symptoms, report }));
      if (result.failure !== undefined) {
        ended.push({ ...result, writesAtRisk: [] });
        break;
      }
      await hold();
      ended.push({ ...result, writesAtRisk: await phase('looking for writes at risk', findNewAtRisk) });
    }
    const period = { fromMillis, untilMillis: performance.now() };
    await phase('waiting for the last responses', () => load.stop());

    const writes = { acknowledged: load.writes, start, lastSeenMillis: monitor.lastSeenMillis };
    const end = ended.at(-1)?.failure ?? (await settle(atoll, regions, { writes, startedAt, expect, phase }));
    const { topologies } = start;
    return buildReport(
      { name, expect, token },
      { topologies, startedAt, period, load, monitor, symptoms, steps: ended, end },
    );
  } finally {
    for (const close of closers) await close();
  }
}

async function countSeconds(total: number, report: ReportProgress): Promise<void> {
  for (let done = 0; done < total; done += 1) {
    report({ text: '', done, total });
    await sleep(Math.min(1, total - done) * 1000);
  }
}

/** @throws DrillRejected */
async function prepareData(
  prepare: () => Promise<unknown>,
  atoll: Pick<ConnectedAtoll, 'converged'>,
): Promise<void> {
  try {
    await prepare();
    await atoll.converged({ withinMillis: convergedMillisMax });
  } catch (error) {
    throw new DrillRejected([`its data could not be prepared: ${messageOf(error)}`]);
  }
}

/** @throws DrillRejected */
async function requireHealth(regions: readonly RegionClient[]): Promise<void> {
  const problems = await awaitHealth(regions, healthyMillisMax);
  if (problems.length > 0) throw new DrillRejected(problems);
}

/**
 * Waits until the regions keep up with the load. Otherwise the drill would measure an overload, not the
 * fault.
 *
 * @returns when the last period began, which is measured as the time before the first step
 * @throws DrillRejected
 */
async function holdUntilSteady(load: AnyLoad, perSecond: number, hold: () => Promise<void>): Promise<number> {
  const deadline = performance.now() + steadyMillisMax;
  for (;;) {
    const fromMillis = performance.now();
    await hold();
    requireSuccess(load);
    if (load.waiting <= perSecond) return fromMillis;
    if (performance.now() > deadline) {
      const backlog = `${load.waiting} requests are waiting for a response before any fault`;
      throw new DrillRejected([`${backlog}: the regions are too slow for ${perSecond} per second`]);
    }
  }
}

function requireSuccess(load: AnyLoad): void {
  const errors = Object.entries(countErrors(load));
  if (errors.length === 0) return;
  throw new DrillRejected(
    errors.map(([message, count]) => `${count} requests failed before any fault: ${message}`),
  );
}

/**
 * Waits until all regions have everything, and then checks their data. Returns a sentence if they do not
 * converge.
 */
async function settle(
  atoll: Pick<ConnectedAtoll, 'converged'>,
  regions: readonly RegionClient[],
  {
    writes,
    startedAt,
    expect,
    phase,
  }: {
    readonly writes: RecordedWrites;
    readonly startedAt: string;
    readonly expect: Expectations;
    readonly phase: RunPhase;
  },
): Promise<Recording['end']> {
  const converge = () =>
    phase('waiting until the regions converge', () => atoll.converged({ withinMillis: convergedMillisMax }));
  const begun = performance.now();
  try {
    await converge();
  } catch (error) {
    if (error instanceof NotConverged) return `the regions have not converged: ${messageOf(error)}`;
    const { contact } = await findProblems(regions);
    const problem = contact.length === 0 ? messageOf(error) : contact.join(', ');
    return `the regions have not converged: ${problem}. The last step must leave all regions running`;
  }
  const convergedMillis = Math.round(performance.now() - begun);
  const [first] = regions;
  return {
    convergedMillis,
    conflicts:
      first === undefined
        ? 0
        : await phase('counting conflicts', () => countConflicts(first, Date.parse(startedAt))),
    lostWrites: await phase('looking for lost writes', (report) => findLostWrites(regions, writes, report)),
    ...(expect.differences !== undefined && { differences: await findDifferences(regions, converge, phase) }),
    ...(expect.forks !== undefined && { forks: await phase('counting forks', () => countForks(regions)) }),
  };
}

/**
 * The conflicts with a side that was written since then. A conflict that several writes have met counts once.
 */
async function countConflicts(region: RegionClient, sinceMillis: number): Promise<number> {
  const found = new Set<string>();
  for (const { field, path, sides } of await readAllConflicts(region))
    if (sides.some(({ time }) => time.wallMillis >= sinceMillis))
      found.add(JSON.stringify([field, path, sides.map(({ dot }) => dot)]));
  return found.size;
}
