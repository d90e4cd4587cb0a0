import { setTimeout as sleep } from 'node:timers/promises';
import { measure, none, type Benchmark } from '../benchmark.js';
import { errorCount } from '../load/generator.js';
import { lateGenerators } from '../load/lateness.js';
import { startLoad, writesAtRate } from '../load/start-load.js';
import { barsOf } from '../plot.js';
import { linksOf, regionSettings, startRegion } from '../region/regions.js';
import { latencyRow } from '../report.js';
import { pairedRatios, ratioText, spreadOf, spreadText } from '../statistics.js';
import { capacityOf } from './capacity.js';

const plans = {
  full: { rounds: 2, partitionSeconds: 60, afterSecondsMax: 60, applyEvents: 60_000 },
  smoke: { rounds: 1, partitionSeconds: 0.6, afterSecondsMax: 2, applyEvents: 500 },
};

const targets = { ratio: 1.5, p99Millis: 10 };
const shareOfCapacity = 0.4;
/**
 * A region has caught up when it is missing fewer events than are written in this time. Under load, some
 * events are always in transit.
 */
const behindMillis = 200;
const withinMillis = 180_000;

/** The time a region needs to catch up after a network partition, while the load continues. */
export const catchUpBenchmark: Benchmark = {
  name: 'catch-up',
  async run(context) {
    const plan = plans[context.scale];
    const { partitionSeconds, afterSecondsMax, applyEvents } = plan;
    const { perSecond: capacity } = await capacityOf(context);
    const perSecond = capacity * shareOfCapacity;
    const links = linksOf(context);
    const places = [context.servers.near, context.servers.far] as const;
    const [nearSettings, farSettings] = await regionSettings(context, places, { throughLinks: true });
    const [near, far] = await Promise.all([
      startRegion(context, nearSettings),
      startRegion(context, farSettings),
    ]);
    const load = await startLoad(context, nearSettings, { hasPriority: true });
    context.progress('warming up');
    await near.write({ inFlight: 256, requests: applyEvents / 4 });
    await load.run(writesAtRate({ perSecond, seconds: partitionSeconds / 20 }));

    const receiveAll = async () => far.receive({ total: (await near.counts()).committed, withinMillis });
    /** Events per second, from the first to the last one of a backlog, without other load. */
    const measureApplyRate = async (): Promise<number> => {
      await receiveAll();
      const { committed } = await near.counts();
      await links.cut();
      await near.write({ inFlight: 256, requests: applyEvents });
      await links.heal();
      await far.receive({ total: committed + 1, withinMillis });
      const { count, seconds } = await receiveAll();
      return count / seconds;
    };
    const countMissing = async (): Promise<number> => {
      const { committed } = await near.counts();
      return committed - (await far.counts()).received;
    };
    const runRound = async () => {
      const applyPerSecond = await measureApplyRate();
      await links.cut();
      let isLoaded = true;
      const writing = measure(context, [near], () =>
        load.run(writesAtRate({ perSecond, seconds: partitionSeconds + afterSecondsMax })),
      ).finally(() => (isLoaded = false));
      await sleep(partitionSeconds * 1000);
      const backlog = await countMissing();
      await links.heal();
      const healed = performance.now();
      let seconds = Infinity;
      while (isLoaded && seconds === Infinity) {
        if ((await countMissing()) * 1000 <= perSecond * behindMillis)
          seconds = (performance.now() - healed) / 1000;
        else await sleep(100);
      }
      await load.stop();
      const writes = await writing;
      await receiveAll();
      const theoreticalSeconds =
        applyPerSecond > perSecond ? backlog / (applyPerSecond - perSecond) : Infinity;
      return { applyPerSecond, backlog, seconds, theoreticalSeconds, writes };
    };
    const rounds: Awaited<ReturnType<typeof runRound>>[] = [];
    while (rounds.length < plan.rounds) {
      context.progress(`round ${rounds.length + 1} of ${plan.rounds}`, rounds.length / plan.rounds);
      rounds.push(await runRound());
    }

    const values = (of: 'seconds' | 'theoreticalSeconds' | 'applyPerSecond' | 'backlog') =>
      rounds.map((round) => round[of]);
    const ratio = pairedRatios(values('seconds'), values('theoreticalSeconds'));
    const writes = rounds.map((round) => round.writes);
    const p99 = spreadOf(writes.map(({ latencyMillis }) => latencyMillis.p99));
    const late = values('seconds').filter((seconds) => seconds === Infinity).length;
    const text = (of: Parameters<typeof values>[0], digits = 1) =>
      spreadText(spreadOf(values(of)), '', digits);
    return {
      title: `network partition of ${partitionSeconds} s at ${Math.round(perSecond)} writes/s, ${shareOfCapacity * 100}% of the capacity; ${plan.rounds} rounds`,
      rows: [
        { contender: 'catching up', cells: { seconds: text('seconds'), backlog: text('backlog', 0) } },
        {
          contender: 'theoretical minimum: backlog / (apply rate - write rate)',
          cells: { seconds: text('theoreticalSeconds'), 'applied/s': text('applyPerSecond', 0) },
        },
        latencyRow(
          'local writes meanwhile',
          writes.map(({ latencyMillis }) => latencyMillis),
          writes,
        ),
      ],
      targets: [
        {
          what: 'time to catch up / theoretical minimum',
          target: `<= ${targets.ratio}`,
          measured: `${ratioText(ratio)}, ${text('seconds')} s; not within ${afterSecondsMax} s: ${late}`,
          reached: ratio.median <= targets.ratio,
        },
        {
          what: 'p99 of local writes meanwhile',
          target: `< ${targets.p99Millis} ms`,
          measured: spreadText(p99, ' ms'),
          reached: p99.median < targets.p99Millis,
        },
        none(
          'writes rejected',
          writes.reduce((sum, round) => sum + errorCount(round), 0),
        ),
      ],
      invalidBecause: lateGenerators({ Atoll: writes }),
      plot: {
        title: `Seconds to catch up after a network partition of ${partitionSeconds} s`,
        unit: 's',
        bars: barsOf({ Atoll: values('seconds'), 'theoretical minimum': values('theoreticalSeconds') }),
      },
      figures: { plan, perSecond, rounds },
    };
  },
};
