import {
  restoredRecords,
  restoredRecordsMax,
  topicOf,
  type IncomingRecord,
  type Subscription,
  type Transport,
} from '@atoll/engine/ports/transport.js';
import type { ClusterWatch } from './checks/cluster-watch.js';
import type { Cluster } from './cluster.js';
import { DeliveryQueue } from './delivery-queue.js';
import type { FetchedRecord, KafkaDriver, OffsetRange, Reader, TopicShape } from './driver.js';
import { messageOf } from './error-message.js';
import { limits, type KafkaLog, type KafkaLogLine } from './settings.js';
import { ensureTopics, originOf } from './topics.js';
import { withTimeout } from '../system/with-timeout.js';

export type StartOffsets = Parameters<Transport['subscribe']>[0];

export interface SubscriptionOptions {
  readonly driver: KafkaDriver;
  readonly system: string | undefined;
  /** The region of the cluster, for the log. */
  readonly region: string;
  readonly cluster: Cluster;
  readonly topics: readonly TopicShape[];
  readonly offsets: StartOffsets;
  /** See `Transport.subscribe`. */
  readonly isRestored: boolean;
  readonly deliver: (records: readonly IncomingRecord[]) => Promise<void>;
  readonly log: KafkaLog;
  /** Reports why reading fails. */
  readonly watch: Pick<ClusterWatch, 'failed' | 'succeeded' | 'batchSkipped'> | undefined;
}

interface OpenReader {
  readonly reader: Reader;
  /** Ignores everything that the reader still fetches. */
  readonly detach: () => void;
}

/** Why a reader ended: by an error, or because of `stop` or `rewind`. */
type ReaderEnd = { readonly kind: 'failed'; readonly error: unknown } | { readonly kind: 'requested' };

/**
 * Reads every partition of some topics until it is stopped. When a reader fails, it opens another one at the same
 * offsets. It keeps the offsets itself; there is no consumer group.
 */
export class KafkaSubscription implements Subscription {
  readonly #options: SubscriptionOptions;
  readonly #queue: DeliveryQueue;
  /** Per partition: the next offset to read. */
  readonly #next = new Map<string, bigint>();
  /** Per partition: the end offset that the cluster reported last. */
  readonly #ends = new Map<string, bigint>();
  #run: Promise<void> | undefined;
  #endReader: (end: ReaderEnd) => void = () => undefined;
  #onFirstRead: () => void = () => undefined;
  #isReading = false;
  #isStopped = false;
  #isRewinding = false;

