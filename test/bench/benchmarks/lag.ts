import { alternate, none, type Benchmark, type Target } from '../benchmark.js';
import { loadText } from '../load/documents.js';
import { lateGenerators, SliceRepeater } from '../load/lateness.js';
import { startCarrier, type Carrier } from '../peers/carriers.js';
import { measureRowSizes } from '../peers/tables.js';
import { barsOf } from '../plot.js';
import { lagSlice, startReplicatingPair, type LagSlice } from '../region/lag.js';
import { regionSettings } from '../region/regions.js';
import { latencyRow } from '../report.js';
import { pairedRatios, ratioText, spreadOf, spreadText } from '../statistics.js';
import { capacityOf } from './capacity.js';

const plans = {
  full: {
    /** At a fixed rate, so that runs can be compared. More rounds, because this target is the closest. */
    fixed: { rates: [1000], rounds: 9 },
    shares: { ofCapacity: [0.1, 0.5, 0.7], rounds: 3 },
    seconds: 5,
    /** V8 needs this long to compile everything. */
    warmUpSeconds: { atoll: 40, peer: 15 },
    repeatsMax: 12,
  },
  smoke: {
    fixed: { rates: [], rounds: 0 },
    shares: { ofCapacity: [0.5], rounds: 1 },
    seconds: 0.5,
    warmUpSeconds: { atoll: 0.2, peer: 0.2 },
    repeatsMax: 0,
  },
};

/** A p99 is good below the first, or on a slow machine up to this many times that of the plain pipeline. */
const targets = { p99Millis: 50, timesPipelineP99: 3, timesPipelineP50: 2 };

/**
 * The time from a commit in one region until a reader in another has the event, compared with other ways to
 * carry rows.
 */
export const lagBenchmark: Benchmark = {
  name: 'lag',
  async run(context) {
    const plan = plans[context.scale];
    const { perSecond: capacity } = await capacityOf(context);
    const { near, far, third } = context.servers;
    const places = context.scale === 'full' ? ([near, far, third] as const) : ([near, far] as const);
    const settings = await regionSettings(context, places);
    const pair = await startReplicatingPair(context, settings);
    const perSecond = Math.max(capacity * 0.5, ...plan.fixed.rates);
    const atoll: Carrier = (order) => lagSlice(context, pair, order);
    context.progress('warming up');
    await atoll({ perSecond, seconds: plan.warmUpSeconds.atoll });
    const [{ postgresUrl: fromUrl }, { postgresUrl: toUrl }] = settings;
    const sizes = await measureRowSizes(fromUrl);
    const databases = { fromUrl, toUrl };
    const pipeline = await startCarrier(context, 'pipeline', { sizes, databases });
    await pipeline({ perSecond, seconds: plan.warmUpSeconds.peer });

    const repeater = new SliceRepeater(plan.repeatsMax);
    const run = (
      rates: ReadonlyMap<string, number>,
      rounds: number,
      carriers: Readonly<Record<string, Carrier>>,
    ) => {
      const measures: Record<string, () => Promise<LagSlice>> = {};
      for (const [at, rate] of rates)
        for (const [name, carrier] of Object.entries(carriers))
          measures[`${name}, at ${at}`] = () =>
            repeater.measure(() => carrier({ perSecond: rate, seconds: plan.seconds }));
      return alternate<Record<string, LagSlice>>(context, rounds, measures);
    };
    const fixedRates = new Map(plan.fixed.rates.map((rate) => [`${rate}/s`, rate]));
    const atFixedRates = await run(fixedRates, plan.fixed.rounds, {
      Atoll: atoll,
      'the plain pipeline': pipeline,
    });
    // Started only now, because they use CPU time even without events.
    const outbox = await startCarrier(context, 'outbox', { sizes, databases });
    const native = await startCarrier(context, 'native', { sizes });
    for (const carrier of [outbox, native]) await carrier({ perSecond, seconds: plan.warmUpSeconds.peer });
    const shares = new Map(plan.shares.ofCapacity.map((share) => [`${share * 100}%`, share * capacity]));
    const atShares = await run(shares, plan.shares.rounds, {
      Atoll: atoll,
      'the plain pipeline': pipeline,
      'native logical replication': native,
      'polling outbox, row by row': outbox,
    });

    const rounds: Readonly<Record<string, readonly LagSlice[]>> = { ...atFixedRates, ...atShares };
    const values = (name: string, at: string, of: 'p50' | 'p99') =>
      (rounds[`${name}, at ${at}`] ?? []).map(({ lagMillis }) => lagMillis[of]);
    const ratio = (name: string, at: string, of: 'p50' | 'p99') =>
      pairedRatios(values('Atoll', at, of), values(name, at, of));
    const p99Target = (at: string): Target => {
      const p99 = spreadOf(values('Atoll', at, 'p99'));
      const times = ratio('the plain pipeline', at, 'p99');
      return {
        what: `p99 of commit to reader at ${at}`,
        target: `< ${targets.p99Millis} ms, or <= ${targets.timesPipelineP99}x the plain pipeline's`,
        measured: `${spreadText(p99, ' ms')}, ${ratioText(times)} the plain pipeline's`,
        reached: p99.median < targets.p99Millis || times.median <= targets.timesPipelineP99,
      };
    };
    const fasterThan = (name: string, at: string): Target => {
      const times = ratio(name, at, 'p99');
      const what = `p99 / that of ${name}, at ${at}`;
      return { what, target: '< 1', measured: ratioText(times), reached: times.median < 1 };
    };
    const timesP50 = ratio('the plain pipeline', '50%', 'p50');
    const atollSlices = Object.entries(rounds).flatMap(([name, slices]) =>
      name.startsWith('Atoll') ? slices : [],
    );
    return {
      title: `from commit in one region to a reader in another, at parts of the capacity of ${capacity.toFixed(0)} writes/s; ${loadText}`,
      rows: Object.entries(rounds).map(([name, slices]) =>
        latencyRow(
          name,
          slices.map(({ lagMillis }) => lagMillis),
          slices,
        ),
      ),
      targets: [
        ...[...fixedRates.keys(), '50%'].map(p99Target),
        {
          what: "p50 at 50% / the plain pipeline's",
          target: `<= ${targets.timesPipelineP50}`,
          measured: ratioText(timesP50),
          reached: timesP50.median <= targets.timesPipelineP50,
        },
        ...(shares.has('70%') ? [fasterThan('native logical replication', '70%')] : []),
        ...[...shares.keys()].map((share) => fasterThan('polling outbox, row by row', share)),
        none(
          'writes rejected or not received',
          atollSlices.reduce((sum, { lost }) => sum + lost, 0),
        ),
      ],
      notes: [repeater.describe()],
      invalidBecause: lateGenerators(rounds),
      plot: {
        title: 'p99 of the lag at parts of the capacity',
        unit: 'ms',
        logarithmic: true,
        bars: barsOf(
          Object.fromEntries(
            Object.entries(rounds).map(([name, slices]) => [
              name,
              slices.map(({ lagMillis }) => lagMillis.p99),
            ]),
          ),
        ),
      },
      figures: { plan, capacity, sizes, rounds },
    };
  },
};
