import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import './patch-compression.js';
import './patch-idle-timer.js';
import type * as kafkajs from 'kafkajs';
import type { Consumer, SASLOptions } from 'kafkajs';
import { loginOptionsOf, type Cluster, type ClusterSasl } from '../cluster.js';
import type { KafkaDriver } from '../driver.js';
import { readExpanded } from '../compressed-batches.js';
import { respondingFirst } from '../greet.js';
import { platformaticDriver } from '../platformatic/platformatic-driver.js';
import { readWithKafkajs } from './kafkajs-reader.js';
import { groupPrefixOf, limits, type KafkaLog, type KafkaSettings } from '../settings.js';

// Not an import: a bundler would move it above the patches, which would then have no effect.
const { Kafka, logLevel } = createRequire(import.meta.url)('kafkajs') as typeof kafkajs;

/** Retries of one call. Few, so that a failure becomes visible soon: the callers retry without limit. */
const retry = { retries: 1, initialRetryTime: 50, maxRetryTime: 200 } as const;

/**
 * Within this time before its token expires, kafkajs logs in again for each request. A broker rejects two logins in one second, so
 * the default makes the last 10 s of a token unusable.
 */
const reauthenticationMillis = 1_000;

/** Driver for kafkajs 2.2. */
export function kafkajsDriver(settings: KafkaSettings, cluster: Cluster): KafkaDriver {
  const client = (cluster: Cluster): kafkajs.Kafka => {
    const { tls, sasl } = loginOptionsOf(cluster, saslOf);
    return new Kafka({
      clientId: settings.clientId,
      brokers: [...cluster.brokers],
      ...(tls === undefined ? {} : { ssl: tls }),
      ...(sasl === undefined ? {} : { sasl }),
      connectionTimeout: limits.connectMillisMax,
      requestTimeout: limits.requestMillisMax,
      reauthenticationThreshold: reauthenticationMillis,
      retry,
      logLevel: logLevel.WARN,
      logCreator: () => (entry) =>
        logClientMessage(settings.log, entry.namespace, entry.log.message, entry.log['error']),
    });
  };

  const platformatic = platformaticDriver(settings, cluster);
  return {
    ...platformatic,
    async read(options) {
      // kafkajs cannot subscribe to such a topic.
      if (options.hasFailedPartition === true) return platformatic.read(options);
      const consumer: Consumer = client(
        await respondingFirst({ ...cluster, ...cluster.renewed?.() }),
      ).consumer({
        // A new group for each reader: it shares no partitions and does not wait for the session of an earlier member.
        groupId: groupPrefixOf(settings) + randomUUID(),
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
      return readExpanded(options, (expanding) => readWithKafkajs(consumer, expanding));
    },
  };
}

/** The type of kafkajs is a union with one variant per mechanism, so it needs a cast. */
function saslOf(sasl: ClusterSasl): SASLOptions {
  if (sasl.mechanism !== 'oauthbearer') return sasl as SASLOptions;
  return { mechanism: sasl.mechanism, oauthBearerProvider: async () => ({ value: sasl.token }) };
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
