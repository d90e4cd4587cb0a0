import { raisePriority, serveContender } from '../contender.js';
import { sharedMillis } from '../machine.js';
import { percentilesOf, type Percentiles } from '../statistics.js';
import { openBatchClient, type ChangeMessage } from './batch-client.js';
import { FeedClient, writeCarts, type FeedSettings } from './cart-load.js';
import { documentId, documentLoad } from './documents.js';
import { closedLoop, openLoop, type LoopResult, type OpenLoop, type OpenLoopResult } from './loops.js';

export interface GeneratorSettings {
  /** `host:port` of the region's gRPC server. */
  readonly grpc: string;
}

/** `count` and `latencyMillis` cover the successful writes, from their due time on. */
export interface GeneratorResult extends LoopResult, OpenLoopResult {
  /** Failed writes by error code. */
  readonly refused: Readonly<Record<string, number>>;
  /** The result in parts of `partSeconds`. */
  readonly parts: readonly {
    /** Successful writes whose response arrived in this part. */
    readonly count: number;
    /** Of the writes that were due in this part. */
    readonly latencyMillis: Percentiles;
  }[];
}

export interface PacedWrites extends OpenLoop {
  readonly partSeconds?: number;
}

export interface BatchedWrites {
  readonly inFlight: number;
  /** Writes per request. */
  readonly batch: number;
  readonly seconds: number;
}

/** One request per tick has all writes of that time, because a request costs more than the writes in it. */
const tickMillis = 10;
const requestWritesMax = 256;

/** Writes over the public batch RPC. */
export async function openGenerator({ grpc }: GeneratorSettings) {
  raisePriority();
  const client = openBatchClient(grpc);
  const load = documentLoad();
  const feeds: FeedClient[] = [];
  let isStopped = false;
  const nextChange = (): ChangeMessage => ({
    type: 'document',
    id: documentId(load.nextRank()),
    operations: [{ field: 'body', op: 'set', argumentsJson: JSON.stringify({ value: load.nextBody() }) }],
  });
  return {
    /** Writes at a fixed rate. */
    async pace({ perSecond, seconds, partSeconds = seconds }: PacedWrites): Promise<GeneratorResult> {
      isStopped = false;
      const began = sharedMillis();
      const latencies: number[] = [];
      const parts: { count: number; latencies: number[] }[] = [];
      const refused: Record<string, number> = {};
      const partAt = (millis: number) => {
        const index = Math.max(0, Math.floor((millis - began) / (partSeconds * 1000)));
        while (parts.length <= index) parts.push({ count: 0, latencies: [] });
        return parts[index] as (typeof parts)[number];
      };
      const requests = new Set<Promise<void>>();
      let due: number[] = [];
      const send = async (): Promise<void> => {
        const sent = due;
        due = [];
        const { errors } = await client.write(sent.map(nextChange));
        const now = sharedMillis();
        for (const [at, error] of errors.entries()) {
          const start = sent[at] ?? now;
          if (error !== undefined) {
            refused[error] = (refused[error] ?? 0) + 1;
            continue;
          }
          latencies.push(now - start);
          partAt(start).latencies.push(now - start);
          partAt(now).count += 1;
        }
      };
      const flush = (): void => {
        if (due.length === 0) return;
        const request = send().finally(() => requests.delete(request));
        requests.add(request);
      };
      const start = (dueMillis: number): void => {
        due.push(dueMillis);
        if (due.length === requestWritesMax) flush();
      };
      const hooks = { start, flush, tickMillis, isStopped: () => isStopped };
      const loop = await openLoop({ perSecond, seconds }, hooks);
      await Promise.all(requests);
      return {
        ...loop,
        count: latencies.length,
        seconds: (sharedMillis() - began) / 1000,
        latencyMillis: percentilesOf(latencies),
        refused,
        parts: parts.map((part) => ({ count: part.count, latencyMillis: percentilesOf(part.latencies) })),
      };
    },

    /** Ends `pace` early. */
    stop: () => Promise.resolve(void (isStopped = true)),

    /** Writes as much as possible with a fixed number of writes in flight. */
    async saturate({ inFlight, batch, seconds }: BatchedWrites): Promise<LoopResult> {
      const result = await closedLoop({ inFlight: inFlight / batch, seconds }, async () => {
        const { errors } = await client.write(Array.from({ length: batch }, nextChange));
        const error = errors.find((code) => code !== undefined);
        if (error !== undefined) throw new Error(`a write failed: ${error}`);
      });
      return { ...result, count: result.count * batch };
    },

    writeCarts,

    /** Follows a change feed. @returns its number */
    async follow(settings: FeedSettings): Promise<number> {
      const feed = new FeedClient(settings);
      await feed.started;
      return feeds.push(feed) - 1;
    },
    notices: (feed: number) => Promise.resolve(feeds[feed]?.notices ?? 0),
    unfollow: (feed: number) => Promise.resolve(feeds[feed]?.close()),

    close: () => Promise.resolve(client.close()),
  };
}

serveContender(openGenerator);
