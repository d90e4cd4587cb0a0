import { ProtocolError } from '@platformatic/kafka';
import type { Cluster } from '../cluster.js';
import type { Reader, ReaderOptions } from '../driver.js';
import { limits } from '../settings.js';
import { ClusterClient, type Broker, type FetchTopics } from '../client/cluster-client.js';
import { decodeBatches } from '../client/decode-batches.js';
import type { FetchResponse } from '../client/fetch-response.js';
import { partitionsOf, type LedPartition } from '../client/offset-ranges.js';
import { nextTurn } from '../../system/next-turn.js';

interface Partition extends LedPartition {
  readonly leader: Broker;
}

/**
 * Fetches from the leaders of the partitions, with one request in flight per leader and no consumer group.
 * Any error ends the reader; the next one asks for the leaders and offsets again. The library's consumer
 * fails for all partitions while one has no leader.
 */
export async function readWithPlatformatic(
  clientId: string,
  cluster: Cluster,
  options: ReaderOptions,
): Promise<Reader> {
  const client = new ClusterClient(clientId, cluster);
  let isClosed = false;
  const close = async (): Promise<void> => {
    isClosed = true;
    await client.close();
  };

  let partitions: readonly Partition[];
  try {
    partitions = await partitionsToRead(client, options);
  } catch (error) {
    close().catch(() => undefined);
    throw error;
  }

  const leaders = new Set(partitions.map(({ leader }) => leader));
  // The responses of some brokers must not hide that each fetch from another broker fails.
  const unanswered = new Set(leaders);
  const readFrom = async (node: Broker): Promise<void> => {
    const led = new Map(
      partitions
        .filter(({ leader }) => leader === node)
        .map((one) => [keyOf(one.topicId, one.partition), one]),
    );
    // The first response comes at once, and shows that the broker allows the fetch.
    for (let waitMillis = 0; !isClosed; waitMillis = limits.fetchWaitMillis) {
      const topics = fetchTopicsOf(led.values(), options);
      if (topics.length === 0) return void unanswered.delete(node);
      const response = await client.fetch(node, topics, waitMillis, limits.fetchBytesMax);
      rejectErrors(response);
      unanswered.delete(node);
      if (unanswered.size === 0) options.onFetch?.();
      await processResponse(response, led, options, () => isClosed);
    }
  };
  for (const node of leaders) {
    readFrom(node).catch((error: unknown) => {
      if (!isClosed) options.onFailure(error);
    });
  }
  return { close };
}

/**
 * Lists the partitions to read, sorted by shard. The events of one shard depend on each other, so its
 * partitions are read together.
 */
async function partitionsToRead(client: ClusterClient, options: ReaderOptions): Promise<Partition[]> {
  const partitions: Partition[] = [];
  for (const led of await partitionsOf(client, options.topics)) {
    const { topic, topicId, partition, leader } = led;
    if (options.nextOffset(topic, partition) === undefined) continue;
    if (!leader) throw new Error(`partition ${partition} of ${topic} has no leader`);
    partitions.push({ ...led, topicId: await client.fetchIdOf(leader, topic, topicId), leader });
  }
  return partitions.sort((a, b) => a.partition - b.partition);
}

function rejectErrors({ errorCode, partitions }: FetchResponse): void {
  const code = errorCode || partitions.find((partition) => partition.errorCode !== 0)?.errorCode;
  if (code) throw new Error('a broker rejected a fetch', { cause: new ProtocolError(code, null) });
}

function keyOf(topicId: string, partition: number): string {
  return `${topicId}/${partition}`;
}

/** Keeps the order, in which the broker fills its response. So a topic can occur several times. */
function fetchTopicsOf(partitions: Iterable<Partition>, options: ReaderOptions): FetchTopics {
  const topics: FetchTopics = [];
  for (const { topic, topicId, partition, leaderEpoch } of partitions) {
    const fetchOffset = options.nextOffset(topic, partition);
    if (fetchOffset === undefined) continue;
    if (topics.at(-1)?.topicId !== topicId) topics.push({ topicId, partitions: [] });
    topics.at(-1)?.partitions.push({
      partition,
      fetchOffset,
      partitionMaxBytes: limits.fetchPartitionBytesMax,
      // Without the epoch, a former leader would keep responding as a follower, which gets records late.
      currentLeaderEpoch: leaderEpoch,
      lastFetchedEpoch: -1,
    });
  }
  return topics;
}

/**
 * Moves each partition with records to the end of `led`. Otherwise the backlog of the first ones would fill
 * every response.
 */
async function processResponse(
  response: FetchResponse,
  led: Map<string, Partition>,
  options: ReaderOptions,
  isClosed: () => boolean,
): Promise<void> {
  for (const { topicId, partition, highWatermark, batches } of response.partitions) {
    const key = keyOf(topicId, partition);
    const found = led.get(key);
    const from = found && options.nextOffset(found.topic, partition);
    if (isClosed() || found === undefined || from === undefined) continue;
    options.onEnd(found.topic, partition, highWatermark);
    for (const { records, next, hasUnreadable, isFull } of decodeBatches(batches, from)) {
      led.delete(key);
      led.set(key, found);
      if (hasUnreadable) options.onUnreadable?.();
      await options.onRecords(found.topic, partition, records, next);
      if (isFull) await nextTurn(); // requests are answered between two chunks
      if (isClosed() || options.nextOffset(found.topic, partition) !== next) break;
    }
  }
}
