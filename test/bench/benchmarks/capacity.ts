import { withCleanUp, type Benchmark, type BenchmarkContext } from '../benchmark.js';
import { lateGenerators } from '../load/lateness.js';
import { lagSlice, startReplicatingPair, type LagSlice, type ReplicatingPair } from '../region/lag.js';
import { regionSettings } from '../region/regions.js';
import { latencyRow } from '../report.js';

/** The highest rate at which a region replicates without falling behind. */
export interface Capacity {
  /** If no confirmation was sustained, an estimate: 10% below the last one. */
  readonly perSecond: number;
  /** Short trials, which search the rate. */
  readonly trials: readonly Trial[];
  /** Long trials, which confirm it; each 10% below the previous one. */
  readonly confirmations: readonly Trial[];
}

interface Trial {
  readonly perSecond: number;
  readonly seconds: number;
  readonly isSustained: boolean;
  readonly slice: LagSlice;
}

const plans = {
  full: {
    first: 1200,
    warmUpSeconds: 10,
    trials: 10,
    trialSeconds: 4,
    searchSecondsMax: 60,
    seconds: 60,
    confirmations: 3,
  },
  smoke: {
    first: 200,
    warmUpSeconds: 0.2,
    trials: 1,
    trialSeconds: 0.5,
    searchSecondsMax: 1,
    seconds: 0.5,
    confirmations: 1,
  },
};

/** A rate is sustained if the lag stays below this at p99. */
const lagP99MillisMax = 200;
/** The search stops when the lowest rate that failed is this close to the highest sustained one. */
const precision = 1.06;

const found = new WeakMap<object, Promise<Capacity>>();

/**
 * The capacity with three regions, which is measured once per run. It drops all databases, so a benchmark
 * must call it first. In a smoke run it is a constant.
 */
export function capacityOf(context: BenchmarkContext): Promise<Capacity> {
  if (context.scale === 'smoke') return Promise.resolve({ perSecond: 200, trials: [], confirmations: [] });
  const capacity = found.get(context.servers) ?? measureCapacity(context);
  found.set(context.servers, capacity);
  return capacity;
}

export const capacityBenchmark: Benchmark = {
  name: 'capacity',
  async run(context) {
    const { seconds, confirmations: tries } = plans[context.scale];
    const capacity = await (context.scale === 'smoke' ? measureCapacity(context) : capacityOf(context));
    const { perSecond, trials, confirmations } = capacity;
    const last = confirmations.at(-1);
    const isConfirmed = last?.isSustained === true;
    const rate = `${perSecond.toFixed(0)} writes/s`;
    const result = isConfirmed ? rate : `not found; other benchmarks assume ${rate}`;
    return {
      title: `the highest rate in one region, with three regions, at which the p99 of the lag stays below ${lagP99MillisMax} ms for ${seconds} s: ${result}`,
      rows: [...trials, ...confirmations].map((trial) =>
        latencyRow(
          `${trial.perSecond.toFixed(0)}/s for ${trial.seconds} s`,
          [trial.slice.lagMillis],
          [trial.slice],
        ),
      ),
      targets: [
        {
          what: `a rate sustained for ${seconds} s`,
          target: `within ${tries} tries`,
          measured: `${last?.perSecond.toFixed(0)}/s: p99 ${last?.slice.lagMillis.p99.toFixed(0)} ms`,
          reached: isConfirmed,
        },
      ],
      invalidBecause: lateGenerators({
        Atoll: confirmations.filter(({ isSustained }) => isSustained).map(({ slice }) => slice),
      }),
      figures: capacity,
    };
  },
};

async function measureCapacity(outer: BenchmarkContext): Promise<Capacity> {
  const plan = plans[outer.scale];
  const capacity = await withCleanUp(outer, async (context) => {
    const { near, far, third } = context.servers;
    const places = outer.scale === 'full' ? ([near, far, third] as const) : ([near, far] as const);
    const pair = await startReplicatingPair(context, await regionSettings(context, places));
    context.progress('warming up');
    await lagSlice(context, pair, { perSecond: plan.first / 2, seconds: plan.warmUpSeconds });
    const trials = await search(context, pair);
    const confirmations: Trial[] = [];
    let perSecond = bestOf(trials);
    while (confirmations.length < plan.confirmations) {
      const trial = await tryRate(context, pair, { perSecond, seconds: plan.seconds });
      confirmations.push(trial);
      if (trial.isSustained) break;
      perSecond *= 0.9;
    }
    return { perSecond, trials, confirmations };
  });
  await outer.servers.dropDatabases();
  return capacity;
}

async function search(context: BenchmarkContext, pair: ReplicatingPair): Promise<readonly Trial[]> {
  const plan = plans[context.scale];
  const trials: Trial[] = [];
  const end = performance.now() + plan.searchSecondsMax * 1000;
  let perSecond: number | undefined = plan.first;
  while (perSecond !== undefined && trials.length < plan.trials && performance.now() < end) {
    trials.push(await tryRate(context, pair, { perSecond, seconds: plan.trialSeconds }));
    perSecond = nextRate(trials);
  }
  return trials;
}

/**
 * Raises the rate until it fails, then halves the interval.
 *
 * @returns `undefined` when the interval is small enough
 */
function nextRate(trials: readonly Trial[]): number | undefined {
  const last = trials.at(-1) as Trial;
  const failures = trials.filter((trial) => !trial.isSustained && trial.perSecond === last.perSecond).length;
  // A single failure can be due to a checkpoint.
  if (!last.isSustained && failures === 1) return last.perSecond;
  const best = Math.max(0, ...ratesOf(trials, true));
  const failed = Math.min(...ratesOf(trials, false).filter((rate) => rate > best));
  if (failed === Infinity) return best * 1.4;
  if (best === 0) return failed / 2;
  return failed / best < precision ? undefined : Math.sqrt(best * failed);
}

/** The highest sustained rate, or else the lowest one that was tried. */
function bestOf(trials: readonly Trial[]): number {
  const sustained = ratesOf(trials, true);
  return sustained.length > 0 ? Math.max(...sustained) : Math.min(...ratesOf(trials, false));
}

function ratesOf(trials: readonly Trial[], isSustained: boolean): readonly number[] {
  return trials.filter((trial) => trial.isSustained === isSustained).map(({ perSecond }) => perSecond);
}

async function tryRate(
  context: BenchmarkContext,
  pair: ReplicatingPair,
  order: { readonly perSecond: number; readonly seconds: number },
): Promise<Trial> {
  context.progress(`searching the capacity: ${order.perSecond.toFixed(0)} writes/s for ${order.seconds} s`);
  const slice = await lagSlice(context, pair, order);
  return { ...order, isSustained: slice.lost === 0 && slice.lagMillis.p99 < lagP99MillisMax, slice };
}
