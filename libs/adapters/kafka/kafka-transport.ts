import { assert } from '@atoll/core/encoding/assert.js';
import {
  topicOf,
  TransportUnavailable,
  type IncomingRecord,
  type OutgoingRecord,
  type Subscription,
  type Transport,
} from '@atoll/engine/ports/transport.js';
import type { Cluster } from './cluster.js';
import type { KafkaDriver, OffsetRange } from './driver.js';
import { messageOf } from './error-message.js';
import { loadDriver } from './load-driver.js';
import { ProducerConnection } from './producer-connection.js';
import { limits, type KafkaLog, type KafkaSettings } from './settings.js';
import { KafkaSubscription, type StartOffsets } from './subscription.js';
import {
  controlTopicOf,
  controlTopicShape,
  ensureTopics,
  eventTopicShape,
  PartitionMismatch,
} from './topics.js';
import { withTimeout } from '../system/with-timeout.js';

/** The transport over Kafka. It connects on demand, so a process can start while clusters are down. */
export class KafkaTransport implements Transport {
  readonly #settings: KafkaSettings;
  readonly #loading: Promise<KafkaDriver>;
  #loaded: KafkaDriver | undefined;
  readonly #log: KafkaLog;
  readonly #producers = new Map<string, ProducerConnection>();
  /** Clusters whose topics exist, as far as is known. */
  readonly #prepared = new Set<string>();
  readonly #preparing = new Map<string, Promise<void>>();
  #subscription: KafkaSubscription | undefined;
  #isLocalClusterUp = false;

  constructor(settings: KafkaSettings) {
    this.#settings = settings;
    this.#clusterOf(settings.region); // asserts that it is configured
    this.#loading = loadDriver(settings).then((driver) => (this.#loaded = driver));
    this.#log = settings.log ?? (() => undefined);
  }

  /**
   * Creates the missing topics of all regions in the local cluster. If the cluster does not respond in time, this is
   * logged and the topics are created before the first record is published or read.
   *
   * @throws PartitionMismatch when a topic does not have one partition per shard
   */
  async open(): Promise<void> {
    const { region, publishMillisMax } = this.#settings;
    await this.#loading;
    try {
      await withTimeout(
        publishMillisMax ?? limits.publishMillisMax,
        'checking the topics',
        this.#prepare(region),
      );
      this.#isLocalClusterUp = true;
    } catch (error) {
      if (error instanceof PartitionMismatch) throw error;
      const message = `the local Kafka cluster does not respond: ${messageOf(error)}`;
      this.#log({ level: 'warn', message, cluster: region, cause: error });
    }
  }

  async publish(cluster: string, connection: number, records: readonly OutgoingRecord[]): Promise<void> {
    if (records.length === 0) return;
    const isLocal = cluster === this.#settings.region;
    try {
      await this.#producer(cluster, `${connection}`, this.#ownTopic).publish(records);
      if (isLocal) this.#isLocalClusterUp = true;
    } catch (error) {
      if (isLocal) this.#isLocalClusterUp = false;
      this.#prepared.delete(cluster); // the topic may have been deleted, or the cluster replaced
      throw error;
    }
  }

  async writeControlRecord(key: string, value: Uint8Array, signature: Uint8Array): Promise<void> {
    const producer = this.#producer(this.#settings.region, 'control', controlTopicOf(this.#settings.system));
    await producer.publish([{ shard: 0, key, value, proof: signature }]);
  }

