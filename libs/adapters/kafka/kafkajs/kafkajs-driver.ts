import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import './patch-checksum.js';
import './patch-compression.js';
import './patch-idle-timer.js';
import type * as kafkajs from 'kafkajs';
import type { Admin, Consumer, Producer, SASLOptions } from 'kafkajs';
import { kafkaPrefixOf, type OutgoingRecord } from '@atoll/engine/ports/transport.js';
import { tlsOptionsOf, type Cluster, type ClusterSasl } from '../cluster.js';
import { withTimeout } from '../../system/with-timeout.js';
import {
  asBuffer,
  proofHeader,
  type KafkaDriver,
  type OffsetRange,
  type Sender,
  type TopicShape,
} from '../driver.js';
import { readWithKafkajs } from './kafkajs-reader.js';
import { limits, type KafkaLog, type KafkaSettings } from '../settings.js';
import { checkPartitions } from '../topics.js';

// Not an import: a bundler would move it above the patches, which would then have no effect.
const { CompressionTypes, Kafka, logLevel, Partitioners } = createRequire(import.meta.url)(
  'kafkajs',
) as typeof kafkajs;

/** Retries of one call. Few, so that a failure becomes visible soon: the callers retry without limit. */
const retry = { retries: 1, initialRetryTime: 50, maxRetryTime: 200 } as const;

/** Driver for kafkajs 2.2. */
export function kafkajsDriver(settings: KafkaSettings): KafkaDriver {
  const client = ({ brokers, tls, sasl }: Cluster): kafkajs.Kafka =>
    new Kafka({
      clientId: settings.clientId,
      brokers: [...brokers],
      ...(tls === undefined ? {} : { ssl: tlsOptionsOf(tls) }),
      ...(sasl === undefined ? {} : { sasl: saslOf(sasl) }),
      connectionTimeout: limits.connectMillisMax,
      requestTimeout: limits.requestMillisMax,
      retry,
      logLevel: logLevel.WARN,
      logCreator: () => (entry) =>
        logClientMessage(settings.log, entry.namespace, entry.log.message, entry.log['error']),
    });

  return {
    createTopics: (cluster, shapes) => asAdmin(client(cluster), (admin) => createTopics(admin, shapes)),
    offsetRanges: (cluster, topics) => asAdmin(client(cluster), (admin) => offsetRanges(admin, topics)),
    sender: (cluster) => new KafkajsSender(client(cluster)),
    read(cluster, options) {
      const consumer: Consumer = client(cluster).consumer({
        // A new group for each reader: it shares no partitions and does not wait for the session of an earlier member.
        groupId: `${kafkaPrefixOf(settings.system)}${settings.region}.${randomUUID()}`,
        sessionTimeout: 60_000,
        rebalanceTimeout: limits.openMillisMax,
        heartbeatInterval: 10_000,
        metadataMaxAge: limits.metadataMillisMax,
        minBytes: 1,
        maxWaitTimeInMs: 500, // not longer, because closing the consumer waits for the response
        maxBytes: limits.fetchBytesMax,
        maxBytesPerPartition: limits.fetchPartitionBytesMax,
        allowAutoTopicCreation: false,
        // The subscription opens another consumer at once, so a failed one does not restart.
        retry: { ...retry, restartOnFailure: () => Promise.resolve(false) },
      });
      return readWithKafkajs(consumer, options);
    },
  };
}

/** The type of kafkajs is a union with one member per mechanism, so it needs a cast. */
function saslOf({ mechanism, username, password }: ClusterSasl): SASLOptions {
  return { mechanism, username, password } as SASLOptions;
}

/** Level debug, because kafkajs logs each lost connection as an error. The callers log what matters. */
function logClientMessage(
  log: KafkaLog | undefined,
  namespace: string,
  message: string,
  error: unknown,
): void {
  log?.({ level: 'debug', message: `kafkajs ${namespace}: ${message}`, cause: error });
}

async function asAdmin<T>(kafka: kafkajs.Kafka, work: (admin: Admin) => Promise<T>): Promise<T> {
  const admin = kafka.admin();
  try {
    await admin.connect();
    return await work(admin);
  } finally {
    void withTimeout(limits.closeMillisMax, 'closing an admin client', admin.disconnect()).catch(
      () => undefined,
    );
  }
}

async function createTopics(admin: Admin, shapes: readonly TopicShape[]): Promise<boolean> {
  const existing = new Set(await admin.listTopics());
  const missing = shapes.filter((shape) => !existing.has(shape.name));
  if (missing.length > 0) {
    // Another process may have created them meanwhile. The check below reads the result.
    await admin.createTopics({
      // kafkajs would fail if the broker does not know the topics yet.
      waitForLeaders: false,
      topics: missing.map((shape) => ({
        topic: shape.name,
        numPartitions: shape.partitions,
        replicationFactor: shape.replicationFactor,
        configEntries: Object.entries(shape.config).map(([name, value]) => ({ name, value })),
      })),
    });
    await waitUntilListed(admin, missing);
  }
  const { topics } = await admin.fetchTopicMetadata({ topics: shapes.map((shape) => shape.name) });
  for (const shape of shapes) {
    const found = topics.find((topic) => topic.name === shape.name);
    if (found === undefined) throw new Error(`topic ${shape.name} is not available yet`);
    checkPartitions(shape, found.partitions.length);
  }
  return missing.length > 0;
}

const listAttemptsMax = 40;
const listRetryMillis = 50;

/** The controller confirms a new topic a moment before the brokers know it. */
async function waitUntilListed(admin: Admin, shapes: readonly TopicShape[]): Promise<void> {
  for (let attempt = 1; attempt <= listAttemptsMax; attempt += 1) {
    const listed = new Set(await admin.listTopics());
    if (shapes.every(({ name }) => listed.has(name))) return;
    await sleep(listRetryMillis);
  }
}

async function offsetRanges(admin: Admin, topics: readonly string[]): Promise<OffsetRange[]> {
  const perTopic = await Promise.all(
    topics.map(async (topic) =>
      (await admin.fetchTopicOffsets(topic)).map(({ partition, low, high }) => ({
        topic,
        partition,
        earliest: BigInt(low),
        end: BigInt(high),
      })),
    ),
  );
  return perTopic.flat();
}

class KafkajsSender implements Sender {
  readonly #producer: Producer;
  #connection: Promise<void> | undefined;

  constructor(kafka: kafkajs.Kafka) {
    this.#producer = kafka.producer({
      allowAutoTopicCreation: false,
      createPartitioner: Partitioners.DefaultPartitioner, // unused, but avoids a warning: each record has its partition
      idempotent: false, // receivers order and deduplicate events
      metadataMaxAge: limits.metadataMillisMax,
      retry,
    });
  }

  async send(topic: string, records: readonly OutgoingRecord[]): Promise<void> {
    this.#connection ??= this.#producer.connect();
    await this.#connection;
    await this.#producer.send({
      topic,
      acks: -1,
      timeout: limits.requestMillisMax,
      compression: CompressionTypes.None,
      messages: records.map((record) => ({
        partition: record.shard,
        key: record.key,
        value: asBuffer(record.value),
        headers: { [proofHeader]: asBuffer(record.proof) },
      })),
    });
  }

  close(): Promise<void> {
    return this.#producer.disconnect();
  }
}
