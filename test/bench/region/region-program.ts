import { setTimeout as sleep } from 'node:timers/promises';
import { hashToShard, shardsDefault } from '@atoll/core/events/sharding.js';
import type { CommandPart, FieldOperation, WriteOutcome } from '@atoll/engine/ports/service.js';
import type { Timing } from '@atoll/engine/ports/limits.js';
import type { RegionPorts } from '@atoll/engine/ports/region-ports.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import { serveContender } from '../contender.js';
import { documentId, documentLoad, documentsDefault } from '../load/documents.js';
import { closedLoop, type ClosedLoop, type LoopResult } from '../load/loops.js';
import { indexedValues, orderId } from '../load/orders.js';
import { sharedMillis } from '../machine.js';
import { openRegion } from './open-region.js';
import type { RegionSettings } from './region-settings.js';
import { policyWrites, type PolicyName } from './entity-types.js';

export interface RegionProgramSettings {
  readonly region: RegionSettings;
  /** Number of documents that `write` chooses from. */
  readonly documents?: number | undefined;
  /** Processes of this region. Each writes only to its own shards. Default: 1. */
  readonly processes?: number;
  /** Whether `takeCommits` is used. */
  readonly recordsCommits?: boolean;
  readonly timing?: Partial<Timing>;
}

/** Totals since the start of the process. */
export interface RegionCounts {
  /** Events of this region. */
  readonly committed: number;
  /** Events of other regions that are stored here. */
  readonly received: number;
  /** Events that Kafka has acknowledged, once per cluster. */
  readonly published: number;
  /** Events that retention has deleted. */
  readonly deleted: number;
  readonly kafkaRequests: number;
  readonly kafkaRecords: number;
  readonly kafkaBytes: number;
}

export interface Writes extends ClosedLoop {
  /** Resolves when this many Kafka clusters have acknowledged all events. */
  readonly clusters?: number;
}

export interface MixedWrites extends ClosedLoop {
  readonly policy: PolicyName;
  /** Share of the writes that go to one entity, which other regions write to as well. */
  readonly hotShare: number;
  readonly hotId: string;
  /** Prefix of the ids of all other entities. */
  readonly prefix: string;
}

export interface OrderWrites extends ClosedLoop {
  readonly type: string;
  readonly field: 'body' | 'placedAt';
}

/** Documents by rank, from `from` on. */
export interface DocumentRange {
  readonly inFlight: number;
  readonly from: number;
  readonly count: number;
}

export interface Reads extends DocumentRange {
  readonly seconds: number;
  readonly level: 'eventual' | 'session';
}

export interface Edits {
  readonly inFlight: number;
  readonly id: string;
  /** yjs updates of the field `body`, in causal order. */
  readonly updates: readonly Uint8Array[];
}

/** Times at which events became durable, on the shared clock. */
export interface Commits {
  readonly dots: readonly string[];
  readonly millis: Float64Array;
}

const maxWaitMillis = 60_000;
const pollMillis = 2;