  constructor(options: SubscriptionOptions) {
    this.#options = options;
    for (const { topic, partition, offset: text } of options.offsets) {
      const offset = parseOffset(text);
      const start = offset !== undefined && options.isRestored ? offset - BigInt(restoredRecords) : offset;
      if (start !== undefined) this.#next.set(partitionKey(topic, partition), start < 0n ? 0n : start);
    }
    this.#queue = new DeliveryQueue({
      deliver: options.deliver,
      bufferedBytesMax: limits.bufferedBytesMax,
      deliverBytesMax: limits.deliverBytesMax,
      redeliverMillis: limits.redeliverMillis,
      onFailure: (cause) => this.#log('error', `delivery of records failed: ${messageOf(cause)}`, cause),
    });
  }

  /** Resolves when reading has begun, or after `beginMillisMax`, so that a process can start without its cluster. */
  async start(): Promise<void> {
    const firstRead = new Promise<void>((resolve) => (this.#onFirstRead = resolve));
    this.#run = this.#readUntilStopped();
    await withTimeout(limits.beginMillisMax, 'the first fetch', firstRead).catch(() => undefined);
  }

  get isReading(): boolean {
    return this.#isReading;
  }

  /** Whether the cluster is known to have records of the region and shard that are not delivered yet. */
  isBehind(origin: string, shard: number): boolean {
    const key = partitionKey(topicOf(origin, this.#options.system), shard);
    return (this.#ends.get(key) ?? 0n) > (this.#next.get(key) ?? 0n) || this.#queue.has(origin, shard);
  }

  get bufferedBytes(): number {
    return this.#queue.bytes;
  }

  async stop(): Promise<void> {
    const wasReading = this.#isReading;
    this.#isStopped = true;
    this.#endReader({ kind: 'requested' });
    await this.#queue.close();
    // Opening a reader can take longer than a process has for its stop. That reader delivers nothing, and is closed when it opens.
    if (wasReading) await this.#run;
  }

  rewind(): Promise<void> {
    this.#isRewinding = true;
    this.#endReader({ kind: 'requested' });
    return Promise.resolve();
  }

  async #readUntilStopped(): Promise<void> {
    const { region, topics, watch } = this.#options;
    let hasFailed = false;
    while (!this.#isStopped) {
      let open: OpenReader | undefined;
      try {
        await this.#queue.untilRoom(); // the queue may be full of records from earlier readers
        const ended = new Promise<ReaderEnd>((resolve) => (this.#endReader = resolve));
        const fetched = Promise.withResolvers<undefined>();
        open = await this.#openReader(() => fetched.resolve(undefined));
        // A cluster that refuses each fetch still lets a reader open. A region without peers fetches nothing.
        const needsFetch = hasFailed && topics.length > 0;
        if (!needsFetch || (await Promise.race([ended, fetched.promise])) === undefined) {
          this.#isReading = true;
          this.#onFirstRead();
          watch?.succeeded(region, 'read');
          hasFailed = false;
        }
        const end = await ended;
        if (end.kind === 'failed') throw end.error;
      } catch (cause) {
        this.#log('debug', `cannot read from the cluster: ${messageOf(cause)}`, cause);
        watch?.failed(region, 'read', cause);
        hasFailed = true;
      }
      this.#isReading = false;
      await this.#closeReader(open);
      if (hasFailed && !this.#isStopped) await pause(limits.reopenMillis);
    }
  }

  async #closeReader(open: OpenReader | undefined): Promise<void> {
    if (open === undefined) return;
    open.detach();
    const closed = withTimeout(limits.closeMillisMax, 'closing a consumer', open.reader.close()).catch(
      () => undefined,
    );
    if (this.#isStopped) await closed; // otherwise the next reader opens at once
  }

  async #openReader(onFetch: () => void): Promise<OpenReader> {
    let isAttached = true;
    const detach = (): void => void (isAttached = false);
    const { driver, cluster, topics, region, watch } = this.#options;
    const names = topics.map((topic) => topic.name);
    const open = async (): Promise<Reader> => {
      await ensureTopics(driver, cluster, topics);
      this.#setOffsets(await driver.offsetRanges(cluster, names));
      const reader = await driver.read(cluster, {
        topics: names,
        nextOffset: (topic, partition) => this.#next.get(partitionKey(topic, partition)) ?? 0n,
        onRecords: (topic, partition, records, next) => {
          if (!isAttached) return Promise.resolve();
          this.#next.set(partitionKey(topic, partition), next);
          return this.#enqueue(topic, partition, records);
        },
        onEnd: (topic, partition, end) =>
          void (isAttached && this.#ends.set(partitionKey(topic, partition), end)),
        onFetch,
        onUnreadable: () => watch?.batchSkipped(region),
        onFailure: (error) => {
          if (isAttached) this.#endReader({ kind: 'failed', error });
        },
      });
      if (!isAttached) await reader.close(); // opened after the timeout below
      return reader;
    };
    try {
      return { reader: await withTimeout(limits.openMillisMax, 'opening a consumer', open()), detach };
    } catch (error) {
      detach();
      throw error;
    }
  }

  /** Partitions without an offset start at their end; those with an offset outside of the range, at the earliest record. */
  #setOffsets(ranges: readonly OffsetRange[]): void {
    for (const { topic, partition, end } of ranges) this.#ends.set(partitionKey(topic, partition), end);
    if (this.#isRewinding) {
      this.#queue.clear();
      this.#isRewinding = false;
      for (const { topic, partition, earliest } of ranges)
        this.#next.set(partitionKey(topic, partition), earliest);
      return;
    }
    const incomplete = new Set<string>();
    for (const { topic, partition, earliest, end } of ranges) {
      const next = this.#next.get(partitionKey(topic, partition)) ?? this.#startOf(earliest, end);
      const exists = next >= earliest && next <= end;
      this.#next.set(partitionKey(topic, partition), exists ? next : earliest);
      if (!exists) incomplete.add(topic);
    }
    if (incomplete.size === 0) return;
    const cause = 'the topic was created again, or its retention has deleted records';
    const remedy = 'Missing events are fetched from the other regions';
    this.#log('warn', `reading ${[...incomplete].join(', ')} from the start: ${cause}. ${remedy}`);
  }

  /** Where reading begins in a partition without a saved offset. */
  #startOf(earliest: bigint, end: bigint): bigint {
    if (!this.#options.isRestored) return end;
    const start = end - BigInt(restoredRecordsMax);
    return start > earliest ? start : earliest;
  }

  #enqueue(topic: string, partition: number, fetched: readonly FetchedRecord[]): Promise<void> {
    const origin = originOf(topic);
    if (origin === undefined) return Promise.resolve();
    return this.#queue.push(
      fetched.map(({ offset, value, proof }) => ({
        origin,
        shard: partition,
        value,
        proof,
        offset: String(offset),
      })),
    );
  }

  #log(level: KafkaLogLine['level'], message: string, cause?: unknown): void {
    this.#options.log({ level, message, cluster: this.#options.region, cause });
  }
}

function partitionKey(topic: string, partition: number): string {
  return `${topic}/${partition}`;
}

/** Saved offsets are only hints: an invalid one counts as absent. */
function parseOffset(text: string): bigint | undefined {
  return /^\d{1,19}$/.test(text) ? BigInt(text) : undefined;
}

function pause(millis: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, millis));
}
