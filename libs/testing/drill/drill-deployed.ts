import { mkdirSync } from 'node:fs';
import { thisProcess, tryLock, unlock } from '@atoll/devstack/programs/file-lock.js';
import { connectRegions, type ConnectedAtoll } from '../connected-atoll.js';
import {
  checkPlan,
  DrillRejected,
  pathOf,
  rehearseSteps,
  writeReport,
  type Drill,
  type DrillRun,
  type Rehearsal,
} from './drill.js';
import { hideSecrets } from './hide-secrets.js';
import { PendingReverts, type Fault } from './pending-reverts.js';
import { phasesShownBy, type DrillProgress, type ReportProgress } from './phases.js';
import type { DrillReport } from './report/report.js';
import type { Step } from './steps.js';

type DeployedStep<S, Region extends string> =
  Fault | ((atoll: ConnectedAtoll<S, Region>, report: ReportProgress) => Promise<unknown>);

/**
 * The plan of `drillDeployed`: the addresses of running regions, the load, the steps and the expected
 * results.
 */
export interface DeployedDrillPlan<S, Region extends string> extends Omit<
  Rehearsal<S, ConnectedAtoll<S, Region>>,
  'steps'
> {
  /** The base URL of each region. */
  readonly regions: Readonly<Record<Region, string>>;
  /**
   * The admin address of each region, which also leads to processes that are not ready. Default: `regions`.
   */
  readonly adminRegions?: Readonly<Record<Region, string>>;
  /**
   * `ATOLL_DEPLOYMENT` of the regions. The drill does not begin if an address leads to another deployment or
   * region.
   */
  readonly deployment?: string | undefined;
  /** An access token with the role `admin`. */
  readonly token?: string | undefined;
  /**
   * The steps by name, in order: planned operations of Atoll, and faults, which are your own commands. After
   * the last step each fault is ended in a step of its own, the latest first.
   */
  readonly steps: Readonly<Record<string, DeployedStep<S, Region>>>;
  /**
   * The drill fails if no region and no client notices a fault within this time after its command. Default
   * 60. They notice a new problem in the status, a process that starts or stops, a failed attempt, and slow
   * responses. Unrelated trouble can count too, so read "first new symptom" in the report.
   */
  readonly noticeSeconds?: number;
}

const noticeSecondsDefault = 60;
const noticeSecondsMax = 600;

/**
 * Rehearses a fault on a real deployment: default export of a file for `atoll drill run`.
 *
 * The commands that end its faults also run if a step fails, if the drill is interrupted, and when it starts
 * again after it was killed. It starts only on a healthy deployment, and its clients run on the same machine.
 * On Windows, it needs WSL.
 *
 * @example
 * ```ts
 * import { drillDeployed } from '@atoll/testing';
 * import type schema from './atoll.config.js';
 *
 * export default drillDeployed<typeof schema>('staging loses region eu', {
 *   regions: { us: 'https://us.staging.example.org', eu: 'https://eu.staging.example.org' },
 *   adminRegions: { us: 'https://admin.us.staging.example.org', eu: 'https://admin.eu.staging.example.org' },
 *   deployment: 'staging',
 *   token: process.env.ATOLL_TOKEN,
 *   perSecond: 50,
 *   load: (atoll, turn) => atoll.session().cart.update(`drill-${turn % 100}`, { coupon: `${turn}` }),
 *   steps: { 'eu fails': { run: './stop-eu.sh', revert: './start-eu.sh' } },
 *   expect: { rpoMillis: 0, rtoMillis: 1_000, failedRequests: 0 },
 * });
 * ```
 */
export function drillDeployed<S = unknown, Region extends string = string>(
  name: string,
  plan: DeployedDrillPlan<S, Region>,
): Pick<Drill, 'name' | 'run'> {
  checkPlan(
    plan,
    (step) => typeof step === 'function' || isFault(step),
    'a function, or commands `run` and `revert`',
  );
  const { noticeSeconds = noticeSecondsDefault } = plan;
  if (!(noticeSeconds > 0 && noticeSeconds <= noticeSecondsMax))
    throw new TypeError(
      `noticeSeconds must be a number above 0 and up to ${noticeSecondsMax}, not ${noticeSeconds}`,
    );
  const hide = (text: string): string => hideSecrets(text, plan.token);
  return {
    name,
    async run(run) {
      // Without process groups, the command of a fault could continue after its revert.
      if (process.platform === 'win32')
        throw new DrillRejected(['on Windows, a drill of a deployment needs WSL: run the command there']);
      const release = lockDrill(name, run);
      try {
        return await runLocked({ name, plan }, withoutSecrets(run, hide));
      } catch (error) {
        // A failed revert names its command.
        if (error instanceof Error) error.message = hide(error.message);
        throw error;
      } finally {
        release();
      }
    },
  };
}

