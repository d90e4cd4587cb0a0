import type { OutgoingRecord, PublicRecord } from '@atoll/engine/ports/transport.js';
import type { Cluster } from './cluster.js';

/**
 * The part that depends on the Kafka client library. Connections, time limits, buffers and retries are the same for all
 * drivers, see `KafkaTransport`.
 */
export interface KafkaDriver {
  /** Creates the topics that are missing. Returns whether there were any. @throws PartitionMismatch */
  createTopics(cluster: Cluster, shapes: readonly TopicShape[]): Promise<boolean>;
  /** Asks the leaders of all partitions. Rejects only if the cluster does not name them. */
  offsetRanges(cluster: Cluster, topics: readonly string[]): Promise<OffsetRanges>;
  /** Also works while a partition has no leader. */
  partitionCount(cluster: Cluster, topic: string): Promise<number>;
  /** Connects with the first `send`. */
  sender(cluster: Cluster, topic: string): Sender;
  /** Reads partitions of the topics, without sharing them with other consumers. Resolves when fetching has begun. */
  read(cluster: Cluster, options: ReaderOptions): Promise<Reader>;
}

/** The required properties of a topic. */
export interface TopicShape {
  readonly name: string;
  readonly partitions: number;
  readonly replicationFactor: number;
  /** Topic configuration, applied only when the topic is created, and only if the cluster allows it. */
  readonly config: Readonly<Record<string, string>>;
}

/** The offsets in a partition, from `earliest` up to but not including `end`. */
export interface OffsetRange {
  readonly topic: string;
  readonly partition: number;
  readonly earliest: bigint;
  readonly end: bigint;
}

export interface OffsetRanges {
  readonly ranges: readonly OffsetRange[];
  /** One for each other partition: it has no leader, or its leader does not respond. */
  readonly failures: readonly Error[];
}

export type SentRecord = OutgoingRecord | PublicRecord;

/** A producer connection to one topic. It has one caller at a time, which closes it after any failure. */
export interface Sender {
  /**
   * Keeps the order of the records in each partition. Rejects if the cluster does not name the leaders.
   *
   * @returns by partition: a promise that resolves when all in-sync replicas have its records
   */
  send(records: readonly SentRecord[]): Promise<ReadonlyMap<number, Promise<void>>>;
  close(): Promise<void>;
}

export interface ReaderOptions {
  readonly topics: readonly string[];
  /** True if `offsetRanges` had failures. */
  readonly hasFailedPartition?: boolean;
  /**
   * Where the next fetch begins. Only `onRecords` moves it, also backwards. After `undefined`, this reader does not read the
   * partition any more.
   */
  nextOffset(topic: string, partition: number): bigint | undefined;
  /**
   * Receives consecutive records, and the offset `next` that follows them. Resolves when the buffer has room for more.
   * Never rejects.
   */
  onRecords(topic: string, partition: number, records: readonly FetchedRecord[], next: bigint): Promise<void>;
  /** Receives the end offset of a partition, which each fetch reports. */
  onEnd(topic: string, partition: number, end: bigint): void;
  /** A fetch has succeeded, with or without records. */
  onFetch?(): void;
  /** A compressed batch is damaged or too large. `onRecords` gets one record without a value for it. */
  onUnreadable?(): void;
  /** Reading has stopped because of an error. The caller opens another reader. */
  onFailure(error: unknown): void;
}

export interface Reader {
  close(): Promise<void>;
}

export interface FetchedRecord {
  readonly offset: bigint;
  /** A copy: a view would keep the whole fetch response in memory. */
  readonly value: Uint8Array;
  readonly proof: Uint8Array | undefined;
}

/** Name of the record header with the proof. */
export const proofHeader = 'proof';

/** Marks the structured mode of the Kafka binding of CloudEvents. */
const cloudEventHeader = ['content-type', Buffer.from('application/cloudevents+json')] as const;

/** The name and the value of the only header of a record. */
export function headerOf(record: SentRecord): readonly [string, Buffer] {
  return 'proof' in record ? [proofHeader, asBuffer(record.proof)] : cloudEventHeader;
}

/** A `Buffer` on the same memory. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
