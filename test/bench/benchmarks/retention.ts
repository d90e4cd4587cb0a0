import { alternate, atLeast, measure, ratesOf, type Benchmark, type Slice } from '../benchmark.js';
import { regionSettings, startRegion, until } from '../region/regions.js';
import { rateRow } from '../report.js';
import { pairedRatios } from '../statistics.js';

const plans = {
  full: { rounds: 3, seconds: 15, watermarkMillis: 500, orders: 10_000 },
  smoke: { rounds: 1, seconds: 0.2, watermarkMillis: 50, orders: 200 },
};

const inFlight = 256;
const target = 0.5;

/**
 * What the deletion of old events costs the writes of a region. A day has one mark, and lasts half a second. So an entity has few events
 * per mark, and gets a new base for each few: with an hour between marks, busy entities cost less.
 */
export const retentionBenchmark: Benchmark = {
  name: 'retention',
  async run(context) {
    const plan = plans[context.scale];
    const { seconds, watermarkMillis } = plan;
    const [settings] = await regionSettings(context, [context.servers.near]);
    const timing = {
      watermarkMillis,
      historyDayMillis: watermarkMillis,
      retentionCheckMillis: watermarkMillis,
    };
    const region = await startRegion(context, settings, { documents: plan.orders, timing });
    const write = (type: string) =>
      measure(context, [region], () => region.writeOrders({ type, field: 'body', inFlight, seconds }));

    const deletedShares: number[] = [];
    /** The events that are left at the end are deleted outside of each measurement. */
    async function writeAndDelete(): Promise<Slice> {
      const before = (await region.counts()).deleted;
      const slice = await write('recentOrder');
      const deleted = async (): Promise<number> => (await region.counts()).deleted - before;
      deletedShares.push((await deleted()) / slice.count);
      await until('the events are deleted', async () => (await deleted()) >= slice.count);
      return slice;
    }
    const measures = { 'all events stay': () => write('order'), 'with historyDays': writeAndDelete };
    context.progress('warming up');
    for (const warmUp of Object.values(measures)) await warmUp();
    const rounds = await alternate<Record<keyof typeof measures, Slice>>(context, plan.rounds, measures);
    const ratio = pairedRatios(ratesOf(rounds['with historyDays']), ratesOf(rounds['all events stay']));
    const percents = deletedShares.slice(1).map((share) => Math.round(100 * share));
    return {
      title: `durable writes/s, ${inFlight} in flight, ${plan.orders} entities; deleted while writing: ${percents.join(', ')} %`,
      rows: Object.entries(rounds).map(([name, slices]) => rateRow(name, slices)),
      targets: [atLeast('writes with historyDays / without', ratio, target)],
      figures: { plan, rounds, deletedShares },
    };
  },
};