/** A region process whose load generator calls the engine directly. */
export async function openRegionProgram(settings: RegionProgramSettings) {
  const { region, documents = documentsDefault, processes = 1, recordsCommits = false } = settings;
  const counts = {
    committed: 0,
    received: 0,
    published: 0,
    deleted: 0,
    kafkaRequests: 0,
    kafkaRecords: 0,
    kafkaBytes: 0,
  };
  let dots: string[] = [];
  let commitMillis: number[] = [];

  /** Adds a few operations per batch and none per event, except with `recordsCommits`. */
  const instrument = (ports: RegionPorts): RegionPorts => {
    const { log, transport, telemetry } = ports;
    const publish = transport.publish.bind(transport);
    transport.publish = (cluster, connection, records) => {
      counts.kafkaRequests += 1;
      counts.kafkaRecords += records.length;
      for (const { key, value, proof } of records)
        counts.kafkaBytes += key.length + value.byteLength + proof.byteLength;
      return publish(cluster, connection, records);
    };
    const commit = log.commit.bind(log);
    if (recordsCommits)
      log.commit = async (shards) => {
        const result = await commit(shards);
        const now = sharedMillis();
        for (const { shard, events } of shards) {
          if (result.fenced.includes(shard)) continue;
          for (const { event } of events) {
            dots.push(`${event.dot.actor}:${shard}:${event.dot.seq}`);
            commitMillis.push(now);
          }
        }
        return result;
      };
    const count: typeof telemetry.count = (name, labels, by = 1) => {
      if (name === 'events_committed_total') counts.committed += by;
      if (name === 'events_received_total') counts.received += by;
      if (name === 'events_published_total') counts.published += by;
      if (name === 'events_compacted_total') counts.deleted += by;
      telemetry.count(name, labels, by);
    };
    return { ...ports, telemetry: { ...telemetry, count } };
  };

  const { process: engine, close } = await openRegion(region, instrument, settings.timing);
  const owned = await waitForShards(engine, shardsDefault / processes);
  const isOwned = (rank: number): boolean =>
    processes === 1 || owned.has(hashToShard({ type: 'document', id: documentId(rank) }, shardsDefault));
  const load = documentLoad(documents, isOwned);
  let lastWrite: WriteOutcome | undefined;

  const submit = async (
    type: string,
    id: string,
    operation: FieldOperation,
    observed?: CommandPart['observed'],
  ) => {
    const command = { entity: { type, id }, kind: 'update', operations: [operation] } as const;
    const options = { maxWaitMillis };
    // Its session token is created and signed when it is read, so it is not read after every write.
    lastWrite = await engine.submit(observed === undefined ? command : { ...command, observed }, options);
  };
  const writeDocument = (rank: number): Promise<void> =>
    submit('document', documentId(rank), { field: 'body', op: 'set', value: load.nextBody() });

  return {
    /** Writes to documents by their popularity. */
    async write({ clusters = 0, ...loop }: Writes): Promise<LoopResult> {
      const result = await closedLoop(loop, () => writeDocument(load.nextRank()));
      while (counts.published < counts.committed * clusters) await sleep(pollMillis);
      return result;
    },

    /** Writes each document of a range once, in order. */
    fill({ inFlight, from, count }: DocumentRange): Promise<LoopResult> {
      let next = from;
      return closedLoop({ inFlight, seconds: Infinity, countMax: count }, () => writeDocument(next++));
    },

    /** Creates as many orders as there are documents. */
    fillOrders({ type, inFlight }: Pick<OrderWrites, 'type' | 'inFlight'>): Promise<LoopResult> {
      let next = 0;
      return closedLoop({ inFlight, seconds: Infinity, countMax: documents }, () => {
        const values = Object.entries({ body: load.nextBody(), ...indexedValues(next, documents) });
        const operations = values.map(([field, value]) => ({ field, op: 'set', value }));
        const entity = { type, id: orderId(next++) };
        return engine.submit({ entity, kind: 'update', operations }, { maxWaitMillis });
      });
    },

    /** Writes one field of orders, by their popularity. */
    writeOrders({ type, field, ...loop }: OrderWrites): Promise<LoopResult> {
      return closedLoop(loop, () => {
        const rank = load.nextRank();
        const value = field === 'body' ? load.nextBody() : indexedValues(rank, documents).placedAt;
        return submit(type, orderId(rank), { field, op: 'set', value });
      });
    },

    writeMixed({ policy, hotShare, hotId, prefix, ...loop }: MixedWrites): Promise<LoopResult> {
      const [type, operation] = policyWrites[policy];
      return closedLoop(loop, async () => {
        const id = Math.random() < hotShare ? hotId : `${prefix}-${load.nextRank()}`;
        const read =
          policy === 'multi-value' ? await engine.read({ type, id }, { maxWaitMillis }) : undefined;
        await submit(type, id, operation(load.nextBody()), read?.seen);
      });
    },

    /** Reads the documents of a range in order, again and again. */
    read({ inFlight, seconds, from, count, level }: Reads): Promise<LoopResult> {
      const options = {
        maxWaitMillis,
        ...(level === 'session' && lastWrite && { session: lastWrite.session }),
      };
      let next = 0;
      return closedLoop({ inFlight, seconds }, async () => {
        const id = documentId(from + (next++ % count));
        const { value } = await engine.read({ type: 'document', id }, options);
        if (value === undefined) throw new Error(`${id} does not exist`);
      });
    },

    /** Sends the edits of a text to one entity. @returns also the final text */
    async edit({ inFlight, id, updates }: Edits): Promise<LoopResult & { readonly text: string }> {
      let next = 0;
      const result = await closedLoop({ inFlight, seconds: Infinity, countMax: updates.length }, () => {
        const update = Buffer.from(updates[next++] ?? []).toString('base64');
        return submit('note', id, { field: 'body', op: 'update', update });
      });
      const { value } = await engine.read({ type: 'note', id }, { maxWaitMillis });
      return { ...result, text: String(value?.['body']) };
    },

    counts: (): Promise<RegionCounts> => Promise.resolve({ ...counts }),

    /**
     * Resolves when this process has received `total` events since its start.
     *
     * @throws Error after `withinMillis`
     */
    async receive({ total, withinMillis }: { readonly total: number; readonly withinMillis: number }) {
      const before = counts.received;
      const began = performance.now();
      while (counts.received < total) {
        if (performance.now() - began > withinMillis)
          throw new Error(`received ${counts.received} of ${total} events within ${withinMillis} ms`);
        await sleep(pollMillis);
      }
      return { count: counts.received - before, seconds: (performance.now() - began) / 1000 };
    },

    /** The commits since the last call. */
    takeCommits(): Promise<Commits> {
      const taken = { dots, millis: Float64Array.from(commitMillis) };
      [dots, commitMillis] = [[], []];
      return Promise.resolve(taken);
    },

    close,
  };
}

/** Waits until the processes of the region have shared the shards evenly. */
async function waitForShards(engine: RegionProcess, share: number): Promise<ReadonlySet<number>> {
  for (;;) {
    const { owned } = await engine.localStatus();
    // A region with a new database refuses requests until the other regions have accepted it.
    if (owned.length === share && engine.rejection === undefined) return new Set(owned);
    await sleep(50);
  }
}

serveContender(openRegionProgram);
