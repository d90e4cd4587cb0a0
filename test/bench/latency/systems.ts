import { randomBytes } from 'node:crypto';
import { superuserUrl } from '@atoll/devstack/servers/postgres.js';
import type { StackRegion } from '@atoll/devstack/stack.js';
import { timingDefault } from '@atoll/engine/ports/limits.js';
import { collectorOptions } from '@atoll/region/config/collector-options.js';
import { repositoryRoot } from '../../paths.js';
import type { BenchmarkContext } from '../benchmark.js';
import { startContender, type Contender } from '../contender.js';
import { inFlightDefault, type Load, type LoadResult } from '../load/generator.js';
import type { openSenderProcess } from '../load/sender-process.js';
import type { SenderSettings } from '../load/senders.js';
import type { WritesResult } from '../load/single-writes.js';
import { clientOf } from '../load/start-load.js';
import type { ArrivalTable } from '../load/watch-arrivals.js';
import type { openCassandra } from '../peers/cassandra.js';
import type { FloorSettings, openFloor } from '../peers/floor.js';
import { regionSettings, startCheckout } from '../region/regions.js';
import { freeAddress, query } from '../servers.js';
import type { WarmUp } from './warm-up.js';

/** A database in two regions, which `latency` measures. */
export interface System {
  readonly name: string;
  readonly warmUp: WarmUp;
  /** Absent: as many as the others. */
  readonly roundsMax?: number;
  /** Whether it can read a document. Default: false. */
  readonly hasReads?: boolean;
  start(context: BenchmarkContext): Promise<RunningSystem>;
}

export interface RunningSystem {
  readonly generator: Contender<{
    run(load: Load): Promise<WritesResult>;
    read(load: Load): Promise<LoadResult>;
  }>;
  /** The Node process of each region, if it has one. */
  readonly writer?: Contender<object>;
  readonly receiver?: Contender<object>;
}

/** The regions inherit `ATOLL_PUBLISH_INTERVAL_MILLIS`, and the floor must publish at the same pace. */
export const publishIntervalMillis = Number(
  process.env['ATOLL_PUBLISH_INTERVAL_MILLIS'] ?? timingDefault.publishIntervalMillis,
);

/** With these, V8 runs no full collection in the load generator, and small ones stay short. */
const generatorOptions = ['--initial-old-space-size=1024', '--no-memory-reducer', '--max-semi-space-size=16'];

const nodeWarmUp: WarmUp = { perSecond: 500, stepSeconds: 10, steadySteps: 1, stepsMin: 3, stepsMax: 12 };
/** The second compiler of Java needs three minutes for a broker. */
const kafkaWarmUp: WarmUp = { ...nodeWarmUp, stepsMin: 18, stepsMax: 24 };
/** Java compiles for minutes, and its latency falls with pauses. */
const javaWarmUp: WarmUp = { perSecond: 1_000, stepSeconds: 60, steadySteps: 2, stepsMin: 3, stepsMax: 10 };

/** By the value of `--system`. */
export const systems = {
  atoll: checkoutSystem('Atoll', repositoryRoot),
  floor: { name: 'floor', warmUp: kafkaWarmUp, start: startFloor },
  logical: { name: 'logical replication', warmUp: nodeWarmUp, start: startLogicalReplication },
  cassandra: { name: 'Cassandra', warmUp: javaWarmUp, roundsMax: 1, hasReads: true, start: startCassandra },
} satisfies Readonly<Record<string, System>>;

/** The bundle and the client library of the built checkout at `root`. */
export function checkoutSystem(name: string, root: string): System {
  return {
    name,
    warmUp: kafkaWarmUp,
    hasReads: true,
    async start(context) {
      const [near, far] = await regionSettings(context, [context.servers.near, context.servers.far]);
      const [writer, receiver] = await Promise.all([
        startCheckout(context, root, near),
        startCheckout(context, root, far),
      ]);
      context.print(`${name} runs with ${(await writer.nodeOptions()).join(' ')}`);
      const arrivals = { postgresUrl: far.postgresUrl, table: 'atoll.event' };
      return { writer, receiver, generator: await startGenerator(context, clientOf(root, [near]), arrivals) };
    },
  };
}

async function startFloor(context: BenchmarkContext): Promise<RunningSystem> {
  const { driver, servers } = context;
  const { nearUrl, farUrl, http, generator } = await prepareFloor(context);
  const topic = { driver, brokers: servers.far.kafkaBrokers, name: uniqueName(), publishIntervalMillis };
  const receiver = await startFloorProcess(context, { role: 'receiver', postgresUrl: farUrl, topic });
  const writer = await startFloorProcess(context, { role: 'writer', postgresUrl: nearUrl, http, topic });
  return { writer, receiver, generator };
}

/** The writer of the floor, with a subscription of Postgres in place of Kafka and the consumer. */
async function startLogicalReplication(context: BenchmarkContext): Promise<RunningSystem> {
  const { nearUrl, farUrl, http, generator } = await prepareFloor(context);
  const [from, to, name] = [superuserUrl(nearUrl), superuserUrl(farUrl), uniqueName()];
  await query(from, `create publication ${name} for table event, document`);
  // By default, a subscriber's commits do not wait for the disk. Those of the other receivers do.
  await query(
    to,
    `create subscription ${name} connection '${from}' publication ${name} with (copy_data = false, synchronous_commit = on)`,
  );
  // A replication slot that stays would keep the write-ahead log forever.
  context.onEnd(() => query(to, `drop subscription ${name}`));
  return {
    writer: await startFloorProcess(context, { role: 'writer', postgresUrl: nearUrl, http }),
    generator,
  };
}

async function startCassandra(context: BenchmarkContext): Promise<RunningSystem> {
  const module = new URL('../peers/cassandra.js', import.meta.url);
  const settings = { hasPriority: context.scale === 'full' };
  return {
    generator: await startContender<typeof openCassandra>(context, module, settings, generatorOptions),
  };
}

async function prepareFloor(context: BenchmarkContext) {
  const nearUrl = await createFloorDatabase(context, context.servers.near);
  const farUrl = await createFloorDatabase(context, context.servers.far);
  const http = await freeAddress();
  const arrivals = { postgresUrl: farUrl, table: 'event' };
  const connectionsMax = context.latency.inFlight ?? inFlightDefault;
  return {
    nearUrl,
    farUrl,
    http,
    generator: await startGenerator(context, { http, connectionsMax }, arrivals),
  };
}

async function createFloorDatabase({ servers }: BenchmarkContext, place: StackRegion): Promise<string> {
  const url = await servers.newDatabase(place);
  await query(
    url,
    `create table event (seq bigint generated always as identity primary key, id text not null, body bytea not null);
     create table document (id text primary key, body bytea not null) with (fillfactor = 70)`,
  );
  return url;
}

function startFloorProcess(context: BenchmarkContext, settings: FloorSettings) {
  const module = new URL('../peers/floor.js', import.meta.url);
  return startContender<typeof openFloor>(context, module, settings, collectorOptions);
}

function startGenerator(context: BenchmarkContext, sender: SenderSettings, arrivals: ArrivalTable) {
  const module = new URL('../load/sender-process.js', import.meta.url);
  const settings = { sender, arrivals, hasPriority: context.scale === 'full' };
  return startContender<typeof openSenderProcess>(context, module, settings, generatorOptions);
}

function uniqueName(): string {
  return `bench_${randomBytes(4).toString('hex')}`;
}
