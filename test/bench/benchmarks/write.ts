import { limitsDefault } from '@atoll/engine/ports/limits.js';
import {
  alternate,
  atLeast,
  measure,
  type Benchmark,
  type BenchmarkContext,
  type Slice,
} from '../benchmark.js';
import { loadText } from '../load/documents.js';
import { startLoad, writesAtFullLoad } from '../load/start-load.js';
import { startPostgresLoop } from '../peers/start-postgres-loop.js';
import { measureRowSizes } from '../peers/tables.js';
import { barsOf } from '../plot.js';
import { regionSettings, startRegion, type Region } from '../region/regions.js';
import { rateRow } from '../report.js';
import { freeAddress } from '../servers.js';
import { pairedRatios } from '../statistics.js';

/** `inFlight`: writes per process. More do not help a region with a single process. */
const plans = {
  full: { rounds: 7, warmUpSeconds: 8, seconds: 2.5, connections: [1, 8, 32, 64], inFlight: 1024 },
  // Twice as many fit into a congested queue, so a busy machine rejects none.
  smoke: {
    rounds: 1,
    warmUpSeconds: 0.3,
    seconds: 0.3,
    connections: [1, 8],
    inFlight: limitsDefault.commandQueueMin / 2,
  },
};

const targets = { batchInsert: 0.6, batchInsertByRpc: 0.4, row: 5 };

const insertConnections = 2;
const insertBatches = [128, 512, 1024];

/**
 * Names of the contenders. Each is measured with several settings, and counts with the best one of each
 * round.
 */
const names = {
  atoll: 'Atoll in process',
  rpc: 'Atoll by batch RPC',
  batch: 'plain batch insert',
  row: 'transaction per row',
};

/** Durable writes per second in one region. */
export const writeBenchmark: Benchmark = {
  name: 'write',
  async run(context) {
    const plan = plans[context.scale];
    const { rounds: count, seconds, warmUpSeconds } = plan;
    context.progress('warming up');
    const { single, shared, postgresUrl, load } = await startRegions(context);
    await writeAll([single], { inFlight: plan.inFlight, seconds: warmUpSeconds });
    await writeAll(shared, { inFlight: plan.inFlight, seconds: warmUpSeconds * 2 });
    await load.run(writesAtFullLoad(warmUpSeconds));
    const sizes = await measureRowSizes(postgresUrl);
    const start = (operation: 'batch' | 'row') =>
      startPostgresLoop(context, { operation, postgresUrl, sizes });
    const [batch, row] = [await start('batch'), await start('row')];

    const measures: Record<string, () => Promise<Slice>> = {};
    const atollLoads = [
      { processes: 1, inFlight: plan.inFlight },
      { processes: 2, inFlight: plan.inFlight },
      { processes: 2, inFlight: 2 * plan.inFlight },
    ];
    for (const { processes, inFlight } of atollLoads) {
      const regions = processes === 1 ? [single] : shared;
      measures[`${names.atoll}, ${processes} x ${inFlight} in flight`] = () =>
        measure(context, regions, () => writeAll(regions, { inFlight, seconds }));
    }
    measures[names.rpc] = () => measure(context, [single], () => load.run(writesAtFullLoad(seconds)));
    for (const size of insertBatches)
      measures[`${names.batch}, ${insertConnections} x ${size}`] = () =>
        measure(context, [batch], () => batch.run({ connections: insertConnections, batch: size, seconds }));
    for (const connections of plan.connections)
      measures[`${names.row}, ${connections} connections`] = () =>
        measure(context, [row], () => row.run({ connections, seconds }));

    const rounds = await alternate<Record<string, Slice>>(context, count, measures);
    const best = (name: string): readonly number[] => {
      const slices = Object.keys(rounds).flatMap((key) => (key.startsWith(name) ? [rounds[key] ?? []] : []));
      return Array.from({ length: count }, (_, round) =>
        Math.max(...slices.map((all) => all[round]?.perSecond ?? 0)),
      );
    };
    const ratio = (name: string, of = names.atoll) => pairedRatios(best(of), best(name));
    return {
      title: `durable writes/s in one region, ${count} rounds; ${loadText}; ratio: Atoll's best to each contender's best`,
      rows: Object.entries(rounds).map(([key, slices]) => {
        const name = Object.values(names).find((one) => key.startsWith(one));
        return rateRow(key, slices, name === undefined || name === names.atoll ? undefined : ratio(name));
      }),
      targets: [
        atLeast(`${names.atoll} / ${names.batch}`, ratio(names.batch), targets.batchInsert),
        atLeast(`${names.rpc} / ${names.batch}`, ratio(names.batch, names.rpc), targets.batchInsertByRpc),
        atLeast(`${names.atoll} / best ${names.row}`, ratio(names.row), targets.row),
      ],
      plot: {
        title: 'Durable writes per second',
        unit: '/s',
        bars: barsOf(Object.fromEntries(Object.values(names).map((name) => [name, best(name)]))),
      },
      figures: { plan, sizes, rounds },
    };
  },
};

/** A region with one process, and one whose shards are divided between two processes. */
async function startRegions(context: BenchmarkContext) {
  const { near } = context.servers;
  const [settings] = await regionSettings(context, [near]);
  const [first] = await regionSettings(context, [near]);
  const second = { ...first, grpc: await freeAddress(), http: await freeAddress() };
  const [single, ...shared] = await Promise.all([
    startRegion(context, settings),
    startRegion(context, first, { processes: 2 }),
    startRegion(context, second, { processes: 2 }),
  ]);
  const load = await startLoad(context, settings, { hasPriority: true });
  return { single, shared, load, postgresUrl: settings.postgresUrl };
}

/** @param inFlight writes per process */
async function writeAll(
  regions: readonly Region[],
  { inFlight, seconds }: { readonly inFlight: number; readonly seconds: number },
) {
  const order = { inFlight, seconds, clusters: 1 };
  const results = await Promise.all(regions.map((region) => region.write(order)));
  return {
    count: results.reduce((sum, { count }) => sum + count, 0),
    seconds: Math.max(...results.map((result) => result.seconds)),
  };
}
