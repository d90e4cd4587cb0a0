import { setImmediate } from 'node:timers/promises';
import { ProtocolError } from '@platformatic/kafka';
import { asBuffer, headerOf, type Sender, type SentRecord } from '../driver.js';
import { checkPartitions } from '../topics.js';
import { codeName, type AdminClient, type Broker } from './admin-client.js';
import { partitionsOf } from './offset-ranges.js';

/** The leaders have changed since they were asked for. */
const outdatedCodes = ['NOT_LEADER_OR_FOLLOWER', 'UNKNOWN_TOPIC_OR_PARTITION', 'FENCED_LEADER_EPOCH'];

/**
 * Sends one request to each leader, for both drivers. The producers of the libraries do not say which partitions have accepted their
 * records, and they fail for a whole topic while one partition has no leader.
 */
export class LeaderSender implements Sender {
  /** By partition. A partition that has failed has no entry, so only its own next request waits for the leaders. */
  private leaders = new Map<number, Broker | undefined>();
  private finding: Promise<number> | undefined;

  constructor(
    private readonly client: AdminClient,
    private readonly topic: string,
  ) {}

  async send(records: readonly SentRecord[], mayRetry = true): Promise<ReadonlyMap<number, Promise<void>>> {
    // The responses to the clients of these events go first.
    await setImmediate();
    if (records.some(({ shard }) => !this.leaders.get(shard))) {
      this.finding ??= this.findLeaders().finally(() => (this.finding = undefined));
      // The topic may have been created again with fewer partitions.
      const partitions = records.reduce((count, { shard }) => Math.max(count, shard + 1), 0);
      checkPartitions({ name: this.topic, partitions }, await this.finding);
    }
    const { leaders } = this;
    const results = new Map<number, Promise<void>>();
    for (const [leader, ofLeader] of Map.groupBy(records, ({ shard }) => leaders.get(shard))) {
      const response = leader && this.produce(leader, ofLeader);
      response?.catch(() => ofLeader.forEach(({ shard }) => leaders.delete(shard)));
      const resultOf = async (partition: number, ofPartition: readonly SentRecord[]): Promise<void> => {
        const result = (await response)?.find(({ index }) => index === partition);
        if (result?.errorCode === 0) return;
        leaders.delete(partition);
        if (mayRetry && (!result || outdatedCodes.includes(codeName(result.errorCode))))
          return (await this.send(ofPartition, false)).get(partition);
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

  /** @returns the number of partitions */
  private async findLeaders(): Promise<number> {
    const partitions = await partitionsOf(this.client, [this.topic]);
    this.leaders = new Map(partitions.map(({ partition, leader }) => [partition, leader]));
    return partitions.length;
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
