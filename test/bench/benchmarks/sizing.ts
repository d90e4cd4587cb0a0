import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { StackRegion } from '@atoll/devstack/stack.js';
import { none, withCleanUp, type Benchmark, type BenchmarkContext, type TableRow } from '../benchmark.js';
import { errorCount } from '../load/generator.js';
import type { RequestLoad } from '../load/load-process.js';
import { startLoad } from '../load/start-load.js';
import { ioBytes } from '../machine.js';
import type { RegionSettings } from '../region/region-settings.js';
import { regionSettings, startService, untilSameCursors, type Service } from '../region/regions.js';
import { query } from '../servers.js';

/** The load runs with the last number of shards, because Postgres cleans up after it for a while. */
const plans = {
  full: {
    shards: [256, 64, 16],
    idleSeconds: 8,
    documents: 30_000,
    warmUp: 15_000,
    perSecond: 1_000,
    seconds: 8,
  },
  smoke: { shards: [16], idleSeconds: 0.1, documents: 100, warmUp: 10, perSecond: 100, seconds: 0.1 },
};

/** Changes in one batch of the client library. */
const batchChanges = 100;
const heapMebibytes = 1_024;
const mebibyte = 2 ** 20;

interface Measured {
  readonly place: StackRegion;
  readonly settings: RegionSettings;
  readonly service: Service;
}

type Usage = Readonly<Record<string, number>>;

/** The figures of docs/operating/sizing.md: two regions with one process each. */
export const sizingBenchmark: Benchmark = {
  name: 'sizing',
  async run(context) {
    const plan = plans[context.scale];
    const rows: TableRow[] = [];
    let failed = 0;
    for (const shards of plan.shards)
      await withCleanUp(context, async (own) => {
        context.progress(`${shards} shards, idle`);
        const regions = await startPair(own, shards);
        rows.push(await measureIdle(own, regions[0], shards));
        if (shards !== plan.shards.at(-1)) return;
        const load = await measureLoad(own, regions);
        rows.push(...load.rows);
        failed = load.failed;
      });
    return {
      title:
        'what a region uses per change, per read and per idle second; two regions, documents of 256 bytes',
      rows,
      targets: [none('failed requests', failed)],
      notes: [
        'I/O: all bytes that the service reads and writes; link: all bytes between the regions',
        'heap: what stays after a garbage collection; table columns include the indexes',
      ],
      figures: { plan, rows },
    };
  },
};

async function startPair(context: BenchmarkContext, shards: number): Promise<readonly [Measured, Measured]> {
  const { near, far } = context.servers;
  const all = await regionSettings(context, [near, far], { throughLinks: true });
  const start = async (place: StackRegion, settings: RegionSettings): Promise<Measured> => {
    const service = await startService(context, settings, heapMebibytes, { ATOLL_SHARDS: String(shards) });
    return { place, settings, service };
  };
  return Promise.all([start(near, all[0]), start(far, all[1])]);
}

async function measureIdle(context: BenchmarkContext, region: Measured, shards: number): Promise<TableRow> {
  const pauseMillis = plans[context.scale].idleSeconds * 1000;
  // The servers still work for the start.
  await sleep(pauseMillis);
  const [began, before] = [performance.now(), await readCounters(context, region)];
  await sleep(pauseMillis);
  const seconds = (performance.now() - began) / 1000;
  const cells = differences(before, await readCounters(context, region), seconds);
  const resident = (await region.service.usage()).residentBytes / mebibyte;
  return {
    contender: `idle second, ${shards} shards`,
    cells: { ...cells, 'resident MiB': resident.toFixed(0) },
  };
}

