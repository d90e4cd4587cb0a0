import { Agent } from 'node:http';
import { repositoryRoot } from '../../paths.js';
import {
  alternate,
  atLeast,
  atMost,
  measure,
  none,
  withCleanUp,
  type Benchmark,
  type BenchmarkContext,
  type TableRow,
  type Target,
} from '../benchmark.js';
import { errorCount, generateLoad, inFlightDefault, type LoadResult } from '../load/generator.js';
import { sendHttp } from '../load/http-request.js';
import { graceMillis, recoverySeconds } from '../load/overload-and-recover.js';
import type { SenderSettings } from '../load/senders.js';
import { singleWritesText } from '../load/single-writes.js';
import { clientOf, startSender } from '../load/start-load.js';
import { watchStealTime } from '../machine.js';
import { startHaproxy } from '../peers/haproxy.js';
import type { RegionSettings } from '../region/region-settings.js';
import { regionSettings, startCheckout, untilSameCursors, type Service } from '../region/regions.js';
import { costCells, renderRow } from '../report.js';
import { spreadOf } from '../statistics.js';
import type { OverloadPlan } from './overload-plan.js';

const common = { rounds: 1, senders: ['client'], clients: [1, 40], inFlight: inFlightDefault, isCold: false };
const plans = {
  full: { ...common, seconds: 30, warmUpSeconds: 30, times: [2, 3] },
  smoke: { ...common, seconds: 1, warmUpSeconds: 1, times: [2] },
};

const targets = { goodput: 0.8, heapMegabytes: 300, timesNormal: 2 };
const connectionsMax = 8_000;
/** A client with an unbounded queue needs gigabytes. */
const senderOptions = ['--max-old-space-size=8192'];
const senderWarmUpSecondsMax = 3;
/** A sender is killed if it has no result so long after the planned end of its load. */
const overdueSeconds = 30;

const probedPaths = ['/livez', '/readyz', '/v1/admin/shards'];
/** The shortest timeout in the Helm chart. */
const probeMillisMax = 2_000;

interface Build {
  readonly name: string;
  readonly root: string;
  readonly senders: readonly Sender[];
}

interface Sender {
  readonly kind: string;
  /** Absent for plain HTTP. */
  readonly clients?: number;
}

/** The two regions of a build. The senders write to the first. */
interface Deployment {
  readonly root: string;
  readonly settings: readonly [RegionSettings, RegionSettings];
  near: Service;
}

type Measurement = Awaited<ReturnType<typeof measureLoad>> & {
  readonly build: string;
  readonly sender: Sender;
  readonly times: number;
  readonly round: number;
  /** Accepted writes as a share of the capacity. */
  readonly goodput: number;
};

interface Findings {
  /**
   * Of Atoll's first sender in the first round. All loads follow from it: each rejection takes time from the
   * accepted writes, so a contender with a higher load would look worse.
   */
  capacity?: number;
  readonly rows: TableRow[];
  readonly measurements: Measurement[];
  readonly failures: string[];
}

/** Sends a multiple of the capacity in single writes, and then a low rate. */
export const overloadBenchmark: Benchmark = {
  name: 'overload',
  async run(context) {
    const plan: OverloadPlan = { ...plans[context.scale], ...context.overload };
    const findings: Findings = { rows: [], measurements: [], failures: [] };
    const { rows, measurements, failures } = findings;
    const measureRound = (build: Build) => async (round: number) => {
      await withCleanUp(context, (own) => measureBuild(own, plan, build, round, findings));
      await context.servers.dropDatabases();
    };
    const builds = buildsOf(plan, context.baseline);
    await alternate(
      context,
      plan.rounds,
      Object.fromEntries(builds.map((build) => [build.name, measureRound(build)])),
    );
    const own = measurements.filter(({ build }) => build === 'Atoll');
    return {
      title: `${plan.times.join(' and ')} times the capacity for ${plan.seconds} s: ${singleWritesText}`,
      rows,
      targets: [
        none('loads without a result', failures.length),
        ...[...Map.groupBy(own, labelOf)].flatMap(([label, rounds]) => [
          ...targetsOf(label, rounds),
          ...compareWithBaseline(label, rounds, measurements),
        ]),
      ],
      notes: [
        ...failures,
        'Latencies are those of accepted writes, and include the time by which the generator was late',
        `before and after: the median at a low rate, before the load and ${recoverySeconds} s after it`,
      ],
      figures: { ...plan, capacity: findings.capacity, measurements },
    };
  },
};

