import type { Consumer } from '@platformatic/kafka';
import { proofHeader, type FetchedRecord, type Reader, type ReaderOptions } from '../driver.js';
import { limits } from '../settings.js';

type FetchResponse = Awaited<ReturnType<Consumer['fetch']>>;
type RecordsBatch = NonNullable<FetchResponse['responses'][number]['partitions'][number]['records']>[number];
type FetchTopics = Parameters<Consumer['fetch']>[0]['topics'];

/** Attribute of a batch with transaction markers, which has no records of clients. */
const controlBatchAttribute = 0b10_0000;

interface Partition {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly leader: number;
}

/**
 * Fetches from the leaders of the partitions, with one request in flight per leader and no consumer group. Any error ends
 * the reader; the next one asks for the leaders and offsets again.
 */
export async function readWithPlatformatic(consumer: Consumer, options: ReaderOptions): Promise<Reader> {
  let isClosed = false;
  const close = async (): Promise<void> => {
    isClosed = true;
    await consumer.close(true);
  };

  let partitions: readonly Partition[];
  try {
    consumer.topics.trackAll(...options.topics);
    partitions = await partitionsOf(consumer, options);
  } catch (error) {
    close().catch(() => undefined);
    throw error;
  }

  const readFrom = async (node: number): Promise<void> => {
    const led = new Map(
      partitions
        .filter(({ leader }) => leader === node)
        .map((one) => [keyOf(one.topicId, one.partition), one]),
    );
    // The first response comes at once, and shows that the broker allows the fetch.
    for (let waitMillis = 0; !isClosed; waitMillis = limits.fetchWaitMillis) {
      const topics = fetchTopicsOf(led.values(), options);
      if (topics.length === 0) return;
      const response = await consumer.fetch({
        node,
        topics,
        minBytes: 1,
        maxWaitTime: waitMillis,
        maxBytes: limits.fetchBytesMax,
      });
      options.onFetch?.();
      if (!isClosed) await processResponse(response, led, options);
    }
  };
  for (const node of new Set(partitions.map(({ leader }) => leader))) {
    readFrom(node).catch((error: unknown) => {
      if (!isClosed) options.onFailure(error);
    });
  }
  return { close };
}

/** Sorted by shard: the events of one shard depend on each other, so its partitions are read together. */
async function partitionsOf(consumer: Consumer, options: ReaderOptions): Promise<Partition[]> {
  const metadata = await consumer.metadata({ topics: [...options.topics], forceUpdate: true });
  const partitions = options.topics.flatMap((topic) => {
    const found = metadata.topics.get(topic);
    if (found === undefined) throw new Error(`topic ${topic} does not exist`);
    return found.partitions.flatMap(({ leader }, partition) => {
      if (options.nextOffset(topic, partition) === undefined) return [];
      if (leader < 0) throw new Error(`${topic}/${partition} has no leader`);
      return [{ topic, topicId: found.id, partition, leader }];
    });
  });
  return partitions.sort((a, b) => a.partition - b.partition);
}

function keyOf(topicId: string, partition: number): string {
  return `${topicId}/${partition}`;
}

/** Keeps the order, in which the broker fills its response. So a topic can occur several times. */
function fetchTopicsOf(partitions: Iterable<Partition>, options: ReaderOptions): FetchTopics {
  const topics: FetchTopics = [];
  for (const { topic, topicId, partition } of partitions) {
    const fetchOffset = options.nextOffset(topic, partition);
    if (fetchOffset === undefined) continue;
    if (topics.at(-1)?.topicId !== topicId) topics.push({ topicId, partitions: [] });
    topics.at(-1)?.partitions.push({
      partition,
      fetchOffset,
      partitionMaxBytes: limits.fetchPartitionBytesMax,
      currentLeaderEpoch: -1,
      lastFetchedEpoch: -1,
    });
  }
  return topics;
}

/** Moves each partition with records to the end of `led`. Otherwise the backlog of the first ones would fill every response. */
async function processResponse(
  response: FetchResponse,
  led: Map<string, Partition>,
  options: ReaderOptions,
): Promise<void> {
  for (const { topicId, partitions } of response.responses) {
    for (const { partitionIndex: partition, highWatermark, records } of partitions) {
      const key = keyOf(topicId, partition);
      const found = led.get(key);
      const from = found && options.nextOffset(found.topic, partition);
      if (found === undefined || from === undefined) continue;
      options.onEnd(found.topic, partition, highWatermark);
      const last = records?.at(-1);
      if (!records || !last) continue;
      led.delete(key);
      led.set(key, found);
      const next = last.firstOffset + BigInt(last.lastOffsetDelta) + 1n;
      await options.onRecords(found.topic, partition, recordsOf(records, from), next);
    }
  }
}

/** A broker returns whole batches, so the first one may begin before the requested offset `from`. */
export function recordsOf(batches: readonly RecordsBatch[], from: bigint): FetchedRecord[] {
  const fetched: FetchedRecord[] = [];
  for (const batch of batches)
    if ((batch.attributes & controlBatchAttribute) === 0) addRecords(fetched, batch, from);
  return fetched;
}

function addRecords(fetched: FetchedRecord[], batch: RecordsBatch, from: bigint): void {
  for (const record of batch.records) {
    const offset = batch.firstOffset + BigInt(record.offsetDelta);
    if (offset < from) continue;
    fetched.push({
      offset,
      // A null value is not from Atoll. The receiver counts and drops the record.
      value: copyOf(record.value),
      proof: proofOf(record.headers),
    });
  }
}

/**
 * Copies a value that is a view of the fetch response. The client joins long values in a buffer of their own, which need
 * no copy.
 */
function copyOf(value: Buffer | null): Uint8Array {
  if (value === null) return new Uint8Array();
  return value.byteLength === value.buffer.byteLength ? value : Buffer.from(value);
}

function proofOf(headers: readonly (readonly [Buffer | null, Buffer | null])[]): Uint8Array | undefined {
  const proofs = headers.filter(([name]) => name?.toString() === proofHeader);
  const proof = proofs.length === 1 ? proofs[0]?.[1] : undefined; // a duplicate header is not from Atoll
  return proof ? Buffer.from(proof) : undefined;
}