async function measureLoad(context: BenchmarkContext, regions: readonly [Measured, Measured]) {
  const { documents, warmUp, perSecond, seconds } = plans[context.scale];
  const load = await startLoad(context, regions[0].settings, { documents });
  const run = (requests: RequestLoad) => load.run({ ...requests, keys: 'in turn', allowsErrors: true });
  const replicated = () => untilSameCursors(regions.map(({ settings }) => settings));
  const rows: TableRow[] = [];
  let failed = 0;
  const record = async (name: string, requests: RequestLoad) => {
    context.progress(name);
    await replicated();
    const readSizes = () => Promise.all(regions.map((one) => readStored(context, one)));
    const readAll = () => Promise.all(regions.map((one) => readCounters(context, one)));
    // Reading the sizes costs CPU time.
    const [sizesBefore, before] = [await readSizes(), await readAll()];
    const result = await run(requests);
    await replicated();
    const [after, sizesAfter] = [await readAll(), await readSizes()];
    failed += errorCount(result);
    for (const [at, where] of ['here', 'other region'].entries()) {
      const cells = differences(
        { ...before[at], ...sizesBefore[at] },
        { ...after[at], ...sizesAfter[at] },
        result.count,
      );
      rows.push({ contender: `${name}, ${where}`, cells });
    }
  };
  const batches = {
    request: 'client batch of writes',
    batch: batchChanges,
    inFlight: 4,
    requests: documents / batchChanges,
  } as const;
  await record(`new entity, batches of ${batchChanges}`, batches);
  await record(`change, batches of ${batchChanges}`, batches);
  for (const kind of ['write', 'read'] as const) {
    const request = `client ${kind}` as const;
    const atFullLoad = { request, inFlight: 64, requests: warmUp };
    await run(atFullLoad);
    await record(`${kind}, 64 in flight`, atFullLoad);
    await record(`${kind}, ${perSecond}/s`, { request, perSecond, seconds });
  }
  return { rows, failed };
}

function differences(before: Usage, after: Usage, count: number): TableRow['cells'] {
  const perUnit = Object.entries(after).map(([name, value]) => [
    name,
    ((value - (before[name] ?? NaN)) / count).toFixed(0),
  ]);
  return Object.fromEntries(perUnit) as TableRow['cells'];
}

async function readCounters({ servers }: BenchmarkContext, { place, service }: Measured): Promise<Usage> {
  const { near, far, stack } = servers;
  const links = await Promise.all([
    stack.link(near.region, far.region).status(),
    stack.link(far.region, near.region).status(),
  ]);
  const { postgresMicros = NaN, kafkaMicros = NaN, walBytes } = await servers.usage(place);
  return {
    'service us': (await service.usage()).cpuMicros,
    'Postgres us': postgresMicros,
    'Kafka us': kafkaMicros,
    'WAL B': walBytes,
    'I/O B': ioBytes(await service.pid()),
    'link B': links.reduce((sum, { bytes }) => sum + bytes.forward + bytes.back, 0),
  };
}

const tableSizes = `
  select sum(bytes) filter (where relname = 'event') as events, sum(bytes) filter (where relname = 'entity') as entities,
    sum(bytes) filter (where relname not in ('event', 'entity')) as others
  from (select relname, pg_total_relation_size(relid) as bytes from pg_stat_user_tables) as sizes`;

async function readStored(
  { servers }: BenchmarkContext,
  { place, settings, service }: Measured,
): Promise<Usage> {
  const [tables = {}] = await query(settings.postgresUrl, tableSizes);
  const directory = join(servers.stack.descriptor.runDirectory, 'data', place.region, 'kafka', 'log');
  const names = Object.keys(settings.kafka);
  const segments = readdirSync(directory)
    .filter((partition) => names.some((name) => partition.includes(name)))
    .flatMap((partition) => readdirSync(join(directory, partition)).map((file) => join(partition, file)))
    .filter((path) => path.endsWith('.log'));
  const { heapBytes, externalBytes } = await service.liveMemory();
  return {
    'events B': Number(tables['events']),
    'entities B': Number(tables['entities']),
    'other tables B': Number(tables['others']),
    'Kafka B': segments.reduce((sum, path) => sum + statSync(join(directory, path)).size, 0),
    'heap B': heapBytes + externalBytes,
  };
}
