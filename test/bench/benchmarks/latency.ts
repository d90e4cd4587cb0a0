import { measure, none, type Benchmark } from '../benchmark.js';
import { errorCount } from '../load/generator.js';
import { lateGenerators } from '../load/lateness.js';
import { startLoad, writesAtFullLoad, writesAtRate, type LoadProcess } from '../load/start-load.js';
import { startPostgresLoop } from '../peers/start-postgres-loop.js';
import { measureRowSizes } from '../peers/tables.js';
import { regionSettings, startRegion, type Region } from '../region/regions.js';
import { latencyRow } from '../report.js';
import { query } from '../servers.js';
import { superuserUrl } from '@atoll/devstack/servers/postgres.js';
import { medianOf, spreadOf, spreadText, type Percentiles } from '../statistics.js';

const plans = {
  full: {
    rateSeconds: 5,
    rateRounds: 3,
    seconds: 120,
    commitSeconds: 8,
    partSeconds: 20,
    checkpointsMin: 2,
    share: 0.5,
  },
  smoke: {
    rateSeconds: 0.3,
    rateRounds: 1,
    seconds: 1,
    commitSeconds: 0.2,
    partSeconds: 0.5,
    checkpointsMin: 0,
    share: 0.1,
  },
};

const targets = { p99Millis: 10, timesCommit: 3 };
/** The other region writes this share of the write rate, which this region has to apply. */
const farShare = 0.05;
/** Postgres spreads the writes of a checkpoint over nine tenths of this time. Its minimum is 30 s. */
const checkpointSeconds = 40;

/**
 * Response times of writes at half of the highest rate, with checkpoints and with events of another region.
 */
export const latencyBenchmark: Benchmark = {
  name: 'latency',
  async run(context) {
    const plan = plans[context.scale];
    const { near: nearServers, far: farServers } = context.servers;
    const [nearSettings, farSettings] = await regionSettings(context, [nearServers, farServers]);
    const [near, far] = await Promise.all([
      startRegion(context, nearSettings),
      startRegion(context, farSettings),
    ]);
    const [load, farLoad] = [
      await startLoad(context, nearSettings, { hasPriority: true }),
      await startLoad(context, farSettings, { hasPriority: true }),
    ];
    context.progress('measuring the write rate');
    const rate = await measureWriteRate(plan, load, far);
    const { postgresUrl } = nearSettings;
    const sizes = await measureRowSizes(postgresUrl);
    const peer = await startPostgresLoop(context, { operation: 'row', postgresUrl, sizes });
    const commit = () => peer.run({ connections: 1, seconds: plan.commitSeconds });
    const commits = [await commit()];

    const { seconds, partSeconds, share } = plan;
    const perSecond = rate * share;
    context.progress(`${Math.round(perSecond)} writes/s for ${seconds} s`);
    const before = await startCheckpoints(postgresUrl);
    const [writes, farWrites] = await Promise.all([
      measure(context, [near], () => load.run(writesAtRate({ perSecond, seconds, partSeconds }))),
      farLoad.run(writesAtRate({ perSecond: rate * farShare, seconds })),
    ]).finally(() => setCheckpointTimeout(postgresUrl, 'reset checkpoint_timeout'));
    const checkpoints = (await countCheckpoints(postgresUrl)) - before;
    commits.push(await commit());

    const commitP99 = medianOf(commits.map(({ latencyMillis }) => latencyMillis.p99));
    const { p99 } = writes.latencyMillis;
    const parts = writes.parts.map(({ latencyMillis }) => latencyMillis).filter(({ count }) => count > 0);
    const partP99s = spreadText(spreadOf(parts.map((part) => part.p99)));
    const range = ({ p50, p99: median, p999 }: Percentiles) => ({ median, low: p50, high: p999 });
    return {
      title: `response times at ${Math.round(perSecond)} writes/s, ${share * 100}% of the rate at which both regions keep up, for ${seconds} s`,
      rows: [
        latencyRow('Atoll', [writes.latencyMillis], [writes]),
        latencyRow(`Atoll, parts of ${partSeconds} s`, parts),
        latencyRow('Atoll, the other region', [farWrites.latencyMillis]),
        latencyRow(
          'single commit, idle machine',
          commits.map(({ latencyMillis }) => latencyMillis),
        ),
      ],
      targets: [
        {
          what: 'p99 of a write',
          target: `< ${targets.p99Millis} ms, or <= ${targets.timesCommit}x a single commit's`,
          measured: `${p99.toFixed(1)} ms (parts of ${partSeconds} s: ${partP99s}), ${(p99 / commitP99).toFixed(1)}x a single commit's ${commitP99.toFixed(1)} ms`,
          reached: p99 < targets.p99Millis || p99 <= targets.timesCommit * commitP99,
        },
        none('writes rejected', errorCount(writes)),
      ],
      notes: [`${checkpoints} checkpoints`],
      invalidBecause: [
        ...lateGenerators({ Atoll: [writes], 'the other region': [farWrites] }),
        ...(checkpoints < plan.checkpointsMin ? [`only ${checkpoints} checkpoints were complete`] : []),
      ],
      plot: {
        title: 'p99 of a write, with a line from p50 to p99.9',
        unit: 'ms',
        logarithmic: true,
        bars: [
          { label: 'Atoll', value: range(writes.latencyMillis) },
          ...commits.map(({ latencyMillis }, at) => ({
            label: `single commit, ${at === 0 ? 'before' : 'after'}`,
            value: range(latencyMillis),
          })),
        ],
      },
      figures: { plan, rate, checkpoints, writes, farWrites, commits },
    };
  },
};

/** Writes per second until the other region has all of them. The first round warms up. */
async function measureWriteRate(
  { rateRounds, rateSeconds: seconds }: (typeof plans)['full'],
  load: LoadProcess,
  far: Region,
): Promise<number> {
  const rates: number[] = [];
  let total = 0;
  while (rates.length <= rateRounds) {
    const began = performance.now();
    const { count } = await load.run(writesAtFullLoad(seconds));
    total += count;
    await far.receive({ total, withinMillis: 120_000 });
    rates.push(count / ((performance.now() - began) / 1000));
  }
  return medianOf(rates.slice(1));
}

/**
 * Requested checkpoints would not be spread over time, so the server starts them itself.
 *
 * @returns the number until now
 */
async function startCheckpoints(url: string): Promise<number> {
  await setCheckpointTimeout(url, `set checkpoint_timeout = '${checkpointSeconds}s'`);
  await query(superuserUrl(url), 'checkpoint');
  return countCheckpoints(url);
}

async function setCheckpointTimeout(url: string, change: string): Promise<void> {
  const superuser = superuserUrl(url);
  await query(superuser, `alter system ${change}`);
  await query(superuser, 'select pg_reload_conf()');
}

async function countCheckpoints(url: string): Promise<number> {
  const [version] = await query(url, `select current_setting('server_version_num')::int as number`);
  const counts =
    Number(version?.['number']) >= 170_000
      ? 'num_done from pg_stat_checkpointer'
      : 'checkpoints_timed + checkpoints_req as num_done from pg_stat_bgwriter';
  const [row] = await query(url, `select ${counts}`);
  return Number(row?.['num_done']);
}
