import { alternate, none, withCleanUp, type Benchmark, type BenchmarkContext } from '../benchmark.js';
import { errorCount } from '../load/generator.js';
import { singleWritesText } from '../load/single-writes.js';
import { p99SamplesMin, p99SecondsMin } from '../statistics.js';
import { measureWindow } from './measure-window.js';
import { comparisonsOf, flawsOf, lagTargetsOf, plotOf, rowOf, type Measurement } from './report-latency.js';
import { checkoutSystem, connectionsMax, publishIntervalMillis, systems, type System } from './systems.js';
import { warmUp } from './warm-up.js';

/** `highest` keeps a write in flight on each connection. */
const plans = {
  full: { rates: [80, 200, 370, 1_000, 'highest'], seconds: undefined, warmUp: {} },
  smoke: { rates: [50, 'highest'], seconds: 0.3, warmUp: { perSecond: 50, stepsMax: 1 } },
} as const;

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
        none('writes that failed', sum(errorCount)),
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
        'write, lag and late: p50/p99/max, from the time at which a write was due. At the highest rate: only the p50 of a write',
        'CPU: per write, of both regions with their servers. Full GCs: in the writer/receiver/load generator',
      ],
      plot: plotOf(measurements),
      figures: { publishIntervalMillis, ...findings },
    };
  },
};

async function measureSystem(context: BenchmarkContext, system: System, round: number, findings: Findings) {
  const plan = plans[context.scale];
  const { rates = plan.rates, seconds = plan.seconds } = context.latency;
  const running = await system.start(context);
  const stepSeconds = Math.min(system.warmUp.stepSeconds, seconds ?? Infinity);
  const warm = await warmUp({ ...system.warmUp, ...plan.warmUp, stepSeconds }, async (load) => {
    const step = await running.generator.run(load);
    const median = step.latencyMillis.p50.toFixed(1);
    context.progress(`${system.name} warms up: p50 ${median} ms in ${load.seconds} s at ${load.perSecond}/s`);
    return step;
  });
  findings.warmUps.push({ system: system.name, round, ...warm });

  // Saturation comes last, because a process is slower for a while after it.
  for (const rate of rates.toSorted((a, b) => Number(a === 'highest') - Number(b === 'highest'))) {
    const load =
      rate === 'highest'
        ? { inFlight: connectionsMax, seconds: seconds ?? p99SecondsMin }
        : { perSecond: rate, seconds: seconds ?? Math.max(p99SecondsMin, Math.ceil(p99SamplesMin / rate)) };
    const measurement = {
      system: system.name,
      round,
      rate,
      ...(await measureWindow(context, running, load)),
    };
    findings.measurements.push(measurement);
    const { contender, cells } = rowOf(measurement);
    const figures = Object.entries(cells).map(([name, value]) => `${name} ${value}`);
    context.print(`${contender}: ${figures.join(', ')}`);
  }
}
