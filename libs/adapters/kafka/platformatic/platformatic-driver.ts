import { randomUUID } from 'node:crypto';
import './patch-compression.js';
import {
  Admin,
  Consumer,
  findErrorBy,
  ListOffsetTimestamps,
  ProduceAcks,
  Producer,
  type BaseOptions,
} from '@platformatic/kafka';
import { kafkaPrefixOf, type OutgoingRecord } from '@atoll/engine/ports/transport.js';
import { hasNames, tlsOptionsOf, type Cluster } from '../cluster.js';
import { withTimeout } from '../../system/with-timeout.js';
import {
  asBuffer,
  proofHeader,
  type KafkaDriver,
  type OffsetRange,
  type Sender,
  type TopicShape,
} from '../driver.js';
import { readWithPlatformatic } from './platformatic-reader.js';
import { limits, type KafkaSettings } from '../settings.js';
import { checkPartitions } from '../topics.js';

/** Brokers learn of a new topic a moment after the controller has created it. */
const metadataRetries = 20;

const proofHeaderKey = Buffer.from(proofHeader);

/** Driver for @platformatic/kafka 2. It reads without a consumer group. */
export function platformaticDriver(settings: KafkaSettings): KafkaDriver {
  const options = (cluster: Cluster): BaseOptions => ({
    clientId: settings.clientId,
    bootstrapBrokers: [...cluster.brokers],
    ...securityOf(cluster),
    connectTimeout: limits.connectMillisMax,
    requestTimeout: limits.requestMillisMax,
    timeout: limits.requestMillisMax,
    metadataMaxAge: limits.metadataMillisMax,
    retries: 1, // few, so that a failure becomes visible soon: the callers retry without limit
    retryDelay: 50,
    autocreateTopics: false,
  });
  /** The client requires a group id, but never joins the group. */
  const consumer = (cluster: Cluster): Consumer =>
    new Consumer({
      ...options(cluster),
      groupId: `${kafkaPrefixOf(settings.system)}${settings.region}.${randomUUID()}`,
    });

  return {
    createTopics(cluster, shapes) {
      const admin = new Admin(options(cluster));
      return andClose(admin, () => createTopics(admin, shapes));
    },
    offsetRanges(cluster, topics) {
      const client = consumer(cluster);
      return andClose(client, () => offsetRanges(client, topics));
    },
    sender: (cluster) => new PlatformaticSender(new Producer({ ...options(cluster), retries: 0 })),
    read: (cluster, options) => readWithPlatformatic(consumer(cluster), options),
  };
}

const mechanisms = {
  plain: 'PLAIN',
  'scram-sha-256': 'SCRAM-SHA-256',
  'scram-sha-512': 'SCRAM-SHA-512',
} as const;

function securityOf(cluster: Cluster): Pick<BaseOptions, 'tls' | 'tlsServerName' | 'sasl'> {
  const { tls, sasl } = cluster;
  return {
    ...(tls === undefined ? {} : { tls: tlsOptionsOf(tls), tlsServerName: hasNames(cluster) }),
    ...(sasl === undefined ? {} : { sasl: { ...sasl, mechanism: mechanisms[sasl.mechanism] } }),
  };
}

async function andClose<T>(client: { close(): Promise<void> }, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } finally {
    void withTimeout(limits.closeMillisMax, 'closing a client', client.close()).catch(() => undefined);
  }
}

async function createTopics(admin: Admin, shapes: readonly TopicShape[]): Promise<boolean> {
  const existing = new Set(await admin.listTopics());
  const missing = shapes.filter(({ name }) => !existing.has(name));
  for (const shape of missing) {
    try {
      await admin.createTopics({
        topics: [{ topic: shape.name, partitions: shape.partitions, replicas: shape.replicationFactor }],
        configs: Object.entries(shape.config).map(([name, value]) => ({ name, value })),
      });
    } catch (error) {
      // Another process created it meanwhile. The check below reads the result.
      if (findErrorBy(error as Error, 'apiId', 'TOPIC_ALREADY_EXISTS') === null) throw error;
    }
  }
  const topics = shapes.map(({ name }) => name);
  const metadata = await admin.metadata({ topics, forceUpdate: true, retries: metadataRetries });
  for (const shape of shapes) {
    const found = metadata.topics.get(shape.name);
    if (found === undefined) throw new Error(`topic ${shape.name} is not available yet`);
    checkPartitions(shape, found.partitionsCount);
  }
  return missing.length > 0;
}

async function offsetRanges(consumer: Consumer, topics: readonly string[]): Promise<OffsetRange[]> {
  const names = [...topics];
  const earliest = await consumer.listOffsets({ topics: names, timestamp: ListOffsetTimestamps.EARLIEST });
  const end = await consumer.listOffsets({ topics: names, timestamp: ListOffsetTimestamps.LATEST });
  return names.flatMap((topic) =>
    (end.get(topic) ?? []).map((offset, partition) => ({
      topic,
      partition,
      earliest: earliest.get(topic)?.[partition] ?? 0n,
      end: offset,
    })),
  );
}

class PlatformaticSender implements Sender {
  readonly #producer: Producer;

  constructor(producer: Producer) {
    this.#producer = producer;
  }

  async send(topic: string, records: readonly OutgoingRecord[]): Promise<void> {
    await this.#producer.send({
      acks: ProduceAcks.ALL,
      idempotent: false, // receivers order and deduplicate events
      messages: records.map((record) => ({
        topic,
        partition: record.shard,
        key: Buffer.from(record.key),
        value: asBuffer(record.value),
        headers: new Map([[proofHeaderKey, asBuffer(record.proof)]]),
      })),
    });
  }

  close(): Promise<void> {
    return this.#producer.close(true);
  }
}
