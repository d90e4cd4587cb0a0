import type { BenchmarkContext } from '../benchmark.js';
import { startContender, type ContenderOf } from '../contender.js';
import type { RegionSettings } from '../region/region-settings.js';
import { documentsDefault } from './documents.js';
import type { OpenLoop } from './generator.js';
import type { openLoadProcess, RequestLoad } from './load-process.js';
import type { openProxyProcess } from './proxy-process.js';

export type LoadProcess = ContenderOf<typeof openLoadProcess>;

export interface LoadOptions {
  readonly documents?: number;
  readonly token?: string;
  /** For a load that measures latencies: see `raisePriority`. A smoke run ignores it. */
  readonly hasPriority?: boolean;
}

/** Starts a process that sends requests to a region. */
export function startLoad(
  context: BenchmarkContext,
  { region, http, grpc }: RegionSettings,
  { documents = documentsDefault, token, hasPriority = false }: LoadOptions,
): Promise<LoadProcess> {
  return startContender<typeof openLoadProcess>(context, new URL('./load-process.js', import.meta.url), {
    region,
    http,
    grpc,
    documents,
    token,
    hasPriority: hasPriority && context.scale === 'full',
  });
}

/** Starts a process that sends single writes to the first of two regions. */
export function startProxy(
  context: BenchmarkContext,
  [near, far]: readonly [RegionSettings, RegionSettings],
  connectionsMax: number,
): Promise<ContenderOf<typeof openProxyProcess>> {
  const settings = { region: near.region, near: near.http, far: far.http, connectionsMax };
  return startContender<typeof openProxyProcess>(
    context,
    new URL('./proxy-process.js', import.meta.url),
    settings,
  );
}

/** A request costs more than the writes in it, so one request has all writes of 10 ms. */
const requestsPerSecond = 100;
const requestWritesMax = 256;

/** Writes over the batch RPC at a fixed rate. @param writes its `perSecond` counts writes, not requests */
export function writesAtRate(writes: OpenLoop): RequestLoad {
  const perSecond = Math.min(
    writes.perSecond,
    Math.max(requestsPerSecond, writes.perSecond / requestWritesMax),
  );
  const batch = writes.perSecond / perSecond;
  return { ...writes, perSecond, batch, request: 'gRPC batch of writes', allowsErrors: true };
}

/** Writes over the batch RPC as fast as the region accepts them. */
export function writesAtFullLoad(seconds: number): RequestLoad {
  return { request: 'gRPC batch of writes', inFlight: 4, batch: 64, seconds };
}
