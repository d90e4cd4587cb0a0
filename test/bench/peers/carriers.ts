import { randomBytes } from 'node:crypto';
import type { BenchmarkContext } from '../benchmark.js';
import { startContender } from '../contender.js';
import type { OpenLoop } from '../load/generator.js';
import { arrivalMillisMax, type LagSlice } from '../region/lag.js';
import { percentilesOf } from '../statistics.js';
import type { openCarrierSink } from './carrier-sink.js';
import type { CarrierKind, openCarrierSource } from './carrier-source.js';
import { canReplicateBothWays, startNativeReplication } from './native-replication.js';
import { createAtollTables, createPeerTables, type RowSizes } from './tables.js';
import { createTopic } from './topic.js';

export interface CarrierOptions {
  readonly sizes: RowSizes;
  /** Databases in which Atoll's tables exist. Default: new ones. */
  readonly databases?: { readonly fromUrl: string; readonly toUrl: string };
}

/** Sends events at a fixed rate, and waits until all are durable at the other end. */
export type Carrier = (order: OpenLoop) => Promise<LagSlice>;

/** Starts both ends of a carrier, with its own tables. */
export async function startCarrier(
  context: BenchmarkContext,
  kind: CarrierKind,
  { sizes, databases }: CarrierOptions,
): Promise<Carrier> {
  const schema = `bench_${randomBytes(4).toString('hex')}`;
  const { fromUrl, toUrl } = databases ?? (await createDatabases(context));
  await createPeerTables(fromUrl, schema);
  await createPeerTables(toUrl, schema);
  if (kind === 'native') {
    await startNativeReplication(context, schema, { fromUrl, toUrl });
    if (await canReplicateBothWays(toUrl))
      await startNativeReplication(context, schema, { fromUrl: toUrl, toUrl: fromUrl });
  }
  const brokers = context.servers.far.kafkaBrokers;
  const settings = { kind, schema, sizes, brokers, topic: await createTopic(brokers) };
  const [source, sink] = await Promise.all([
    startContender<typeof openCarrierSource>(context, new URL('./carrier-source.js', import.meta.url), {
      ...settings,
      postgresUrl: fromUrl,
      hasPriority: context.scale === 'full',
    }),
    startContender<typeof openCarrierSink>(context, new URL('./carrier-sink.js', import.meta.url), {
      ...settings,
      postgresUrl: toUrl,
    }),
  ]);
  let next = 1;
  return async ({ perSecond, seconds }) => {
    const [first, count] = [next, Math.round(perSecond * seconds)];
    next += count;
    const withinMillis = seconds * 1000 + arrivalMillisMax;
    const [{ lateMillis, sentMillis }, received] = await Promise.all([
      source.pace({ first, perSecond, seconds }),
      sink.receive({ first, count, withinMillis }),
    ]);
    const lags = received
      .map((time, at) => time - (sentMillis[at] ?? NaN))
      .filter((lag) => !Number.isNaN(lag));
    return { lateMillis, lagMillis: percentilesOf(lags), lost: count - lags.length };
  };
}

/** Native replication decodes all changes of a database, so it does not share one with Atoll. */
async function createDatabases({ servers }: BenchmarkContext) {
  const [fromUrl, toUrl] = [await servers.newDatabase(servers.near), await servers.newDatabase(servers.far)];
  await createAtollTables(fromUrl);
  await createAtollTables(toUrl);
  return { fromUrl, toUrl };
}
