import type { Consumer } from '@platformatic/kafka';
import { proofHeader, type FetchedRecord, type Reader, type ReaderOptions } from '../driver.js';
import { limits } from '../settings.js';

type FetchResponse = Awaited<ReturnType<Consumer['fetch']>>;
type RecordsBatch = NonNullable<FetchResponse['responses'][number]['partitions'][number]['records']>[number];
type FetchTopics = Parameters<Consumer['fetch']>[0]['topics'];

/** Attribute of a batch with transaction markers, which has no records of clients. */
const controlBatchAttribute = 0b10_0000;

/** A partition, its leader and the next offset to fetch. */
interface PartitionCursor {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly leader: number;
  next: bigint;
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

  let cursors: readonly PartitionCursor[];
  try {
    consumer.topics.trackAll(...options.topics);
    cursors = await cursorsOf(consumer, options);
  } catch (error) {
    close().catch(() => undefined);
    throw error;
  }

  const readFrom = async (node: number): Promise<void> => {
    const led = cursors.filter((cursor) => cursor.leader === node);
    // The first response comes at once, and shows that the broker allows the fetch.
    for (let waitMillis = 0; !isClosed; waitMillis = limits.fetchWaitMillis) {
      const response = await consumer.fetch({
        node,
        topics: fetchTopicsOf(led),
        minBytes: 1,
        maxWaitTime: waitMillis,
        maxBytes: limits.fetchBytesMax,
      });
      options.onFetch?.();
      if (!isClosed) await processResponse(response, led, options);
    }
  };
  for (const node of new Set(cursors.map((cursor) => cursor.leader))) {
    readFrom(node).catch((error: unknown) => {
      if (!isClosed) options.onFailure(error);
    });
  }
  return { close };
}

async function cursorsOf(consumer: Consumer, options: ReaderOptions): Promise<PartitionCursor[]> {
  const metadata = await consumer.metadata({ topics: [...options.topics], forceUpdate: true });
  return options.topics.flatMap((topic) => {
    const found = metadata.topics.get(topic);
    if (found === undefined) throw new Error(`topic ${topic} does not exist`);
    return found.partitions.map(({ leader }, partition) => {
      if (leader < 0) throw new Error(`${topic}/${partition} has no leader`);
      return { topic, topicId: found.id, partition, leader, next: options.nextOffset(topic, partition) };
    });
  });
}

function fetchTopicsOf(cursors: readonly PartitionCursor[]): FetchTopics {
  const topics = new Map<string, FetchTopics[number]>();
  for (const cursor of cursors) {
    const topic = topics.get(cursor.topicId) ?? { topicId: cursor.topicId, partitions: [] };
    topics.set(cursor.topicId, topic);
    topic.partitions.push({
      partition: cursor.partition,
      fetchOffset: cursor.next,
      partitionMaxBytes: limits.fetchPartitionBytesMax,
      currentLeaderEpoch: -1,
      lastFetchedEpoch: -1,
    });
  }
  return [...topics.values()];
}

async function processResponse(
  response: FetchResponse,
  cursors: readonly PartitionCursor[],
  options: ReaderOptions,
): Promise<void> {
  for (const { topicId, partitions } of response.responses) {
    for (const { partitionIndex, highWatermark, records } of partitions) {
      const cursor = cursors.find((one) => one.topicId === topicId && one.partition === partitionIndex);
      if (cursor === undefined) continue;
      options.onEnd(cursor.topic, cursor.partition, highWatermark);
      const last = records?.at(-1);
      if (!records || !last) continue;
      const fetched = recordsOf(records, cursor.next);
      cursor.next = last.firstOffset + BigInt(last.lastOffsetDelta) + 1n;
      await options.onRecords(cursor.topic, cursor.partition, fetched, cursor.next);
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
  const proof = proofs.length === 1 ? proofs[0]?.[1] : undefined; // a repeated header is not from Atoll
  return proof ? Buffer.from(proof) : undefined;
}
