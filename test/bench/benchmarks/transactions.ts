/**
 * Transaction functions in three regions that are 80 ms apart. The figures depend on the round trips more
 * than on the CPU, so the benchmark is short.
 */
import { randomUUID } from 'node:crypto';
import { AtollError, connectAtoll, type AtollClient, type Transaction } from '@atoll/client';
import {
  awaitConvergence,
  createRegionClient,
  findProblems,
  handOver,
  readTopology,
} from '@atoll/client/admin';
import { shardByRule, wholePartition } from '@atoll/core/events/sharding.js';
import { pairsOf } from '@atoll/devstack/links.js';
import { compiledModule } from '../../paths.js';
import { none, type Benchmark, type BenchmarkContext, type TableRow } from '../benchmark.js';
import { errorCount, generateLoad } from '../load/generator.js';
import { regionSettings, startService, until } from '../region/regions.js';
import type schema from '../region/strong-schema.js';
import { renderRow } from '../report.js';

type Client = AtollClient<typeof schema>;
type Work = (tx: Transaction<typeof schema>, id: string) => unknown;

const places = ["leader's region", 'another region'] as const;
type Place = (typeof places)[number];

const roundTripMillis = 80;
const heapMebibytes = 512;
const convergenceMillisMax = 60_000;
const partitionKey = 'bank';
const deposit = { cents: { increment: 1 } };

const plans = {
  full: { readCounts: [1, 5, 20], warmUpRequests: 40, requests: 15, hotSeconds: 10 },
  smoke: { readCounts: [1, 5], warmUpRequests: 1, requests: 1, hotSeconds: 0.5 },
};

const increment: Work = (tx, id) => tx.account.update(id, deposit);
const readAndWrite: Work = async (tx, id) => {
  await tx.account.read(id);
  tx.account.update(id, deposit);
};

/** Each has four callers, which change one entity without a pause. */
const hotLoads: readonly { name: string; work: Work; callers: Partial<Record<Place, number>> }[] = [
  { name: 'read and write, near callers', work: readAndWrite, callers: { "leader's region": 4 } },
  { name: 'read and write, far callers', work: readAndWrite, callers: { 'another region': 4 } },
  {
    name: 'read and write, both',
    work: readAndWrite,
    callers: { "leader's region": 2, 'another region': 2 },
  },
  { name: 'increment, both', work: increment, callers: { "leader's region": 2, 'another region': 2 } },
];

export const transactionsBenchmark: Benchmark = {
  name: 'transactions',
  async run(context) {
    const plan = plans[context.scale];
    context.progress('starting three regions');
    const { clients, converge } = await startRegions(context);
    const shared = Array.from({ length: Math.max(...plan.readCounts) - 1 }, newId);
    await clients[places[0]]
      .session()
      .transact(shared.map((id) => ({ type: 'account', id, create: deposit })));
    await converge();

    let runs = 0;
    /** Reads shared entities one after the other, and then one of its own, which it writes. */
    const sendWithReads = (place: Place, readCount: number) => () =>
      clients[place].session().transact(partitionKey, 'deposit', async (tx) => {
        runs += 1;
        for (const id of shared.slice(0, readCount - 1)) await tx.account.read(id);
        await readAndWrite(tx, newId());
      });
    context.progress('warming up');
    for (const place of places)
      await generateLoad({ inFlight: 4, requests: plan.warmUpRequests }, sendWithReads(place, 5));

    const rows: TableRow[] = [];
    const addRow = (row: TableRow): void => {
      rows.push(row);
      context.print(renderRow(row));
    };
    const latencies = [];
    runs = 0;
    for (const readCount of plan.readCounts) {
      const cells: Record<string, string> = {};
      for (const place of places) {
        const load = { inFlight: 1, requests: plan.requests };
        const { latencyMillis } = await generateLoad(load, sendWithReads(place, readCount));
        latencies.push({ readCount, place, latencyMillis });
        cells[place] = `${latencyMillis.p50.toFixed(0)} ms`;
      }
      addRow({ contender: `awaited reads: ${readCount}`, cells });
    }
    const repeatedRuns = runs - latencies.length * plan.requests;

    const rates = [];
    for (const { name, work, callers } of hotLoads) {
      const id = newId();
      const measured = await Promise.all(
        places
          .filter((place) => callers[place])
          .map(async (place) => {
            const load = { inFlight: callers[place]!, seconds: plan.hotSeconds };
            return { name, place, ...(await measureHotEntity(clients[place], load, (tx) => work(tx, id))) };
          }),
      );
      rates.push(...measured);
      const cells = measured.map(({ place, perSecond, failed }) => [
        place,
        `${perSecond.toFixed(1)}/s, ${failed} failed`,
      ]);
      addRow({ contender: `one entity: ${name}`, cells: Object.fromEntries(cells) as TableRow['cells'] });
    }
    return {
      title: `Transaction functions with ${roundTripMillis} ms between three regions: median time, and commits per second`,
      rows,
      targets: [none('repeated runs without a conflict', repeatedRuns)],
      figures: { plan, roundTripMillis, latencies, rates },
    };
  },
};

function newId(): string {
  return `${partitionKey}:${randomUUID()}`;
}

/** Counts only the commits within the time of the load. Later ones no longer compete with all callers. */
async function measureHotEntity(
  client: Client,
  load: { readonly inFlight: number; readonly seconds: number },
  work: (tx: Transaction<typeof schema>) => unknown,
) {
  const endMillis = performance.now() + load.seconds * 1000;
  const result = await generateLoad(load, async () => {
    try {
      await client.session().transact(partitionKey, 'deposit', work);
      return { count: performance.now() <= endMillis ? 1 : 0 };
    } catch (error) {
      if (!(error instanceof AtollError && error.retryable)) throw error;
      return { count: 0, errors: [error.code] };
    }
  });
  return { perSecond: result.count / load.seconds, failed: errorCount(result) };
}

/** The first region leads the shard of the accounts. A client reaches its own region without a delay. */
async function startRegions(context: BenchmarkContext) {
  const { stack, near, far, third } = context.servers;
  const settings = await regionSettings(context, [near, far, third], { throughLinks: true });
  const environment = { ATOLL_CONFIG: compiledModule('bench/region/strong-schema.js') };
  await Promise.all(settings.map((region) => startService(context, region, heapMebibytes, environment)));

  const admins = settings.map(({ region, http }) => createRegionClient({ region, url: `http://${http}` }));
  const connect = ({ region, http }: (typeof settings)[number]): Client =>
    // A busy machine must not count as a process that hangs.
    connectAtoll({
      regions: { [region]: `http://${http}` },
      nearest: region,
      direct: false,
      connectMillis: 10_000,
    });
  const clients = { [places[0]]: connect(settings[0]), [places[1]]: connect(settings[1]) };
  context.onEnd(async () => [...admins, ...Object.values(clients)].forEach((client) => client.close()));
  await until('the regions are in contact', async () => (await findProblems(admins)).contact.length === 0);
  const leader = admins[0]!;
  const shard = shardByRule(wholePartition(partitionKey), undefined, (await readTopology(leader)).shards);
  await handOver(leader, { shard, to: leader.region, force: false, dryRun: false });

  for (const pair of pairsOf(stack)) {
    const link = stack.link(...pair);
    const before = (await link.status()).delayMillis['from-to'];
    context.onEnd(() => link.setDelay(before));
    await link.setDelay({ oneWayMillis: roundTripMillis / 2, jitterMillis: 0 });
  }
  return { clients, converge: () => awaitConvergence(admins, convergenceMillisMax) };
}
