import { setTimeout as sleep } from 'node:timers/promises';
import { hashToShard, shardsDefault } from '@atoll/core/events/sharding.js';
import type { FieldOperation } from '@atoll/engine/ports/commands.js';
import type { RegionPorts } from '@atoll/engine/ports/region-ports.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import { serveContender } from '../contender.js';
import { documentId, documentLoad, documentsDefault } from '../load/documents.js';
import { generateLoad, type ClosedLoop, type LoadResult } from '../load/generator.js';
import { indexedValues, orderId } from '../load/orders.js';
import { openRegion } from './open-region.js';
import type { RegionSettings } from './region-settings.js';

export interface RegionProgramSettings {
  readonly region: RegionSettings;
  /** Number of documents that `write` chooses from. */
  readonly documents?: number | undefined;
  /** Processes of this region. Each writes only to its own shards. Default: 1. */
  readonly processes?: number;
}

export type Writes = ClosedLoop & {
  /** Resolves when this many Kafka clusters have acknowledged all events. */
  readonly clusters?: number;
};

type OrderType = 'order' | 'indexedOrder';

export type OrderWrites = ClosedLoop & { readonly type: OrderType; readonly field: 'body' | 'placedAt' };

const maxWaitMillis = 60_000;
const pollMillis = 2;

/** A region process whose load generator calls the engine directly. */
export async function openRegionProgram(settings: RegionProgramSettings) {
  const { region, documents = documentsDefault, processes = 1 } = settings;
  // An event counts as published once per Kafka cluster.
  const counts = { committed: 0, published: 0 };

  /** Adds a few operations per batch and none per event. */
  const instrument = (ports: RegionPorts): RegionPorts => {
    const { telemetry } = ports;
    const count: typeof telemetry.count = (name, labels, by = 1) => {
      if (name === 'events_committed_total') counts.committed += by;
      if (name === 'events_published_total') counts.published += by;
      telemetry.count(name, labels, by);
    };
    return { ...ports, telemetry: { ...telemetry, count } };
  };

  const { process: engine, close } = await openRegion(region, instrument);
  const owned = await waitForShards(engine, shardsDefault / processes);
  const isOwned = (rank: number): boolean =>
    processes === 1 || owned.has(hashToShard({ type: 'document', id: documentId(rank) }, shardsDefault));
  const load = documentLoad(documents, isOwned);

  const submit = async (type: string, id: string, operations: readonly FieldOperation[]): Promise<void> => {
    await engine.commands.handle({ entity: { type, id }, kind: 'update', operations }, { maxWaitMillis });
  };

  return {
    /** Writes to documents by their popularity. */
    async write(writes: Writes): Promise<LoadResult> {
      const result = await generateLoad(writes, () =>
        submit('document', documentId(load.nextRank()), [
          { field: 'body', op: 'set', value: load.nextBody() },
        ]),
      );
      while (counts.published < counts.committed * (writes.clusters ?? 0)) await sleep(pollMillis);
      return result;
    },

    /** Creates as many orders as there are documents. */
    fillOrders({ type, inFlight }: Pick<OrderWrites, 'type' | 'inFlight'>): Promise<LoadResult> {
      return generateLoad({ inFlight, requests: documents }, (rank) => {
        const values = Object.entries({ body: load.nextBody(), ...indexedValues(rank, documents) });
        const operations = values.map(([field, value]) => ({ field, op: 'set', value }));
        return submit(type, orderId(rank), operations);
      });
    },

    /** Writes one field of orders, by their popularity. */
    writeOrders(writes: OrderWrites): Promise<LoadResult> {
      const { type, field } = writes;
      return generateLoad(writes, () => {
        const rank = load.nextRank();
        const value = field === 'body' ? load.nextBody() : indexedValues(rank, documents).placedAt;
        return submit(type, orderId(rank), [{ field, op: 'set', value }]);
      });
    },

    close,
  };
}

/** Waits until the processes of the region have shared the shards evenly. */
async function waitForShards(engine: RegionProcess, share: number): Promise<ReadonlySet<number>> {
  for (;;) {
    const { owned } = await engine.status.readLocal();
    // A region with a new database rejects requests until the other regions have accepted it.
    if (owned.length === share && engine.lifecycle.rejection === undefined) return new Set(owned);
    await sleep(50);
  }
}

serveContender(openRegionProgram);
