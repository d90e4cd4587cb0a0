import { timingDefault } from '@atoll/engine/ports/limits.js';
import { repositoryRoot } from '../../paths.js';
import { alternate, atMost, none, withCleanUp, type Benchmark, type BenchmarkContext } from '../benchmark.js';
import { errorCount } from '../load/generator.js';
import { singleWritesText } from '../load/single-writes.js';
import { startProxy } from '../load/start-load.js';
import type { RegionSettings } from '../region/region-settings.js';
import { regionSettings, startCheckout, untilSameCursors } from '../region/regions.js';
import { medianOf, spreadOf } from '../statistics.js';

const plans = {
  full: { rounds: 2, warmUpSeconds: 20, seconds: 60, perSecond: 370, intervalsMillis: [5, 10, 20, 50] },
  smoke: { rounds: 1, warmUpSeconds: 0.1, seconds: 0.3, perSecond: 50, intervalsMillis: [5, 20] },
};

const lagMillisMax = 50;
const connectionsMax = 128;

type Slice = Readonly<Record<'p50 ms' | 'p99 ms' | 'p99.9 ms' | 'all us' | 'failed', number>>;

/** What `ATOLL_PUBLISH_INTERVAL_MILLIS` trades: the lag for CPU time. */
export const publishIntervalBenchmark: Benchmark = {
  name: 'publish-interval',
  async run(context) {
    const plan = { ...plans[context.scale] };
    plan.rounds = context.ordinaryLoad.rounds ?? plan.rounds;
    const measure = (millis: number) => () =>
      withCleanUp(context, (own) => measureSlice(own, millis)).finally(context.servers.dropDatabases);
    const rounds = await alternate<Record<string, Slice>>(
      context,
      plan.rounds,
      Object.fromEntries(plan.intervalsMillis.map((millis) => [`${millis} ms`, measure(millis)])),
    );
    const byDefault = rounds[`${timingDefault.publishIntervalMillis} ms`] ?? [];
    return {
      title: `lag of ${singleWritesText}, ${plan.perSecond} per second, two regions; medians of ${plan.rounds} rounds of ${plan.seconds} s`,
      rows: Object.entries(rounds).map(([contender, slices]) => {
        const names = ['p50 ms', 'p99 ms', 'p99.9 ms', 'all us'] as const;
        const cells = names.map(
          (name) => [name, medianOf(slices.map((slice) => slice[name])).toFixed(0)] as const,
        );
        return { contender, cells: Object.fromEntries(cells) };
      }),
      targets: [
        none(
          'writes that failed',
          Object.values(rounds)
            .flat()
            .reduce((sum, { failed }) => sum + failed, 0),
        ),
        atMost(
          `p99 with the default / ${lagMillisMax} ms`,
          spreadOf(byDefault.map((slice) => slice['p99 ms'] / lagMillisMax)),
          1,
        ),
      ],
      notes: [
        'the lag is that of atoll_lag_millis: from the creation of an event to its commit in the other region',
        'all us: CPU time per write of both services and their servers',
      ],
      figures: { plan, rounds },
    };
  },
};

async function measureSlice(context: BenchmarkContext, publishIntervalMillis: number): Promise<Slice> {
  const { servers } = context;
  const { perSecond, seconds, warmUpSeconds } = plans[context.scale];
  const places = [servers.near, servers.far] as const;
  const settings = await regionSettings(context, places);
  const services = await Promise.all(
    settings.map((one) => startCheckout(context, repositoryRoot, { ...one, publishIntervalMillis })),
  );
  const writes = await startProxy(context, settings, connectionsMax);
  const read = async () => {
    await untilSameCursors(settings);
    const ofServices = await Promise.all(services.map((service) => service.usage()));
    const ofServers = await Promise.all(places.map((place) => servers.usage(place)));
    const micros = [
      ...ofServices.map(({ cpuMicros }) => cpuMicros),
      ...ofServers.flatMap(({ postgresMicros = NaN, kafkaMicros = NaN }) => [postgresMicros, kafkaMicros]),
    ];
    return { micros: micros.reduce((sum, one) => sum + one), buckets: await readLagBuckets(settings[1]) };
  };
  await writes.run({ perSecond: 2 * perSecond, seconds: warmUpSeconds });
  const before = await read();
  const result = await writes.run({ perSecond, seconds });
  const after = await read();
  const buckets = [...after.buckets].map(([millis, count]): Bucket => [
    millis,
    count - (before.buckets.get(millis) ?? 0),
  ]);
  return {
    'p50 ms': quantileOf(buckets, 0.5),
    'p99 ms': quantileOf(buckets, 0.99),
    'p99.9 ms': quantileOf(buckets, 0.999),
    'all us': (after.micros - before.micros) / result.count,
    failed: errorCount(result),
  };
}

/** The number of events with a lag of at most so many milliseconds. */
type Bucket = readonly [millis: number, count: number];

async function readLagBuckets({ http }: RegionSettings): Promise<ReadonlyMap<number, number>> {
  const text = await (await fetch(`http://${http}/metrics`)).text();
  const lines = text.matchAll(/^atoll_lag_millis_bucket\{le="(\d+)".*\} (\d+)$/gm);
  return new Map([...lines].map(([, millis, count]) => [Number(millis), Number(count)]));
}

/** Interpolates within a bucket, as `histogram_quantile` of Prometheus does. @param buckets ascending */
function quantileOf(buckets: readonly Bucket[], share: number): number {
  const rank = share * (buckets.at(-1)?.[1] ?? NaN);
  const at = buckets.findIndex(([, count]) => count >= rank);
  const [lowMillis, lowCount] = buckets[at - 1] ?? [0, 0];
  const [millis, count] = buckets[at] ?? [NaN, NaN];
  return lowMillis + ((millis - lowMillis) * (rank - lowCount)) / (count - lowCount);
}