function buildsOf(plan: OverloadPlan, baseline: string | undefined): readonly Build[] {
  const sendersOf = (kinds: readonly string[]): readonly Sender[] =>
    kinds.flatMap((kind): Sender[] =>
      kind === 'http' || kind === 'haproxy' ? [{ kind }] : plan.clients.map((clients) => ({ kind, clients })),
    );
  const atoll = { name: 'Atoll', root: repositoryRoot, senders: sendersOf(plan.senders) };
  if (baseline === undefined) return [atoll];
  const senders = sendersOf([...new Set(plan.senders.map(baselineKindOf))]);
  return [atoll, { name: 'baseline', root: baseline, senders }];
}

/** The client of a baseline runs with its defaults, because it may not have the option `shareRequests`. */
function baselineKindOf(kind: string): string {
  return kind === 'unshared' ? 'client' : kind;
}

/** One round of a build, with new processes and databases. */
async function measureBuild(
  context: BenchmarkContext,
  plan: OverloadPlan,
  { name: build, root, senders }: Build,
  round: number,
  findings: Findings,
): Promise<void> {
  const report = (row: TableRow): void => {
    findings.rows.push(row);
    context.print(renderRow(row));
  };
  const settings = await regionSettings(context, [context.servers.near, context.servers.far]);
  const [near] = await Promise.all([
    startCheckout(context, root, settings[0]),
    startCheckout(context, root, settings[1]),
  ]);
  const deployment = { root, settings, near };
  const [first] = senders as readonly [Sender];
  const full = await withCleanUp(context, (own) => measureCapacity(own, plan, deployment, first));
  const capacity = (findings.capacity ??= full.perSecond);
  report({
    contender: `${build}, round ${round}, ${nameOf(first)}, capacity`,
    cells: { 'per s': full.perSecond.toFixed(0), ...costCells([full]), errors: JSON.stringify(full.errors) },
  });

  for (const sender of senders) {
    for (const times of plan.times) {
      const contender = `${build}, round ${round}, ${labelOf({ sender, times })}`;
      context.progress(contender);
      const restart = async (): Promise<void> => {
        await deployment.near.kill();
        deployment.near = await startCheckout(context, root, settings[0]);
      };
      try {
        const result = await withCleanUp(context, (own) =>
          measureLoad(own, plan, deployment, { sender, perSecond: times * capacity, restart }),
        );
        const goodput = result.writes.perSecond / capacity;
        const measurement = { build, sender, times, round, goodput, ...result };
        findings.measurements.push(measurement);
        report({ contender, cells: cellsOf(measurement) });
      } catch (error) {
        // A sender that collapses must not end the run.
        const failure = `${contender} has failed: ${String(error)}`;
        findings.failures.push(failure);
        context.print(failure);
      }
    }
  }
}

async function measureCapacity(
  context: BenchmarkContext,
  { inFlight, seconds, warmUpSeconds }: OverloadPlan,
  deployment: Deployment,
  sender: Sender,
) {
  const service = await startSender(context, await settingsOf(context, deployment, sender), senderOptions);
  await service.run({ inFlight, seconds: warmUpSeconds });
  return measure(context, [deployment.near], () => service.run({ inFlight, seconds: seconds / 3 }));
}

/** Each load has a new sender, so that it does not inherit the queue or the heap of the previous one. */
async function measureLoad(
  context: BenchmarkContext,
  { inFlight, seconds, warmUpSeconds, isCold }: OverloadPlan,
  deployment: Deployment,
  load: { readonly sender: Sender; readonly perSecond: number; readonly restart: () => Promise<void> },
) {
  const { sender, perSecond, restart } = load;
  const service = await startSender(context, await settingsOf(context, deployment, sender), senderOptions);
  const pid = await service.pid();
  await service.run({ inFlight, seconds: Math.min(warmUpSeconds, senderWarmUpSecondsMax) });
  // A backlog of the warm-up would raise the median before the load.
  await untilSameCursors(deployment.settings);
  if (isCold) await restart();
  const kill = (): void => void process.kill(pid, 'SIGKILL');
  const overdue = setTimeout(kill, (seconds + overdueSeconds) * 1000);
  const stealShare = watchStealTime();
  const [writes, probes] = await Promise.all([
    measure(context, [deployment.near], () => service.overload({ perSecond, seconds })),
    probe(deployment.settings[0].http, seconds),
  ]).finally(() => clearTimeout(overdue));
  // A regular end would first fail each queued call.
  kill();
  return { writes, probes, stealShare: stealShare() };
}

