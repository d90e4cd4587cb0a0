import { repositoryRoot } from '../../paths.js';
import { alternate, atLeast, atMost, none, type Benchmark, type BenchmarkContext } from '../benchmark.js';
import { startContender } from '../contender.js';
import { errorCount } from '../load/generator.js';
import { singleWritesText, type SingleWrites } from '../load/single-writes.js';
import { startProxy } from '../load/start-load.js';
import type { openCassandra } from '../peers/cassandra.js';
import { regionSettings, startCheckout } from '../region/regions.js';
import { medianOf, pairedRatios, spreadOf, spreadText, type Percentiles } from '../statistics.js';

const plans = {
  full: { rounds: 3, warmUpSeconds: 30, seconds: 4, lagSeconds: 3, low: 200, high: 1_000 },
  smoke: { rounds: 1, warmUpSeconds: 0.3, seconds: 0.3, lagSeconds: 0.3, low: 20, high: 100 },
};
type Plan = (typeof plans)['full'];

const targets = { timesP50: 2, timesP99: 3, shareOfRate: 0.5 };
const inFlight = 128;

/** The ordinary write: one durable write per request, while a second region receives it. */
export const singleWritesBenchmark: Benchmark = {
  name: 'single-writes',
  async run(context) {
    const plan = plans[context.scale];
    const { baseline, hasCassandra } = context;
    context.progress('starting the contenders');
    const cassandra = new URL('../peers/cassandra.js', import.meta.url);
    const contenders = Object.entries<SingleWrites>({
      ...(hasCassandra && {
        Cassandra: await startContender<typeof openCassandra>(context, cassandra, undefined as never),
      }),
      ...(baseline !== undefined && { baseline: await startAtoll(context, baseline) }),
      Atoll: await startAtoll(context, repositoryRoot),
    });
    for (const [name, writes] of contenders) {
      context.progress(`warming up, ${name}`);
      await highestRate(writes, plan.warmUpSeconds);
    }
    const rounds = await alternate<Record<string, Round>>(
      context,
      plan.rounds,
      Object.fromEntries(contenders.map(([name, writes]) => [name, () => measureRound(writes, plan)])),
    );
    const { Atoll: own = [], Cassandra: peer = [] } = rounds;
    const toPeer = (figure: (round: Round) => number) => pairedRatios(own.map(figure), peer.map(figure));
    return {
      title: `${singleWritesText}, two regions; medians of ${plan.rounds} rounds`,
      rows: Object.entries(rounds).flatMap(([name, all]) => [
        ...(['low', 'high'] as const).map((rate) => ({
          contender: `${name}, fixed rate`,
          cells: {
            'per s': String(plan[rate]),
            'p50 / p99 ms': percentilesText(all.map((round) => round[rate].latencyMillis)),
            'lag p50 / p99 ms': percentilesText(all.map((round) => round[rate].lagMillis)),
          },
        })),
        {
          contender: `${name}, ${inFlight} in flight`,
          cells: {
            'per s': spreadText(spreadOf(all.map(({ highest }) => highest.perSecond)), '', 0),
            'p50 / p99 ms': percentilesText(all.map(({ highest }) => highest.latencyMillis)),
          },
        },
      ]),
      targets: [
        none(
          'writes that failed',
          Object.values(rounds)
            .flat()
            .flatMap((round) => Object.values(round))
            .reduce((sum, result) => sum + errorCount(result), 0),
        ),
        ...(hasCassandra
          ? [
              atMost(
                `p50 at ${plan.low}/s / Cassandra's`,
                toPeer(({ low }) => low.latencyMillis.p50),
                targets.timesP50,
              ),
              atMost(
                `p99 at ${plan.low}/s / Cassandra's`,
                toPeer(({ low }) => low.latencyMillis.p99),
                targets.timesP99,
              ),
              atLeast(
                "highest rate / Cassandra's",
                toPeer(({ highest }) => highest.perSecond),
                targets.shareOfRate,
              ),
            ]
          : []),
      ],
      notes: ['the lag is from the start of a write until a read in the other region has found it'],
      figures: { plan, rounds },
    };
  },
};

/** Runs the bundle of the checkout at `root` in two regions. */
async function startAtoll(context: BenchmarkContext, root: string): Promise<SingleWrites> {
  const settings = await regionSettings(context, [context.servers.near, context.servers.far]);
  await Promise.all(settings.map((region) => startCheckout(context, root, region)));
  return startProxy(context, settings, inFlight);
}

type Round = Awaited<ReturnType<typeof measureRound>>;

async function measureRound(writes: SingleWrites, { low, high, seconds, lagSeconds }: Plan) {
  const atRate = async (perSecond: number) => {
    // Apart from the latencies, because its reads are a load too.
    const [lagMillis] = await Promise.all([
      writes.measureLag(lagSeconds),
      writes.run({ perSecond, seconds: lagSeconds }),
    ]);
    return { ...(await writes.run({ perSecond, seconds })), lagMillis };
  };
  return { low: await atRate(low), high: await atRate(high), highest: await highestRate(writes, seconds) };
}

/** The time includes that in which the other region catches up. */
async function highestRate(writes: SingleWrites, seconds: number) {
  const result = await writes.run({ inFlight, seconds });
  const lag = await writes.measureLag(0.2);
  return { ...result, perSecond: result.count / (result.seconds + lag.max / 1000) };
}

function percentilesText(rounds: readonly Percentiles[]): string {
  return (['p50', 'p99'] as const).map((of) => medianOf(rounds.map((one) => one[of])).toFixed(1)).join(' / ');
}
