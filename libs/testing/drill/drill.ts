import { mkdir, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectAtoll } from '@atoll/client';
import { createRegionClient, findProblems, NotConverged, type RegionClient } from '@atoll/client/admin';
import { readAllConflicts } from '@atoll/client/internal';
import { messageOf } from '@atoll/core/errors.js';
import { awaitHealth } from '../await-health.js';
import type { ConnectedAtoll } from '../connected-atoll.js';
import { startAtoll, type StartOptions, type TestAtoll } from '../start-atoll.js';
import { countForks, findDifferences } from './differences.js';
import { monitorHealth, type HealthMonitor } from './health-monitor.js';
import { findNonLinearizable } from './linearizability.js';
import { Load, type Operation } from './load.js';
import { findLostWrites, findWritesAtRisk, type WriteAtRisk } from './lost-writes.js';
import { measure, measureOperations, timelineOf, type Period } from './measure.js';
import { phasesShownBy, type ReportProgress, type RunPhase, type ShowProgress } from './phases.js';
import { renderReport } from './report-html.js';
import {
  checkExpectations,
  compare,
  describeFailure,
  locate,
  type DrillReport,
  type Expectations,
  type StepReport,
} from './report.js';

type DefaultRegion = 'us' | 'eu' | 'ap';

/** A load, what happens meanwhile, and what is expected. `Atoll` is what the steps can do. */
export interface Rehearsal<S, Atoll> {
  /** Requests per second, at most 500. They come from clients near each region in turn. */
  readonly perSecond: number;
  /** One operation, or several by name, which take turns. The report has their numbers one by one. */
  readonly load: Operation<S> | Readonly<Record<string, Operation<S>>>;
  /** Runs before the load, for example to put the goods into stock that it sells. The load begins when every region has the data. */
  readonly prepare?: (atoll: Atoll, report: ReportProgress) => Promise<unknown>;
  /** The steps by name, in order. The last step must leave all regions running and connected. */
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
 * export default drill<typeof schema>('we lose region eu', {
 *   perSecond: 50,
 *   load: (atoll, turn) => atoll.session().cart.update(`c${turn % 100}`, { coupon: `${turn}` }),
 *   steps: { 'eu fails': (atoll) => atoll.kill('eu'), 'eu returns': (atoll) => atoll.start('eu') },
 *   expect: { failedRequests: 0, lostWrites: 0 },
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
    throw new TypeError(`perSecond is a number from 1 to ${perSecondMax}, not ${perSecond}`);
  if (prepare !== undefined && typeof prepare !== 'function')
    throw new TypeError('prepare must be a function');
  for (const [name, step] of Object.entries(steps))
    if (!isStep(step)) throw new TypeError(`the step "${name}" must be ${stepForm}`);
  checkExpectations(expect, Object.keys(operationsOf(load)));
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
  run.say(`report: ${path}.html`);
}

const healthyMillisMax = 5_000;
const steadyMillisMax = 30_000;
const convergedMillisMax = 60_000;
/** The memory for measurements grows until the last step has ended. */
const stepMillisMax = 600_000;

/**
 * Runs a drill on regions that are running, for example in a test.
 *
 * @throws DrillRejected
 */
export async function rehearse<
  S,
  Atoll extends Pick<ConnectedAtoll, 'regions' | 'adminRegions' | 'token' | 'converged'>,
>(
  { name, plan }: { readonly name: string; readonly plan: Rehearsal<S, Atoll> },
  atoll: Atoll,
  say: (line: string) => void = () => undefined,
  show?: ShowProgress,
): Promise<DrillReport> {
  const { perSecond, prepare, steps, stepSeconds = 5, expect } = plan;
  const operations = operationsOf(plan.load);
  const urls: Readonly<Record<string, string>> = atoll.regions;
  const clients = new Map(
    Object.keys(urls).map((region) => [
      region,
      connectAtoll<S>({ regions: urls, nearest: region, token: atoll.token }),
    ]),
  );
  const { token } = atoll;
  const regions = Object.entries<string>(atoll.adminRegions).map(([region, url]) =>
    createRegionClient({ region, url, ...(token !== undefined && { token }) }),
  );
  const closers: (() => unknown)[] = [...clients.values(), ...regions].map((client) => () => client.close());
  try {
    const monitor = monitorHealth(regions);
    closers.unshift(() => monitor.stop());
    const phase = phasesShownBy(show, () => monitor.latest());
    if (prepare)
      await phase('preparing the data', async (report) => {
        await requireHealth(regions);
        await prepareData(() => prepare(atoll, report), atoll);
      });
    const load = new Load({ clients, perSecond, operations });
    closers.unshift(() => load.stop());
    await phase('warming up', async () => {
      await load.warmUp(stepSeconds * 1000);
      await requireHealth(regions);
    });
    requireSuccess(load);

    say(`${name}: ${perSecond} requests per second`);
    load.start();
    const hold = (): Promise<void> => phase('the load runs', (report) => countSeconds(stepSeconds, report));
    const fromMillis = await holdUntilSteady(load, perSecond, hold);
    const startedAt = new Date(Date.now() - (performance.now() - fromMillis)).toISOString();
    const marks: StepMark[] = [];
    const knownAtRisk = new Set<string>();
    for (const [step, work] of Object.entries(steps)) {
      say(`${((performance.now() - fromMillis) / 1000).toFixed(1).padStart(6)} s  ${step}`);
      const mark = await phase(step, (report) => runStep(step, async () => work(atoll, report)));
      marks.push(mark);
      if (mark.failure !== undefined) break;
      await hold();
      const atRisk = await phase('looking for writes at risk', () => findWritesAtRisk(regions, load.writes));
      for (const write of atRisk) {
        if (!knownAtRisk.has(write.mutationId)) mark.writesAtRisk.push(write);
        knownAtRisk.add(write.mutationId);
      }
    }
    const untilMillis = performance.now();
    await phase('waiting for the last responses', () => load.stop());

    const failure = marks.at(-1)?.failure;
    const end =
      failure === undefined ? await settle(atoll, regions, { load, startedAt, expect, phase }) : failure;
    return reportOf(
      { name, expect },
      { startedAt, period: { fromMillis, untilMillis }, load, monitor, marks, end },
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

/** The part of a load that does not depend on the schema. */
type Measured = Pick<Load<unknown>, keyof Load<unknown>>;

interface Measurement {
  readonly startedAt: string;
  readonly period: Period;
  readonly load: Measured;
  readonly monitor: HealthMonitor;
  readonly marks: readonly StepMark[];
  /** A sentence if a step failed, or if the regions did not converge. */
  readonly end: NonNullable<DrillReport['end']> | string;
}

function reportOf(
  { name, expect }: { readonly name: string; readonly expect: Expectations },
  { startedAt, period, load, monitor, marks, end }: Measurement,
): DrillReport {
  const total = measure(load.samples, period);
  const operations = measureOperations(load.samples, period);
  const atEnd = typeof end !== 'string' && {
    ...end,
    lostWrites: new Set(end.lostWrites.map(({ mutationId }) => mutationId)).size,
    differences: end.differences?.length,
  };
  const unordered = findNonLinearizable(load.observations);
  const byOperation = Object.entries(operations).map(([operation, measured]) => {
    const nonLinearizable = unordered.filter((one) => one.operation === operation).length;
    return [operation, { ...measured, nonLinearizable }] as const;
  });
  const steps = marks.map((mark, index): StepReport => {
    const own = {
      fromMillis: mark.fromMillis,
      untilMillis: marks[index + 1]?.fromMillis ?? period.untilMillis,
    };
    return {
      name: mark.name,
      atMillis: Math.round(mark.fromMillis - period.fromMillis),
      tookMillis: mark.tookMillis,
      detected: firstDetection(monitor, own),
      ...measure(load.samples, own),
      operations: measureOperations(load.samples, own),
      writesAtRisk: mark.writesAtRisk,
    };
  });
  const ofAll = { ...total, ...atEnd, nonLinearizable: unordered.length };
  const checks = compare(expect, ofAll, Object.fromEntries(byOperation)).map((check) => locate(check, steps));
  const failures = [
    ...(typeof end === 'string' ? [end] : []),
    ...checks.filter(({ passed }) => !passed).map(describeFailure),
  ];
  return {
    name,
    startedAt,
    passed: failures.length === 0,
    failures,
    checks,
    total: { ...total, acknowledgedWrites: load.writes.length },
    operations,
    steps,
    errors: countErrors(load),
    end: typeof end === 'string' ? null : end,
    timeline: timelineOf(monitor.regions, { samples: load.samples, lags: monitor.lags }, period),
  };
}

interface StepMark {
  readonly name: string;
  /** The start of the step, as a time of `performance.now()`. */
  readonly fromMillis: number;
  readonly tookMillis: number;
  readonly writesAtRisk: WriteAtRisk[];
  readonly failure?: string | undefined;
}

async function runStep(name: string, work: () => Promise<unknown>): Promise<StepMark> {
  const fromMillis = performance.now();
  const failure = await Promise.race([
    work().then(
      () => undefined,
      (error: unknown) => `step "${name}" failed: ${messageOf(error)}`,
    ),
    sleep(stepMillisMax, `step "${name}" has not ended after ${stepMillisMax / 1000} s`, { ref: false }),
  ]);
  const tookMillis = Math.round(performance.now() - fromMillis);
  return { name, fromMillis, tookMillis, writesAtRisk: [], failure };
}

function firstDetection(
  { detections }: HealthMonitor,
  { fromMillis, untilMillis }: Period,
): StepReport['detected'] {
  const first = detections.find(({ atMillis }) => atMillis >= fromMillis && atMillis < untilMillis);
  return first ? { afterMillis: Math.round(first.atMillis - fromMillis), problem: first.problem } : null;
}

/** @throws DrillRejected */
async function requireHealth(regions: readonly RegionClient[]): Promise<void> {
  const problems = await awaitHealth(regions, healthyMillisMax);
  if (problems.length > 0) throw new DrillRejected(problems);
}

/**
 * Waits until the regions keep up with the load. Otherwise the drill would measure an overload, not the fault.
 *
 * @returns when the last period began, which is measured as the time before the first step
 * @throws DrillRejected
 */
async function holdUntilSteady(
  load: Measured,
  perSecond: number,
  hold: () => Promise<void>,
): Promise<number> {
  const deadline = performance.now() + steadyMillisMax;
  for (;;) {
    const fromMillis = performance.now();
    await hold();
    requireSuccess(load);
    if (load.waiting <= perSecond) return fromMillis;
    if (performance.now() > deadline) {
      const backlog = `${load.waiting} requests wait for a response before any fault`;
      throw new DrillRejected([`${backlog}: the regions are too slow for ${perSecond} per second`]);
    }
  }
}

function requireSuccess(load: Measured): void {
  const errors = Object.entries(countErrors(load));
  if (errors.length === 0) return;
  throw new DrillRejected(
    errors.map(([message, count]) => `${count} requests failed before any fault: ${message}`),
  );
}

const errorsMax = 20;

function countErrors({ samples }: Measured): Readonly<Record<string, number>> {
  const counts = new Map<string, number>();
  for (const { error } of samples) {
    if (error === undefined) continue;
    const key = counts.has(error) || counts.size < errorsMax ? error : 'others';
    counts.set(key, (counts.get(key) ?? 0) + 1);
  }
  return Object.fromEntries(counts);
}

/** Waits until all regions have everything, and then checks their data. Returns a sentence if they do not converge. */
async function settle<S>(
  atoll: Pick<ConnectedAtoll, 'converged'>,
  regions: readonly RegionClient[],
  {
    load,
    startedAt,
    expect,
    phase,
  }: {
    readonly load: Load<S>;
    readonly startedAt: string;
    readonly expect: Expectations;
    readonly phase: RunPhase;
  },
): Promise<Measurement['end']> {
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
    lostWrites: await phase('looking for lost writes', (report) =>
      findLostWrites(regions, load.writes, report),
    ),
    ...(expect.differences !== undefined && { differences: await findDifferences(regions, converge, phase) }),
    ...(expect.forks !== undefined && { forks: await phase('counting forks', () => countForks(regions)) }),
  };
}

/** The conflicts with a side that was written since then. A conflict that several writes have met counts once. */
async function countConflicts(region: RegionClient, sinceMillis: number): Promise<number> {
  const found = new Set<string>();
  for (const { field, path, sides } of await readAllConflicts(region))
    if (sides.some(({ time }) => time.wallMillis >= sinceMillis))
      found.add(JSON.stringify([field, path, sides.map(({ dot }) => dot)]));
  return found.size;
}
