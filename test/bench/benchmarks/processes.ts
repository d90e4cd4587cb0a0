import type { Routes } from '@atoll/api/types.js';
import { startLoadBalancer } from '@atoll/devstack/regions/load-balancer.js';
import {
  alternate,
  atMost,
  measure,
  withCleanUp,
  type Benchmark,
  type BenchmarkContext,
  type Slice,
} from '../benchmark.js';
import { batchChanges } from '../load/documents.js';
import type { RegionSettings } from '../region/region-settings.js';
import {
  linksOf,
  regionSettings,
  startLibraryLoad,
  startService,
  until,
  untilSameCursors,
} from '../region/regions.js';
import { costRow } from '../report.js';
import { freeAddress } from '../servers.js';
import { pairedRatios, type Spread } from '../statistics.js';

/** `warmUp`: changes or reads of each kind, per process. */
const plans = {
  full: { counts: [1, 2, 4], rounds: 3, seconds: 1.5, warmUp: 4_000, documents: 5_000, backlog: 15_000 },
  smoke: { counts: [2], rounds: 1, seconds: 0.1, warmUp: 100, documents: 100, backlog: 100 },
};

/** Per process. */
const inFlight = { write: 64, read: 64, batch: 4 };
const kinds = ['write', 'read', 'batch'] as const;
const ratioTargets = { library: 1.3, balancer: 2 };
const ways = ['library', 'balancer'] as const;
const backlogName = 'event of a backlog';
const heapMebibytes = 1_024;

type Rounds = Readonly<Record<string, readonly Slice[]>>;

/** Whether further processes pay: the processor time of all processes of a region together, per request. */
export const processesBenchmark: Benchmark = {
  name: 'processes',
  async run(context) {
    const plan = plans[context.scale];
    const byCount: Rounds[] = [];
    for (const count of plan.counts) {
      const progress = (step: string): void => context.progress(`${count} processes, ${step}`);
      byCount.push(await withCleanUp({ ...context, progress }, (own) => measureRegion(own, count)));
    }
    const costsOf = (at: number, name: string): readonly number[] =>
      (byCount.at(at)?.[name] ?? []).map(({ costs }) => costs.processMicros ?? NaN);
    const ratioOf = (at: number, name: string): Spread => pairedRatios(costsOf(at, name), costsOf(0, name));
    const compared = `${plan.counts.at(-1)} processes / ${plan.counts[0]}`;
    return {
      title: `processor time of all processes of a region per change or read, ${plan.rounds} rounds; ratio: to the fewest processes`,
      rows: Object.keys(byCount[0] ?? {}).flatMap((name) =>
        byCount.map((rounds, at) =>
          costRow(`${name}, ${plan.counts[at]}`, rounds[name] ?? [], ratioOf(at, name)),
        ),
      ),
      targets: [
        ...ways.flatMap((way) =>
          kinds.map((kind) =>
            atMost(`${kind}, ${way}, ${compared}`, ratioOf(-1, `${kind}, ${way}`), ratioTargets[way]),
          ),
        ),
        atMost(`${backlogName}, ${compared}`, ratioOf(-1, backlogName), ratioTargets.library),
      ],
      notes: [
        `${inFlight.write} clients per process, or ${inFlight.batch} with batches of ${batchChanges}; a second region applies the writes`,
        'library: `@atoll/client` calls the owners. balancer: each request goes to the next process',
      ],
      figures: { plan, byCount },
    };
  },
};

async function measureRegion(context: BenchmarkContext, count: number): Promise<Rounds> {
  const { rounds, seconds, warmUp, documents, backlog } = plans[context.scale];
  const { servers } = context;
  const regions = await regionSettings(context, [servers.near, servers.far], { throughLinks: true });
  const [near, far] = regions;
  const processes = [near];
  while (processes.length < count) processes.push({ ...near, ...(await freeAddresses()) });
  const start = (settings: RegionSettings) => startService(context, settings, heapMebibytes);
  const [, ...services] = await Promise.all([start(far), ...processes.map(start)]);
  const url = await balance(context, processes);
  if (count > 1) await untilEqualShares(near, count);
  const loadOf = (direct: boolean) =>
    startLibraryLoad(context, { region: near.region, url, instances: count, direct, documents });
  const [library, balancer, farLoad] = await Promise.all([
    loadOf(true),
    loadOf(false),
    startLibraryLoad(context, {
      region: far.region,
      url: `http://${far.http}`,
      instances: 1,
      direct: false,
      documents,
    }),
  ]);
  const loads = { library, balancer };
  const senders = kinds.flatMap((kind) =>
    ways.map((way) => ({
      name: `${kind}, ${way}`,
      run: (limit: { readonly seconds: number; readonly countMax?: number }) =>
        loads[way].run({ kind, inFlight: inFlight[kind] * count, ...limit }),
    })),
  );

  await library.run({ kind: 'batch', inFlight: inFlight.batch, seconds: Infinity, countMax: documents });
  for (const { name, run } of senders) {
    context.progress(`warming up, ${name}`);
    await run({ seconds: Infinity, countMax: warmUp * count });
  }
  const slices = senders.map(({ name, run }) => [
    name,
    () => measure(context, services, () => run({ seconds })),
  ]);
  const requests = await alternate<Record<string, Slice>>(context, rounds, Object.fromEntries(slices));

  const links = linksOf(context);
  const applied: Slice[] = [];
  for (let round = 0; round <= rounds; round += 1) {
    context.progress(`backlog ${round + 1} of ${rounds + 1}`);
    await untilSameCursors(regions);
    await links.cut();
    await farLoad.run({ kind: 'batch', inFlight: inFlight.batch, seconds: Infinity, countMax: backlog });
    const apply = async () => {
      const began = performance.now();
      await links.heal();
      await untilSameCursors(regions);
      return { count: backlog, seconds: (performance.now() - began) / 1000 };
    };
    applied.push(await measure(context, services, apply));
  }
  // The first backlog is the warm-up.
  return { ...requests, [backlogName]: applied.slice(1) };
}

type Addresses = Pick<RegionSettings, 'http' | 'grpc'>;

async function freeAddresses(): Promise<Addresses> {
  return { http: await freeAddress(), grpc: await freeAddress() };
}

/** @returns the URL of a balancer before the processes */
async function balance({ onEnd }: BenchmarkContext, processes: readonly Addresses[]): Promise<string> {
  const portsOf = ({ http, grpc }: Addresses) => ({
    http: Number(http.split(':')[1]),
    grpc: Number(grpc.split(':')[1]),
  });
  const client = await freeAddresses();
  const balancer = await startLoadBalancer({ processes: processes.map(portsOf), client: portsOf(client) });
  onEnd(() => balancer.close());
  await balancer.probe();
  return `http://${client.http}`;
}

function untilEqualShares({ http }: Addresses, count: number): Promise<void> {
  return until('the processes have equal shares', async () => {
    const { shards, processes } = (await (await fetch(`http://${http}/v1/routes`)).json()) as Routes;
    return processes.filter((process) => process.shards.length === shards / count).length === count;
  });
}
