import type { BenchmarkContext } from '../benchmark.js';
import { startContender, type ContenderOf } from '../contender.js';
import type { RegionSettings } from '../region/region-settings.js';
import { documentsDefault } from './documents.js';
import type { openLoadProcess, RequestLoad } from './load-process.js';
import type { openProxyProcess } from './proxy-process.js';

export type LoadProcess = ContenderOf<typeof openLoadProcess>;

export interface LoadOptions {
  readonly documents?: number;
  /** For a load that measures latencies: see `raisePriority`. A smoke run ignores it. */
  readonly hasPriority?: boolean;
}

/** Starts a process that sends requests to a region. */
export function startLoad(
  context: BenchmarkContext,
  { region, http, grpc }: RegionSettings,
  { documents = documentsDefault, hasPriority = false }: LoadOptions,
): Promise<LoadProcess> {
  return startContender<typeof openLoadProcess>(context, new URL('./load-process.js', import.meta.url), {
    region,
    http,
    grpc,
    documents,
    hasPriority: hasPriority && context.scale === 'full',
  });
}

/** Starts a process that sends single writes to the first of the regions. */
export function startProxy(
  context: BenchmarkContext,
  [{ region, http }]: readonly [RegionSettings, ...RegionSettings[]],
  connectionsMax: number,
): Promise<ContenderOf<typeof openProxyProcess>> {
  const settings = { region, http, connectionsMax };
  return startContender<typeof openProxyProcess>(
    context,
    new URL('./proxy-process.js', import.meta.url),
    settings,
  );
}

/** Writes over the batch RPC as fast as the region accepts them. */
export function writesAtFullLoad(seconds: number): RequestLoad {
  return { request: 'gRPC batch of writes', inFlight: 4, batch: 64, seconds };
}
