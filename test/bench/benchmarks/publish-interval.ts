import { timingDefault } from '@atoll/engine/ports/limits.js';
import { alternate, atMost, none, withCleanUp, type Benchmark, type BenchmarkContext } from '../benchmark.js';
import { lagSlice, startReplicatingPair, type LagSlice } from '../region/lag.js';
import { regionSettings } from '../region/regions.js';
import { latencyRow } from '../report.js';
import { medianOf, spreadOf } from '../statistics.js';

const plans = {
  full: { rounds: 2, warmUpSeconds: 15, seconds: 60, perSecond: 370, intervalsMillis: [5, 10, 20, 50] },
  smoke: { rounds: 1, warmUpSeconds: 0.1, seconds: 0.3, perSecond: 50, intervalsMillis: [5, 20] },
};

const lagMillisMax = 50;

/** What `ATOLL_PUBLISH_INTERVAL_MILLIS` trades: the lag for CPU time. */
export const publishIntervalBenchmark: Benchmark = {
  name: 'publish-interval',
  async run(context) {
    const plan = plans[context.scale];
    const measures = plan.intervalsMillis.map((millis) => [
      `${millis} ms`,
      () => withCleanUp(context, (own) => measureSlice(own, millis)).finally(context.servers.dropDatabases),
    ]);
    const rounds = await alternate<Record<string, Slice>>(
      context,
      plan.rounds,
      Object.fromEntries(measures) as Record<string, () => Promise<Slice>>,
    );
    const byDefault = rounds[`${timingDefault.publishIntervalMillis} ms`] ?? [];
    return {
      title: `lag at ${plan.perSecond} single writes per second over HTTP, two regions; medians of ${plan.rounds} rounds of ${plan.seconds} s`,
      rows: Object.entries(rounds).map(([name, slices]) => {
        const { cells } = latencyRow(
          name,
          slices.map(({ lagMillis }) => lagMillis),
        );
        return {
          contender: name,
          cells: { ...cells, 'all us': medianOf(slices.map(({ cpuMicros }) => cpuMicros)).toFixed(0) },
        };
      }),
      targets: [
        none(
          'lost events',
          Object.values(rounds)
            .flat()
            .reduce((sum, { lost }) => sum + lost, 0),
        ),
        atMost(
          `p99 with the default / ${lagMillisMax} ms`,
          spreadOf(byDefault.map(({ lagMillis }) => lagMillis.p99 / lagMillisMax)),
          1,
        ),
      ],
      notes: [
        'the lag is from the commit until a reader of the change feed in the other region has the event',
        'all us: CPU time per write of both services, with the feed, and of their servers',
      ],
      figures: { plan, rounds },
    };
  },
};

type Slice = LagSlice & { readonly cpuMicros: number };

async function measureSlice(context: BenchmarkContext, publishIntervalMillis: number): Promise<Slice> {
  const { servers } = context;
  const { perSecond, seconds, warmUpSeconds } = plans[context.scale];
  const [near, far] = await regionSettings(context, [servers.near, servers.far]);
  const pair = await startReplicatingPair(context, [{ ...near, publishIntervalMillis }, far]);
  const sliceOf = (load: { readonly perSecond: number; readonly seconds: number }) =>
    lagSlice(context, pair, load, (writes) => ({ ...writes, request: 'HTTP write', allowsErrors: true }));
  const usedMicros = async (): Promise<number> => {
    const services = await Promise.all([pair.near.usage(), pair.far.usage()]);
    const others = await Promise.all([servers.usage(servers.near), servers.usage(servers.far)]);
    return [
      ...services.map(({ cpuMicros }) => cpuMicros),
      ...others.flatMap(({ postgresMicros = NaN, kafkaMicros = NaN }) => [postgresMicros, kafkaMicros]),
    ].reduce((sum, micros) => sum + micros);
  };
  await sliceOf({ perSecond: 2 * perSecond, seconds: warmUpSeconds });
  const before = await usedMicros();
  const slice = await sliceOf({ perSecond, seconds });
  return { ...slice, cpuMicros: ((await usedMicros()) - before) / (perSecond * seconds) };
}
