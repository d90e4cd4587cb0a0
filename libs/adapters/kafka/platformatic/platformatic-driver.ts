import { randomUUID } from 'node:crypto';
import './patch-compression.js';
import { Consumer, ListOffsetTimestamps } from '@platformatic/kafka';
import type { Cluster } from '../cluster.js';
import { readExpanded } from '../compressed-batches.js';
import type { KafkaDriver, OffsetRange } from '../driver.js';
import { createTopics } from './admin-client.js';
import { andClose, clientOptions, ignoreLateErrors } from './client-options.js';
import { LeaderSender, partitionCount } from './leader-sender.js';
import { readWithPlatformatic } from './platformatic-reader.js';
import { groupPrefixOf, type KafkaSettings } from '../settings.js';

/** Driver for @platformatic/kafka 2. It reads without a consumer group. */
export function platformaticDriver(settings: KafkaSettings): KafkaDriver {
  const { clientId } = settings;
  /** The client requires a group id, but never joins the group. */
  const consumer = (cluster: Cluster): Consumer =>
    ignoreLateErrors(
      new Consumer({ ...clientOptions(clientId, cluster), groupId: groupPrefixOf(settings) + randomUUID() }),
    );

  return {
    createTopics: (cluster, shapes) => createTopics(clientId, cluster, shapes),
    offsetRanges(cluster, topics) {
      const client = consumer(cluster);
      return andClose(client, () => offsetRanges(client, topics));
    },
    partitionCount: (cluster, topic) => partitionCount(clientId, cluster, topic),
    sender: (cluster, topic) => new LeaderSender(clientId, cluster, topic),
    read: (cluster, options) =>
      readExpanded(options, (expanding) => readWithPlatformatic(consumer(cluster), expanding)),
  };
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
