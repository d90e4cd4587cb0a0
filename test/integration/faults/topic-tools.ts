import { readdirSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { Kafka, logLevel, Partitioners, type KafkaMessage } from 'kafkajs';
import '@atoll/adapters/kafka/kafkajs/patch-idle-timer.js';
import pg from 'pg';
import { timingDefault } from '@atoll/engine/ports/limits.js';
import { topicOf } from '@atoll/engine/ports/transport.js';
import type { FaultHarness } from './fault-harness.js';
import { until } from '../until.js';

/** Client of a region's Kafka cluster. */
export function clusterOf({ stack }: FaultHarness, region: string): Kafka {
  const brokers = [...stack.region(region).kafkaBrokers];
  return new Kafka({
    clientId: 'fault-harness',
    brokers,
    logLevel: logLevel.NOTHING,
    retry: { retries: 10 },
  });
}

interface Record {
  readonly partition: number;
  readonly message: KafkaMessage;
}

/** Reads all current records of a topic. */
async function readTopic(cluster: Kafka, topic: string): Promise<readonly Record[]> {
  const admin = cluster.admin();
  await admin.connect();
  const offsets = await admin.fetchTopicOffsets(topic);
  await admin.disconnect();
  const ends = new Map(
    offsets.filter(({ low, high }) => low !== high).map(({ partition, high }) => [partition, BigInt(high)]),
  );
  const records: Record[] = [];
  if (ends.size === 0) return records;
  const { promise: whole, resolve } = Promise.withResolvers<void>();
  // `disconnect` waits for the fetch in progress.
  const consumer = cluster.consumer({ groupId: `fault-harness-${Math.random()}`, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    async eachMessage({ partition, message }) {
      const end = ends.get(partition);
      if (end === undefined) return;
      records.push({ partition, message });
      if (BigInt(message.offset) + 1n >= end) ends.delete(partition);
      if (ends.size === 0) resolve();
    },
  });
  await whole;
  await consumer.disconnect();
  return records;
}

/** Publishes every record of a region's topic again. Returns the number of records. */
export async function republishTopic(
  harness: FaultHarness,
  { cluster, origin, times }: { readonly cluster: string; readonly origin: string; readonly times: number },
): Promise<number> {
  const kafka = clusterOf(harness, cluster);
  const topic = topicOf(origin);
  const records = await readTopic(kafka, topic);
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  for (let time = 0; time < times; time += 1) {
    for (let from = 0; from < records.length; from += 500) {
      const messages = records.slice(from, from + 500).map(({ partition, message }) => ({
        partition,
        key: message.key,
        value: message.value,
        ...(message.headers ? { headers: message.headers } : {}),
      }));
      await producer.send({ topic, messages });
    }
  }
  await producer.disconnect();
  return records.length;
}

const otherConnections = `
  select pid from pg_stat_activity
  where datname = current_database() and pid <> pg_backend_pid() and backend_type = 'client backend'`;

const leasedShards = `
  select 1 from atoll.shard_owner where lease_until > clock_timestamp()
  union all
  select 1 from atoll.process where last_seen > clock_timestamp() - make_interval(secs => $1::float8 / 1000)`;

/** Makes a stopped region consume every topic from the start. */
export async function resetConsumerOffsets(harness: FaultHarness, region: string): Promise<void> {
  const client = new pg.Client({ connectionString: harness.databaseUrl(region) });
  await client.connect();
  try {
    // Postgres still executes the last statements of the killed service. They could overwrite the offsets.
    await until(async () => (await client.query(otherConnections)).rowCount === 0);
    // A process skips records of shards that it does not own yet. So the old leases must end before the region starts.
    const leased = [timingDefault.leaseMillis];
    await until(async () => (await client.query(leasedShards, leased)).rowCount === 0);
    for (const origin of harness.regions.filter((other) => other !== region)) {
      await client.query(
        `insert into atoll.consumer_offset (topic, partition, resume_offset)
         select $1, partition, '0' from generate_series(0, 15) partition
         on conflict (topic, partition) do update set resume_offset = '0'`,
        [topicOf(origin)],
      );
    }
  } finally {
    await client.end();
  }
}

/** The log segment of a partition in the broker's data directory. */
export interface PartitionFile {
  bytes(): number;
  /** The broker must be stopped. */
  truncate(bytes: number): void;
}

export function partitionFile(
  harness: FaultHarness,
  partition: { region: string; origin: string; shard: number },
): PartitionFile {
  const root = join(harness.dataDirectory(partition.region), 'kafka');
  const folder = `${topicOf(partition.origin)}-${partition.shard}`;
  const files = readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.includes(`${folder}/`) && path.endsWith('.log'))
    .toSorted();
  const last = files.at(-1);
  if (last === undefined) throw new Error(`the broker of ${partition.region} has no ${folder}`);
  const path = join(root, last);
  return { bytes: () => statSync(path).size, truncate: (bytes) => truncateSync(path, bytes) };
}
