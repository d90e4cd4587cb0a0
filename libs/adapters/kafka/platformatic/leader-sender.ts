import { setImmediate } from 'node:timers/promises';
import { ProtocolError } from '@platformatic/kafka';
import type { Cluster } from '../cluster.js';
import { asBuffer, headerOf, type Sender, type SentRecord } from '../driver.js';
import { limits } from '../settings.js';
import { checkPartitions } from '../topics.js';
import { AdminClient, codeName, type Broker } from './admin-client.js';
import { partitionsOf } from './offset-ranges.js';

/** By partition; `undefined` while it has no leader. */
type Leaders = ReadonlyMap<number, Broker | undefined>;

/** The leaders have changed since they were asked for. */
const outdatedCodes = ['NOT_LEADER_OR_FOLLOWER', 'UNKNOWN_TOPIC_OR_PARTITION', 'FENCED_LEADER_EPOCH'];

/**
 * Sends one request to each leader, for both drivers. The producers of the libraries do not say which partitions have accepted their
 * records, and they fail for a whole topic while one partition has no leader.
 */
export class LeaderSender implements Sender {
  private readonly client: AdminClient;
  private known: { readonly leaders: Promise<Leaders>; readonly untilMillis: number } | undefined;

  constructor(
    clientId: string,
    cluster: Cluster,
    private readonly topic: string,
  ) {
    this.client = new AdminClient(clientId, cluster);
  }

  async send(records: readonly SentRecord[], mayRetry = true): Promise<ReadonlyMap<number, Promise<void>>> {
    // The responses to the clients of these events go first.
    await setImmediate();
    const asked = this.leaders();
    const leaders = await asked;
    // The topic may have been created again with fewer partitions.
    const partitions = records.reduce((count, { shard }) => Math.max(count, shard + 1), 0);
    checkPartitions({ name: this.topic, partitions }, leaders.size);
    const results = new Map<number, Promise<void>>();
    for (const [leader, ofLeader] of Map.groupBy(records, ({ shard }) => leaders.get(shard))) {
      const response = leader && this.produce(leader, ofLeader);
      const resultOf = async (partition: number, ofPartition: readonly SentRecord[]): Promise<void> => {
        const result = (await response)?.find(({ index }) => index === partition);
        if (result?.errorCode === 0) return;
        if (mayRetry && (!result || outdatedCodes.includes(codeName(result.errorCode)))) {
          if (this.known?.leaders === asked) this.known = undefined;
          return (await this.send(ofPartition, false)).get(partition);
        }
        const name = `partition ${partition} of ${this.topic}`;
        if (!result) throw new Error(`${name} has no leader`);
        throw new Error(`${name} rejects records`, {
          cause: new ProtocolError(result.errorCode, result.errorMessage),
        });
      };
      for (const [partition, ofPartition] of Map.groupBy(ofLeader, ({ shard }) => shard))
        results.set(partition, resultOf(partition, ofPartition));
    }
    return results;
  }

  close(): Promise<void> {
    return this.client.close();
  }

  private leaders(): Promise<Leaders> {
    const now = performance.now();
    if (!this.known || now >= this.known.untilMillis)
      this.known = {
        leaders: leadersOf(this.client, this.topic),
        untilMillis: now + limits.metadataMillisMax,
      };
    return this.known.leaders;
  }

  private produce(leader: Broker, records: readonly SentRecord[]) {
    const messages = records.map((record) => {
      const [name, value] = headerOf(record);
      return {
        topic: this.topic,
        partition: record.shard,
        key: Buffer.from(record.key),
        value: asBuffer(record.value),
        headers: new Map([[Buffer.from(name), value]]),
      };
    });
    return this.client.produce(leader, messages);
  }
}

/** See `KafkaDriver.partitionCount`. */
export function partitionCount(clientId: string, cluster: Cluster, topic: string): Promise<number> {
  return AdminClient.use(clientId, cluster, async (admin) => (await leadersOf(admin, topic)).size);
}

async function leadersOf(client: AdminClient, topic: string): Promise<Leaders> {
  return new Map((await partitionsOf(client, [topic])).map(({ partition, leader }) => [partition, leader]));
}
