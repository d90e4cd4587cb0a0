import type { Consumer, EachBatchPayload, IHeaders, KafkaMessage } from 'kafkajs';
import { proofHeader, type FetchedRecord, type Reader, type ReaderOptions } from '../driver.js';

/** Interval of heartbeats to the group coordinator while a batch waits for room. */
const heartbeatMillis = 5000;

/**
 * kafkajs can read only in a consumer group. This group has one member and never commits offsets: after each join, the
 * consumer seeks to the offsets of the subscription before its first fetch.
 */
export async function readWithKafkajs(consumer: Consumer, options: ReaderOptions): Promise<Reader> {
  let isClosed = false;
  let signalClose: () => void = () => undefined;
  const closing = new Promise<void>((resolve) => (signalClose = resolve));
  const close = async (): Promise<void> => {
    isClosed = true;
    signalClose();
    await consumer.disconnect();
  };

  consumer.on(consumer.events.FETCH, () => options.onFetch?.());
  const joined = new Promise<void>((resolve, reject) => {
    consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
      // kafkajs emits this event synchronously, before the first fetch.
      for (const [topic, partitions] of Object.entries(payload.memberAssignment)) {
        for (const partition of partitions as readonly number[]) moveTo(consumer, options, topic, partition);
      }
      resolve();
    });
    consumer.on(consumer.events.CRASH, ({ payload }) => {
      reject(payload.error);
      if (!isClosed) options.onFailure(payload.error);
    });
  });

  try {
    await consumer.connect();
    await consumer.subscribe({ topics: [...options.topics], fromBeginning: true });
    await consumer.run({
      autoCommit: false,
      eachBatch: (payload) =>
        isClosed ? Promise.resolve() : processBatch(consumer, payload, options, closing),
    });
    await joined;
  } catch (error) {
    close().catch(() => undefined);
    throw error;
  }
  return { close };
}

/** The group has all partitions. Those that the subscription does not read are paused. */
function moveTo(consumer: Consumer, options: ReaderOptions, topic: string, partition: number): void {
  const offset = options.nextOffset(topic, partition);
  if (offset === undefined) consumer.pause([{ topic, partitions: [partition] }]);
  else consumer.seek({ topic, partition, offset: String(offset) });
}

async function processBatch(
  consumer: Consumer,
  payload: EachBatchPayload,
  options: ReaderOptions,
  closing: Promise<void>,
): Promise<void> {
  const { topic, partition, messages } = payload.batch;
  if (payload.isStale()) return; // fetched before a seek
  const next = BigInt(payload.batch.lastOffset()) + 1n;
  options.onEnd(topic, partition, BigInt(payload.batch.highWatermark));
  const room = options.onRecords(topic, partition, messages.map(fetchedRecord), next);
  let isWaiting = true;
  const settled = Promise.race([room, closing]).then(() => void (isWaiting = false));
  while (isWaiting) {
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<void>((resolve) => (timer = setTimeout(resolve, heartbeatMillis)));
    await Promise.race([settled, timeout]);
    clearTimeout(timer);
    if (isWaiting) await payload.heartbeat();
  }
  if (options.nextOffset(topic, partition) !== next) moveTo(consumer, options, topic, partition);
}

function fetchedRecord(message: KafkaMessage): FetchedRecord {
  return {
    offset: BigInt(message.offset),
    // A null value is not from Atoll. The receiver counts and drops the record.
    value: Buffer.from(message.value ?? []),
    proof: proofOf(message.headers),
  };
}

function proofOf(headers: IHeaders | undefined): Uint8Array | undefined {
  const proof = headers?.[proofHeader];
  if (Array.isArray(proof)) return undefined; // a duplicate header is not from Atoll
  return proof === undefined ? undefined : Buffer.from(proof as Buffer);
}
