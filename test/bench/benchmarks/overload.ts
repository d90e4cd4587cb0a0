import { Agent } from 'node:http';
import { repositoryRoot } from '../../paths.js';
import {
  alternate,
  atLeast,
  measure,
  none,
  withCleanUp,
  type Benchmark,
  type BenchmarkContext,
  type TableRow,
  type Target,
} from '../benchmark.js';
import { errorCount, generateLoad, type LoadResult } from '../load/generator.js';
import { sendHttp } from '../load/http-request.js';
import { singleWritesText } from '../load/single-writes.js';
import { startProxy } from '../load/start-load.js';
import { watchStealTime } from '../machine.js';
import { regionSettings, startCheckout, untilSameCursors } from '../region/regions.js';
import { costCells } from '../report.js';
import { medianOf, pairedRatios, ratioText, spreadOf } from '../statistics.js';

const plans = {
  full: { seconds: 30, rounds: 1, timesCapacity: 2 },
  smoke: { seconds: 1, rounds: 1, timesCapacity: 2 },
};
type Plan = typeof plans.full;

const targets = { goodput: 0.8, p99Millis: 1_000 };
/** The capacity is the rate with so many writes in flight. Unlike in `latency`, the other region need not keep up. */
const inFlight = 128;
const connectionsMax = 8_000;

const probedPaths = ['/livez', '/readyz', '/v1/admin/shards'];
/** The shortest timeout in the Helm chart. */
const probeMillisMax = 2_000;

const phaseNames = ['warm', 'just started'] as const;
type PhaseName = (typeof phaseNames)[number];
type Round = Awaited<ReturnType<typeof measureRound>>;

/** A multiple of the capacity in single writes over HTTP: first to a warm process, then to one that has just started. */
export const overloadBenchmark: Benchmark = {
  name: 'overload',
  async run(context) {
    const plan = { ...plans[context.scale], ...context.overload };
    // Each rejection takes time from the accepted writes, so a build with a higher load would look worse.
    // Both builds therefore get the load of the first one in their round.
    const loads = new Map<number, number>();
    const measureCheckout = (root: string) => async (roundNumber: number) => {
      const round = await withCleanUp(context, (own) =>
        measureRound(own, root, plan, loads.get(roundNumber)),
      );
      loads.set(roundNumber, round.perSecond);
      await context.servers.dropDatabases();
      return round;
    };
    const rounds = await alternate<{ Atoll: Round; baseline?: Round }>(context, plan.rounds, {
      ...(context.baseline !== undefined && { baseline: measureCheckout(context.baseline) }),
      Atoll: measureCheckout(repositoryRoot),
    });
    const { Atoll: own, baseline } = rounds as { Atoll: readonly Round[]; baseline?: readonly Round[] };
    return {
      title: `${plan.timesCapacity} times the capacity for ${plan.seconds} s: ${singleWritesText}`,
      rows: [...rowsOf('Atoll', own), ...rowsOf('baseline', baseline ?? [])],
      targets: phaseNames.flatMap((phase) => targetsOf(own, phase)),
      notes: [
        ...(baseline === undefined ? [] : phaseNames.map((phase) => compare(own, baseline, phase))),
        'Latencies are those of accepted writes, and include the time by which the generator was late',
      ],
      figures: { ...plan, rounds },
    };
  },
};

/**
 * Measures the built checkout at `root`, with new processes and databases.
 *
 * @param givenPerSecond the load. Default: `timesCapacity` times the capacity of this checkout
 */
async function measureRound(
  context: BenchmarkContext,
  root: string,
  { seconds, timesCapacity }: Plan,
  givenPerSecond?: number,
) {
  const settings = await regionSettings(context, [context.servers.near, context.servers.far]);
  const [nearSettings, farSettings] = settings;
  const startNear = () => startCheckout(context, root, nearSettings);
  let [near] = await Promise.all([startNear(), startCheckout(context, root, farSettings)]);
  const proxy = await startProxy(context, settings, connectionsMax);
  context.progress('measuring the capacity');
  await proxy.run({ inFlight, seconds });
  const full = await measure(context, [near], () => proxy.run({ inFlight, seconds: seconds / 3 }));
  const perSecond = givenPerSecond ?? full.perSecond * timesCapacity;

  const run = async (name: PhaseName) => {
    context.progress(`${Math.round(perSecond)} writes/s for ${seconds} s, ${name}`);
    const stealShare = watchStealTime();
    const [writes, probes] = await Promise.all([
      measure(context, [near], () => proxy.run({ perSecond, seconds })),
      probe(nearSettings.http, seconds),
    ]);
    return { writes, probes, goodput: writes.perSecond / full.perSecond, stealShare: stealShare() };
  };
  const warm = await run('warm');
  await untilSameCursors(settings);
  await near.kill();
  near = await startNear();
  return { full, perSecond, phases: { warm, 'just started': await run('just started') } };
}

function rowsOf(name: string, rounds: readonly Round[]): readonly TableRow[] {
  return rounds.flatMap(({ full, perSecond, phases }, index) => [
    {
      contender: `${name}, round ${index + 1}, capacity`,
      cells: { 'per s': full.perSecond.toFixed(0), ...costCells([full]) },
    },
    ...Object.entries(phases).map(([phase, { writes, probes, goodput, stealShare }]) => ({
      contender: `${name}, round ${index + 1}, ${phase}`,
      cells: {
        'per s': writes.perSecond.toFixed(0),
        ...costCells([writes]),
        'sent per s': perSecond.toFixed(0),
        'of capacity': goodput.toFixed(2),
        'p50 ms': writes.latencyMillis.p50.toFixed(0),
        'p99 ms': writes.latencyMillis.p99.toFixed(0),
        'late p99 ms': writes.lateMillis.p99.toFixed(0),
        'slowest probe ms': probes.latencyMillis.max.toFixed(0),
        'steal %': (stealShare * 100).toFixed(0),
        errors: JSON.stringify(writes.errors),
      },
    })),
  ]);
}

function targetsOf(rounds: readonly Round[], phase: PhaseName): readonly Target[] {
  const all = rounds.map(({ phases }) => phases[phase]);
  const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0);
  const p99Millis = medianOf(all.map(({ writes }) => writes.latencyMillis.p99));
  return [
    none(
      `probes that failed or took ${probeMillisMax} ms, ${phase}`,
      sum(all.map(({ probes }) => errorCount(probes))),
    ),
    none(
      `errors other than overloaded, ${phase}`,
      sum(all.map(({ writes }) => errorCount(writes) - (writes.errors['overloaded'] ?? 0))),
    ),
    {
      what: `p99 of accepted writes, ${phase}`,
      target: `< ${targets.p99Millis} ms`,
      measured: `${p99Millis.toFixed(0)} ms`,
      reached: p99Millis < targets.p99Millis,
    },
    atLeast(`goodput / capacity, ${phase}`, spreadOf(all.map(({ goodput }) => goodput)), targets.goodput),
  ];
}

function compare(own: readonly Round[], baseline: readonly Round[], phase: PhaseName): string {
  const accepted = (rounds: readonly Round[]) => rounds.map(({ phases }) => phases[phase].writes.perSecond);
  return `accepted writes, Atoll / baseline, ${phase}: ${ratioText(pairedRatios(accepted(own), accepted(baseline)))}`;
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