async function settingsOf(
  context: BenchmarkContext,
  { root, settings }: Deployment,
  { kind, clients = 1 }: Sender,
): Promise<SenderSettings> {
  const [{ http }] = settings;
  if (kind === 'http') return { http, connectionsMax };
  if (kind === 'haproxy') return { http: await startHaproxy(context, http), connectionsMax };
  return { ...clientOf(root, settings, kind === 'unshared' ? { shareRequests: false } : {}), clients };
}

function nameOf({ kind, clients }: Sender): string {
  return clients === undefined ? kind : `${clients} x ${kind}`;
}

function labelOf({ sender, times }: Pick<Measurement, 'sender' | 'times'>): string {
  return `${nameOf(sender)}, ${times} times`;
}

function cellsOf({ writes, probes, goodput, stealShare }: Measurement): TableRow['cells'] {
  const { perSecond, latencyMillis, recoveredMillis } = writes;
  return {
    'per s': perSecond.toFixed(0),
    ...costCells([writes]),
    'sent per s': (writes.sent / writes.seconds).toFixed(0),
    'of capacity': goodput.toFixed(2),
    'p50 ms': latencyMillis.p50.toFixed(0),
    'p99 ms': latencyMillis.p99.toFixed(0),
    'late p99 ms': writes.lateMillis.p99.toFixed(0),
    'heap MB': (writes.peakHeapBytes / 1e6).toFixed(0),
    'before ms': writes.normalMillis.toFixed(1),
    'after ms': Number.isFinite(recoveredMillis) ? recoveredMillis.toFixed(1) : `>${graceMillis} or failed`,
    'slowest probe ms': probes.latencyMillis.max.toFixed(0),
    'steal %': (stealShare * 100).toFixed(0),
    unfinished: String(writes.unfinished),
    errors: JSON.stringify(writes.errors),
  };
}

function targetsOf(label: string, rounds: readonly Measurement[]): readonly Target[] {
  const sum = (count: (round: Measurement) => number): number =>
    rounds.reduce((total, round) => total + count(round), 0);
  const failedProbes = none(
    `probes that failed or took ${probeMillisMax} ms, ${label}`,
    sum(({ probes }) => errorCount(probes)),
  );
  // Many clients are only compared with the baseline.
  if (rounds.some(({ sender }) => (sender.clients ?? 1) > 1)) return [failedProbes];
  const heapMegabytes = Math.max(...rounds.map(({ writes }) => writes.peakHeapBytes / 1e6));
  return [
    failedProbes,
    none(
      `errors other than overloaded, ${label}`,
      sum(({ writes }) => errorCount(writes) - (writes.errors['overloaded'] ?? 0)),
    ),
    atLeast(`accepted / capacity, ${label}`, spreadOf(rounds.map(({ goodput }) => goodput)), targets.goodput),
    {
      what: `heap of the sender, ${label}`,
      target: `< ${targets.heapMegabytes} MB`,
      measured: `${heapMegabytes.toFixed(0)} MB`,
      reached: heapMegabytes < targets.heapMegabytes,
    },
    atMost(
      `median after / before the load, ${label}`,
      spreadOf(rounds.map(({ writes }) => writes.recoveredMillis / writes.normalMillis)),
      targets.timesNormal,
    ),
  ];
}

function compareWithBaseline(
  label: string,
  rounds: readonly Measurement[],
  all: readonly Measurement[],
): readonly Target[] {
  const ratios = rounds.flatMap(({ sender, times, round, goodput }) => {
    const same = labelOf({ sender: { ...sender, kind: baselineKindOf(sender.kind) }, times });
    return all
      .filter((other) => other.build === 'baseline' && other.round === round && labelOf(other) === same)
      .map((other) => goodput / other.goodput);
  });
  return ratios.length === 0 ? [] : [atLeast(`accepted, Atoll / baseline, ${label}`, spreadOf(ratios), 1)];
}

/** Requests each path once a second, always on a new connection. */
function probe(address: string, seconds: number): Promise<LoadResult> {
  const agent = new Agent({ keepAlive: false });
  return generateLoad({ perSecond: probedPaths.length, seconds }, async (index) => {
    const path = probedPaths[index % probedPaths.length] ?? '';
    const began = performance.now();
    const status = await sendHttp(agent, `http://${address}${path}`, { method: 'GET' }).catch(
      () => undefined,
    );
    return status === 200 && performance.now() - began < probeMillisMax
      ? { count: 1 }
      : { count: 0, errors: [path] };
  });
}
