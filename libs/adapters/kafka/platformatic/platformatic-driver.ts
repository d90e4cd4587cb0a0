import './patch-compression.js';
import { readExpanded } from '../compressed-batches.js';
import type { KafkaDriver } from '../driver.js';
import { createTopics } from './admin-client.js';
import { LeaderSender, partitionCount } from './leader-sender.js';
import { offsetRanges } from './offset-ranges.js';
import { readWithPlatformatic } from './platformatic-reader.js';
import type { KafkaSettings } from '../settings.js';

/** Driver for @platformatic/kafka 2. It reads without a consumer group. */
export function platformaticDriver({ clientId }: KafkaSettings): KafkaDriver {
  return {
    createTopics: (cluster, shapes) => createTopics(clientId, cluster, shapes),
    offsetRanges: (cluster, topics) => offsetRanges(clientId, cluster, topics),
    partitionCount: (cluster, topic) => partitionCount(clientId, cluster, topic),
    sender: (cluster, topic) => new LeaderSender(clientId, cluster, topic),
    read: (cluster, options) =>
      readExpanded(options, (expanding) => readWithPlatformatic(clientId, cluster, expanding)),
  };
}
