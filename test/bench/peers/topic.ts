import { randomBytes } from 'node:crypto';
import { kafkajsDriver } from '@atoll/adapters/kafka/kafkajs/kafkajs-driver.js';
import { ensureTopics } from '@atoll/adapters/kafka/topics.js';
import { shardsDefault } from '@atoll/core/events/sharding.js';

/** Creates a topic with one partition per shard, and waits until it is ready. @returns its name */
export async function createTopic(brokers: readonly string[]): Promise<string> {
  const name = `bench.${randomBytes(4).toString('hex')}`;
  const region = 'bench';
  const driver = kafkajsDriver(
    {
      driver: 'kafkajs',
      region,
      brokers: { [region]: brokers },
      shards: shardsDefault,
      clientId: region,
    },
    { brokers },
  );
  await ensureTopics(driver, [{ name, partitions: shardsDefault, replicationFactor: 1, config: {} }]).finally(
    () => driver.close(),
  );
  return name;
}
