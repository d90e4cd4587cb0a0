import { assert } from '@atoll/core/encoding/assert.js';
import { shardsDefault } from '@atoll/core/events/sharding.js';
import { initialBootstrapProgress } from '@atoll/core/lifecycle/bootstrap-progress.js';
import { limitsDefault } from '@atoll/engine/ports/limits.js';
import type {
  BootstrapReader,
  BootstrapSource,
  BootstrapStep,
  BootstrapTarget,
} from '@atoll/engine/ports/region-database.js';
import { openPostgresEventLog } from '@atoll/adapters/postgres/postgres-event-log.js';
import { alternate, atLeast, measure, ratesOf, type Benchmark, type Slice } from '../benchmark.js';
import { regionSettings, startRegion } from '../region/regions.js';
import { rateRow } from '../report.js';
import { pairedRatios } from '../statistics.js';

const plans = {
  full: { rounds: 5, seconds: 8, entities: 100_000 },
  smoke: { rounds: 1, seconds: 0.2, entities: 200 },
};

const inFlight = 256;
const target = 0.5;
const progress = initialBootstrapProgress(undefined);

/**
 * What the copy of its database costs the writes of a region. The pages are read by another process of the region, from one snapshot
 * and without the delay of a link, and are stored on the same machine.
 */
export const copyBenchmark: Benchmark = {
  name: 'copy',
  async run(context) {
    const plan = plans[context.scale];
    const { near, far } = context.servers;
    const [settings] = await regionSettings(context, [near]);
    const region = await startRegion(context, settings, { documents: plan.entities });
    context.progress('writing the entities');
    await region.fill({ inFlight, from: 0, count: plan.entities });
    const open = async (url: string, name: string) => {
      const log = await openPostgresEventLog({ url, region: name, shards: shardsDefault });
      context.onEnd(() => log.close());
      return log;
    };
    const { bootstrapSource } = await open(settings.postgresUrl, settings.region);
    const { bootstrap } = (await open(await context.servers.newDatabase(far), 'copy')).database;
    await bootstrap.begin(progress);

    const write = () => measure(context, [region], () => region.write({ inFlight, seconds: plan.seconds }));
    const rowsPerSecond: number[] = [];
    async function writeDuringCopy(): Promise<Slice> {
      const ended = new AbortController();
      const beganMillis = performance.now();
      const [slice, rows] = await Promise.all([
        write().finally(() => ended.abort()),
        copyUntil(ended.signal, bootstrapSource, bootstrap),
      ]);
      rowsPerSecond.push((rows * 1_000) / (performance.now() - beganMillis));
      return slice;
    }
    await write();
    const measures = { alone: write, 'during a copy': writeDuringCopy };
    const rounds = await alternate<Record<keyof typeof measures, Slice>>(context, plan.rounds, measures);
    const ratio = pairedRatios(ratesOf(rounds['during a copy']), ratesOf(rounds.alone));
    return {
      title: `durable writes/s, ${inFlight} in flight, ${plan.entities} entities, ${plan.rounds} rounds`,
      rows: Object.entries(rounds).map(([name, slices]) => rateRow(name, slices)),
      targets: [atLeast('writes during a copy / alone', ratio, target)],
      figures: { plan, rounds, rowsPerSecond },
    };
  },
};

/** Copies the tables of one snapshot again and again. @returns the number of rows */
async function copyUntil(
  ended: AbortSignal,
  source: BootstrapSource,
  bootstrap: BootstrapTarget,
): Promise<number> {
  const { id } = await source.openSnapshot('copy');
  let steps = (await bootstrap.read())?.steps ?? 0;
  let rows = 0;
  for (let after: string | undefined; !ended.aborted; steps += 1) {
    const read = (reader: BootstrapReader) => reader.tables(after, limitsDefault.bootstrapPageBytesMax);
    const page = await source.read(id, read);
    assert(page !== undefined, 'the snapshot lasts');
    const step: BootstrapStep = {
      progress,
      tables: page.rows,
      ...(after === undefined && { discards: 'tables' }),
    };
    assert(await bootstrap.store(steps, step), 'one process stores the copy');
    rows += page.count;
    after = page.next;
  }
  await source.closeSnapshot('copy');
  return rows;
}