  async subscribe(
    offsets: StartOffsets,
    deliver: Parameters<Transport['subscribe']>[1],
    isRestored = false,
  ): Promise<Subscription> {
    await this.#loading;
    assert(this.#subscription === undefined, 'a process has one subscription');
    const { region, readsOwnTopic } = this.#settings;
    const origins = this.#regions().filter(
      (origin) => readsOwnTopic === true || isRestored || origin !== region,
    );
    const subscription = new KafkaSubscription({
      driver: this.#driver,
      system: this.#settings.system,
      region,
      cluster: this.#clusterOf(region),
      topics: origins.map((origin) => eventTopicShape(this.#settings, origin)),
      offsets,
      isRestored,
      deliver,
      log: this.#log,
    });
    this.#subscription = subscription;
    await subscription.start();
    return {
      rewind: () => subscription.rewind(),
      stop: async () => {
        await subscription.stop();
        if (this.#subscription === subscription) this.#subscription = undefined;
      },
    };
  }

  lastOwnRecords(): Promise<readonly IncomingRecord[]> {
    return this.#lastRecordsOf(this.#ownTopic);
  }

  async lastControlRecord(): Promise<IncomingRecord | undefined> {
    return (await this.#lastRecordsOf(controlTopicOf(this.#settings.system)))[0];
  }

  async #lastRecordsOf(topic: string): Promise<readonly IncomingRecord[]> {
    const { region } = this.#settings;
    try {
      const ranges = await withTimeout(
        limits.requestMillisMax,
        `finding the end of ${topic}`,
        this.#prepare(region).then(() => this.#driver.offsetRanges(this.#clusterOf(region), [topic])),
      );
      return await this.#readLastRecords(topic, ranges);
    } catch (cause) {
      throw new TransportUnavailable(`cluster ${region}: ${messageOf(cause)}`, { cause });
    }
  }

  async #readLastRecords(topic: string, ranges: readonly OffsetRange[]): Promise<readonly IncomingRecord[]> {
    const origin = this.#settings.region;
    const count = ranges.filter(({ earliest, end }) => end > earliest).length;
    if (count === 0) return [];
    const next = new Map(
      ranges.map(({ partition, earliest, end }) => [partition, end > earliest ? end - 1n : end]),
    );
    const found = new Map<number, IncomingRecord>();
    const all = Promise.withResolvers<void>();
    const reading = this.#driver.read(this.#clusterOf(origin), {
      topics: [topic],
      nextOffset: (_topic, partition) => next.get(partition) ?? 0n,
      onRecords: async (_topic, partition, [first]) => {
        if (first === undefined || found.has(partition)) return;
        const { value, proof, offset } = first;
        found.set(partition, { origin, shard: partition, value, proof, offset: String(offset) });
        if (found.size === count) all.resolve();
      },
      onEnd: () => undefined,
      onFailure: all.reject,
    });
    reading.catch(all.reject);
    try {
      await withTimeout(limits.openMillisMax, `reading the end of ${topic}`, all.promise);
    } finally {
      // Not awaited: a cluster that does not respond also delays this.
      reading.then((reader) => reader.close()).catch(() => undefined);
    }
    return [...found.values()];
  }

  isConnected(): boolean {
    return this.#subscription?.isReading ?? this.#isLocalClusterUp;
  }

  isBehind(origin: string, shard: number): boolean {
    return this.#subscription?.isBehind(origin, shard) ?? true;
  }

  /** Size of the records that are fetched and not delivered yet. */
  get bufferedBytes(): number {
    return this.#subscription?.bufferedBytes ?? 0;
  }

  async close(): Promise<void> {
    const producers = [...this.#producers.values()];
    await Promise.all([this.#subscription?.stop(), ...producers.map((producer) => producer.close())]);
    this.#producers.clear();
  }

  #producer(cluster: string, connection: string, topic: string): ProducerConnection {
    const key = `${cluster}/${connection}`;
    let producer = this.#producers.get(key);
    if (producer === undefined) {
      producer = new ProducerConnection({
        cluster,
        topic,
        publishMillisMax: this.#settings.publishMillisMax ?? limits.publishMillisMax,
        ensureTopic: () => this.#prepare(cluster),
        openSender: () => this.#driver.sender(this.#clusterOf(cluster)),
      });
      this.#producers.set(key, producer);
    }
    return producer;
  }

  /** Creates the topics of a cluster, once until a request to it fails. Concurrent callers share one attempt. */
  #prepare(cluster: string): Promise<void> {
    if (this.#prepared.has(cluster)) return Promise.resolve();
    const current = this.#preparing.get(cluster);
    if (current !== undefined) return current;
    const preparing = this.#createTopics(cluster).then(
      () => {
        this.#preparing.delete(cluster);
        this.#prepared.add(cluster);
      },
      (cause: unknown) => {
        this.#preparing.delete(cluster);
        if (cause instanceof PartitionMismatch)
          this.#log({ level: 'error', message: cause.message, cluster, cause });
        throw cause;
      },
    );
    this.#preparing.set(cluster, preparing);
    return preparing;
  }

  /**
   * The local cluster gets the topics of all regions, another cluster only the topic of this region. So a region can
   * publish to a peer that has not started yet.
   */
  async #createTopics(cluster: string): Promise<void> {
    await this.#loading;
    const isLocal = cluster === this.#settings.region;
    const origins = isLocal ? this.#regions() : [this.#settings.region];
    const shapes = origins.map((origin) => eventTopicShape(this.#settings, origin));
    if (isLocal) shapes.push(controlTopicShape(this.#settings));
    return ensureTopics(this.#driver, this.#clusterOf(cluster), shapes);
  }

  get #ownTopic(): string {
    return topicOf(this.#settings.region, this.#settings.system);
  }

  get #driver(): KafkaDriver {
    assert(this.#loaded !== undefined, 'the driver is loaded before topics are prepared or read');
    return this.#loaded;
  }

  #regions(): readonly string[] {
    return Object.keys(this.#settings.brokers);
  }

  #clusterOf(region: string): Cluster {
    const brokers = this.#settings.brokers[region];
    assert(brokers !== undefined, `the brokers of region ${region} are configured`);
    return { brokers, ...this.#settings.security?.[region] };
  }
}