function withoutSecrets(run: DrillRun, hide: (text: string) => string): DrillRun {
  const { say, show } = run;
  const hideIn = (progress: DrillProgress): DrillProgress => ({ ...progress, text: hide(progress.text) });
  return {
    ...run,
    say: (line) => say(hide(line)),
    ...(show && { show: (describe, work) => show(() => hideIn(describe()), work) }),
  };
}

function isFault(step: unknown): boolean {
  const { run, revert } = (step ?? {}) as Partial<Fault>;
  return typeof run === 'string' && typeof revert === 'string';
}

/**
 * A second run of the same drill would end the faults of the first.
 *
 * @throws DrillRejected
 */
function lockDrill(name: string, run: DrillRun): () => void {
  mkdirSync(run.reports, { recursive: true });
  const lock = tryLock(`${pathOf(name, run)}.lock`, { holders: [thisProcess()] });
  if (lock.kind === 'held') {
    const pid = lock.by?.holders[0]?.pid;
    throw new DrillRejected([`it is already running${pid === undefined ? '' : `, as process ${pid}`}`]);
  }
  const release = (): void => {
    process.off('exit', release);
    unlock(lock);
  };
  // After a signal, the process exits before the drill returns.
  process.on('exit', release);
  return release;
}

async function runLocked<S, Region extends string>(
  { name, plan }: { readonly name: string; readonly plan: DeployedDrillPlan<S, Region> },
  run: DrillRun,
): Promise<DrillReport> {
  const faults = await PendingReverts.open(`${pathOf(name, run)}.reverts.json`, run.say);
  if (faults.count > 0) run.say(`${name}: ending the faults of a run that was killed`);
  const phase = phasesShownBy(run.show);
  await phase('ending the faults', () => faults.endAll());
  const signals = endAtSignals(faults, (line) => run.say(`${name}: ${line}`));
  const { regions, adminRegions = regions, token } = plan;
  const { atoll, checkAddresses, close } = connectRegions<S, Region>(
    { regions, adminRegions, token },
    plan.deployment,
  );
  try {
    await phase('checking the addresses', checkAddresses);
    const report = await rehearseSteps(
      { name, plan, steps: stepsOf(plan, faults) },
      atoll,
      run.say,
      run.show,
    );
    if (signals.isInterrupted()) throw new Error('the drill was interrupted');
    await writeReport(report, run);
    return report;
  } finally {
    close();
    await phase('ending the faults', () => faults.stop()).finally(signals.ignore);
  }
}

function stepsOf<S, Region extends string>(
  { steps, noticeSeconds = noticeSecondsDefault }: DeployedDrillPlan<S, Region>,
  faults: PendingReverts,
): readonly Step<ConnectedAtoll<S, Region>>[] {
  const given = Object.entries<DeployedStep<S, Region>>(steps);
  const begins = given.map(([name, step]): Step<ConnectedAtoll<S, Region>> => {
    if (typeof step === 'function') return { name, work: step };
    const work = (): Promise<void> => faults.begin(step);
    return {
      name,
      work,
      command: step.run,
      noticeSeconds: step.mayGoUnnoticed === true ? 'optional' : noticeSeconds,
    };
  });
  const ends = given.flatMap(([name, step]) =>
    typeof step === 'function'
      ? []
      : { name: `end of: ${name}`, work: () => faults.endLatest(), command: step.revert },
  );
  return [...begins, ...ends.toReversed()];
}

/** On a signal, ends all faults, and then sends the signal to this process again, without a handler. */
function endAtSignals(
  faults: PendingReverts,
  say: (line: string) => void,
): { readonly isInterrupted: () => boolean; readonly ignore: () => void } {
  const names = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  let isInterrupted = false;
  const ignore = (): void => names.forEach((name) => process.off(name, onSignal));
  const onSignal = (name: NodeJS.Signals): void => {
    isInterrupted = true;
    say('interrupted, ending the faults');
    void faults
      .stop()
      .catch((error: unknown) => say(String(error)))
      .finally(() => {
        ignore();
        process.kill(process.pid, name);
      });
  };
  for (const name of names) process.on(name, onSignal);
  return { isInterrupted: () => isInterrupted, ignore };
}
