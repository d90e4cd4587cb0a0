import type { BenchmarkContext } from '../benchmark.js';
import { startContender, type ContenderOf } from '../contender.js';
import type { RegionSettings } from '../region/region-settings.js';
import { documentsDefault } from './documents.js';
import type { openLoadProcess, RequestLoad } from './load-process.js';
import type { openSenderProcess } from './sender-process.js';
import type { ClientSettings, SenderSettings } from './senders.js';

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

/** Starts a process that sends single writes. */
export function startSender(
  context: BenchmarkContext,
  sender: SenderSettings,
  nodeOptions: readonly string[] = [],
): Promise<ContenderOf<typeof openSenderProcess>> {
  const module = new URL('./sender-process.js', import.meta.url);
  return startContender<typeof openSenderProcess>(context, module, { sender }, nodeOptions);
}

/** One client of the built checkout at `root`. The first of the regions is the nearest. */
export function clientOf(
  root: string,
  regions: readonly [RegionSettings, ...RegionSettings[]],
  options: Partial<ClientSettings['options']> = {},
): ClientSettings {
  const urls = Object.fromEntries(regions.map(({ region, http }) => [region, `http://${http}`]));
  return { root, clients: 1, options: { regions: urls, nearest: regions[0].region, ...options } };
}

/** Writes over the batch RPC as fast as the region accepts them. */
export function writesAtFullLoad(seconds: number): RequestLoad {
  return { request: 'gRPC batch of writes', inFlight: 4, batch: 64, seconds };
}
