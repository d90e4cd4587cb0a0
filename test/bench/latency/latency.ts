import { alternate, none, withCleanUp, type Benchmark, type BenchmarkContext } from '../benchmark.js';
import { errorCount, inFlightDefault } from '../load/generator.js';
import { singleWritesText, type WritesResult } from '../load/single-writes.js';
import { renderRow } from '../report.js';
import { p99SamplesMin, p99SecondsMin } from '../statistics.js';
import { measureWindow } from './measure-window.js';
import { comparisonsOf, flawsOf, lagTargetsOf, plotOf, rowOf, type Measurement } from './report-latency.js';
import { checkoutSystem, publishIntervalMillis, systems, type System } from './systems.js';
import { warmUp } from './warm-up.js';

const plans = {
  full: { rates: [80, 200, 370, 1_000, 'highest'], seconds: undefined, warmUp: {} },
  smoke: { rates: [50, 'highest'], seconds: 0.3, warmUp: { perSecond: 50, stepsMax: 1 } },
} as const;

/** Saturation runs other code than a fixed rate, so it gets its own warm-up: this share of the first one. */
const saturatedWarmUpShare = 1 / 3;

const systemsDefault: readonly string[] = ['atoll', 'floor', 'logical'];

interface Findings {
  readonly measurements: Measurement[];
  readonly warmUps: (Awaited<ReturnType<typeof warmUp>> & {
    readonly system: string;
    readonly round: number;
  })[];
  readonly failures: string[];
}

/** How long a single write takes, and how soon the other region has it. Only one system runs at a time. */
export const latencyBenchmark: Benchmark = {
  name: 'latency',
  async run(context) {
    const { baseline } = context;
    const { rounds = 1, systems: keys = systemsDefault } = context.latency;
    const chosen: readonly System[] = [
      ...(baseline === undefined ? [] : [checkoutSystem('baseline', baseline)]),
      ...Object.entries(systems).flatMap(([key, system]) => (keys.includes(key) ? [system] : [])),
    ];
    const findings: Findings = { measurements: [], warmUps: [], failures: [] };
    const { measurements, warmUps, failures } = findings;
    const measure = (system: System) => async (round: number) => {
      if (round > (system.roundsMax ?? rounds)) return;
      try {
        await withCleanUp(context, (own) => measureSystem(own, system, round, findings));
      } catch (error) {
        // The other systems take long, so their results are kept.
        const failure = `${system.name} has failed in round ${round}: ${String(error)}`;
        failures.push(failure);
        context.print(failure);
      }
      await context.servers.dropDatabases();
    };
    await alternate(
      context,
      rounds,
      Object.fromEntries(chosen.map((system) => [system.name, measure(system)])),
    );

    const sum = (count: (measurement: Measurement) => number): number =>
      measurements.reduce((total, measurement) => total + count(measurement), 0);
    return {
      title: `${singleWritesText}, two regions, published every ${publishIntervalMillis} ms; new processes in each round`,
      rows: [...Map.groupBy(measurements, ({ rate }) => rate).values()].flat().map(rowOf),
      targets: [
        none('systems that failed', failures.length),
        none('calls that failed', sum(errorCount)),
        none(
          'writes that did not arrive',
          sum(({ replication }) => replication?.missing ?? 0),
        ),
        ...lagTargetsOf(measurements),
      ],
      invalidBecause: [
        ...warmUps
          .filter(({ hasSettled }) => !hasSettled)
          .map(({ system, round }) => `the warm-up of ${system} has not settled in round ${round}`),
        ...flawsOf(measurements),
      ],
      notes: [
        ...failures,
        ...comparisonsOf(measurements),
        'write, lag and late: p50/p99/max, from the time at which a write was due',
        'CPU: per call, of both regions with their servers. Full GCs: in the writer/receiver/load generator',
      ],
      plot: plotOf(measurements),
      figures: { publishIntervalMillis, ...findings },
    };
  },
};

async function measureSystem(context: BenchmarkContext, system: System, round: number, findings: Findings) {
  const plan = plans[context.scale];
  const { rates = plan.rates, seconds = plan.seconds } = context.latency;
  const { warmUpSeconds, inFlight = inFlightDefault } = context.latency;
  const running = await system.start(context);
  const { generator } = running;
  const stepSeconds = Math.min(system.warmUp.stepSeconds, seconds ?? Infinity);
  const steps = warmUpSeconds && Math.ceil(warmUpSeconds / stepSeconds);
  const fixedLength = steps === undefined ? {} : { stepsMin: steps, stepsMax: steps };
  const warm = await warmUp(
    { ...system.warmUp, ...plan.warmUp, ...fixedLength, stepSeconds },
    async (load) => {
      const step = await generator.run(load);
      const median = step.latencyMillis.p50.toFixed(1);
      context.progress(
        `${system.name} warms up: p50 ${median} ms in ${load.seconds} s at ${load.perSecond}/s`,
      );
      return step;
    },
  );
  findings.warmUps.push({ system: system.name, round, ...warm });

  const record = async (rate: Measurement['rate'], run: () => Promise<WritesResult>): Promise<void> => {
    const measurement = { system: system.name, round, rate, ...(await measureWindow(context, running, run)) };
    findings.measurements.push(measurement);
    context.print(renderRow(rowOf(measurement)));
  };
  for (const perSecond of rates.filter((rate) => rate !== 'highest')) {
    const secondsDefault = Math.max(p99SecondsMin, Math.ceil(p99SamplesMin / perSecond));
    await record(perSecond, () => generator.run({ perSecond, seconds: seconds ?? secondsDefault }));
  }

  // Saturation comes last, because a process is slower for a while after it.
  if (!rates.includes('highest')) return;
  const warming = { inFlight, seconds: warm.seconds * saturatedWarmUpShare };
  const saturated = { inFlight, seconds: seconds ?? p99SecondsMin };
  await generator.run(warming);
  await record('highest', () => generator.run(saturated));
  if (system.hasReads !== true) return;
  await generator.read(warming);
  await record('highest reads', () => generator.read(saturated));
}
