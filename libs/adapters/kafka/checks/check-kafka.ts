import type { DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import { addressOf } from '../cluster.js';
import { clusterOf, groupPrefixOf, type KafkaSettings } from '../settings.js';
import type { TopicShape } from '../driver.js';
import { messageOf } from '../error-message.js';
import {
  ClusterClient,
  codeName,
  type Broker,
  type ClusterMetadata,
  type TopicMetadata,
} from '../client/cluster-client.js';
import { heartbeatOriginOf, type HeartbeatOrigin } from '../heartbeat-origin.js';
import { controlTopicOf, eventTopicShape, PartitionMismatch, publicTopicShape, topicsIn } from '../topics.js';
import { connectionFinding } from './connection-finding.js';
import { problemOf, type Finding } from './finding.js';
import { publicTopicFindings, topicFindings, type Permission, type TopicFacts } from './topic-findings.js';

/** The result of one check of one cluster. */
export interface ClusterReport {
  /** The same for two addresses that lead to one cluster. Absent if the cluster does not respond. */
  readonly identity?: string;
  readonly findings: readonly Finding[];
}

/**
 * Checks the clusters of all regions once, before the first start or later. It writes and creates nothing,
 * and never rejects.
 */
export async function checkKafka(settings: KafkaSettings): Promise<readonly DeploymentProblem[]> {
  const regions = Object.keys(settings.brokers);
  const reports = new Map(
    await Promise.all(regions.map(async (region) => [region, await checkCluster(settings, region)] as const)),
  );
  return regions.flatMap((region) =>
    findingsOf(region, reports)
      // The other region may not have started yet.
      .filter(({ cause }) => cause !== 'no-heartbeats')
      // A running region waits for a cluster that is down. A deployment is not ready with one.
      .map((finding) =>
        problemOf(region, finding.cause === 'unreachable' ? { ...finding, severity: 'error' } : finding),
      ),
  );
}

/** The findings of a cluster, with those that need a comparison with the other clusters. */
export function findingsOf(region: string, reports: ReadonlyMap<string, ClusterReport>): readonly Finding[] {
  const { identity, findings = [] } = reports.get(region) ?? {};
  const sharing = [...reports.keys()]
    .filter((one) => identity !== undefined && reports.get(one)?.identity === identity)
    .sort();
  if (sharing.length < 2) return findings;
  const shared: Finding = {
    cause: 'shared-cluster',
    severity: 'warning',
    problem: `the addresses of ${sharing.join(' and ')} in ATOLL_KAFKA lead to the same cluster. Events are stored there twice, and one Kafka outage affects all of these regions`,
    remedy: 'give each region a cluster of its own, and correct ATOLL_KAFKA',
  };
  const others = findings.filter(({ cause }) => cause !== 'foreign-heartbeats' && cause !== 'no-heartbeats');
  return sharing[0] === region ? [shared, ...others] : others;
}

/**
 * Checks the cluster of one region, as this region uses it. It writes and creates nothing, and never rejects.
 *
 * @param fewestPartitions by public topic: the lowest number in earlier checks, which Kafka does not keep.
 *   This check updates it
 */
export async function checkCluster(
  settings: KafkaSettings,
  region: string,
  fewestPartitions = new Map<string, number>(),
  cluster = clusterOf(settings, region),
): Promise<ClusterReport> {
  try {
    return await ClusterClient.use(settings.clientId, cluster, (client) =>
      inspect(client, settings, region, fewestPartitions),
    );
  } catch (error) {
    return { findings: [await connectionFinding(settings.clientId, cluster, error)] };
  }
}

/**
 * A topic has more partitions than there are shards if an operator has added some, which does no harm, or if
 * another region with more shards has created it. A region must not accept writes then: no other region could
 * store them.
 *
 * @throws PartitionMismatch in the second case
 */
export async function rejectOtherShardCount(settings: KafkaSettings): Promise<void> {
  const { region, shards } = settings;
  const { name } = eventTopicShape(settings, region);
  const { topics } = await asAdmin(settings, region, (client) => client.metadata([name])).catch(() => ({
    topics: [],
  }));
  const partitions = topics[0]?.partitions.length ?? 0;
  if (partitions <= shards) return;
  const rejectIn = async (client: ClusterClient): Promise<void> => {
    const { senders } = await readHeartbeats(
      client,
      settings,
      await client.metadata([controlTopicOf(settings.deployment)]),
    );
    const other = senders?.find((one) => one.region !== region && one.shardCount === partitions);
    if (!other) return;
    const { problem, remedy } = shardCountFinding(settings, other);
    throw new PartitionMismatch(`topic ${name} has ${partitions} partitions: ${problem}; ${remedy}`);
  };
  const results = await Promise.allSettled(
    Object.keys(settings.brokers).map((one) => asAdmin(settings, one, rejectIn)),
  );
  for (const result of results)
    if (result.status === 'rejected' && result.reason instanceof PartitionMismatch) throw result.reason;
}

async function asAdmin<T>(
  settings: KafkaSettings,
  region: string,
  work: (client: ClusterClient) => Promise<T>,
): Promise<T> {
  return ClusterClient.use(settings.clientId, clusterOf(settings, region), work);
}

/**
 * Checks one cluster. Only the first request has to succeed: managed services do not support all others, and
 * an unknown fact is no finding.
 */
async function inspect(
  client: ClusterClient,
  settings: KafkaSettings,
  region: string,
  fewestPartitions: Map<string, number>,
): Promise<ClusterReport> {
  const shapes = topicsIn(settings, region);
  const publishedTypes = region === settings.region ? (settings.publishedTypes ?? []) : [];
  const publicShapes = publishedTypes.map((type) => publicTopicShape(settings, type));
  const names = new Set([
    ...[...shapes, ...publicShapes].map(({ name }) => name),
    controlTopicOf(settings.deployment),
  ]);
  const metadata = await client.metadata([...names], { withPermissions: true });
  const ownTopic = eventTopicShape(settings, settings.region).name;
  // One after the other: an unsupported request ends its connection, and would fail those that wait for it.
  const addresses = await Promise.all(
    metadata.brokers.map((one) => checkAddress(client, one, metadata, ownTopic)),
  );
  const topics = await checkTopics(client, settings, { shapes, publicShapes }, metadata);
  const group = region === settings.region ? await checkGroup(client, settings) : [];
  const publicTopics = publicShapes.flatMap((shape) => checkPublicTopic(shape, metadata, fewestPartitions));
  const misdirected = addresses.filter((finding) => finding !== undefined).slice(0, 1);
  const traffic = misdirected.length > 0 ? [] : await checkTraffic(client, settings, region, metadata);
  // Clusters from one container image can have the same id.
  const mark = topicIdOf(metadata, ownTopic) ?? metadata.brokers.map(addressOf).sort().join();
  return {
    identity: `${metadata.clusterId} ${mark}`,
    findings: [...misdirected, ...topics, ...publicTopics, ...group, ...traffic],
  };
}

function checkPublicTopic(
  shape: TopicShape,
  metadata: ClusterMetadata,
  fewestPartitions: Map<string, number>,
): readonly Finding[] {
  const found = topicOf(metadata, shape.name)?.partitions.length ?? 0;
  if (found === 0) return [];
  // A topic that is created again has another id.
  const key = topicIdOf(metadata, shape.name) ?? shape.name;
  const fewest = Math.min(found, fewestPartitions.get(key) ?? found);
  fewestPartitions.set(key, fewest);
  return publicTopicFindings(shape, found, fewest);
}

/** Positions in the bits of `topicAuthorizedOperations`. */
const permissionBits = { Read: 3, Write: 4, Describe: 8 } as const;

async function checkTopics(
  client: ClusterClient,
  settings: KafkaSettings,
  { shapes: replicating, publicShapes }: Readonly<Record<'shapes' | 'publicShapes', readonly TopicShape[]>>,
  metadata: ClusterMetadata,
): Promise<readonly Finding[]> {
  const codeOf = ({ name }: TopicShape): string => codeName(topicOf(metadata, name)?.errorCode ?? 0);
  // Replication does not depend on a public topic, so one that cannot be created is no error of the cluster.
  const shapes = [
    ...replicating,
    ...publicShapes.filter((shape) => codeOf(shape) !== 'UNKNOWN_TOPIC_OR_PARTITION'),
  ];
  const withCode = (code: string): readonly TopicShape[] => shapes.filter((shape) => codeOf(shape) === code);
  const existing = withCode('NONE').map(({ name }) => name);
  // Topics are created without their settings if the cluster rejects these.
  const missing = withCode('UNKNOWN_TOPIC_OR_PARTITION').map((shape) => ({ ...shape, config: {} }));
  const configs = existing.length > 0 ? await client.configs(existing).catch(() => undefined) : undefined;
  const rejections =
    missing.length === 0
      ? []
      : await client
          .createTopics(missing, metadata, { validateOnly: true })
          .catch((error: unknown) =>
            missing.map(({ name }) => ({ topic: name, code: '', message: messageOf(error) })),
          );

  const controlTopic = controlTopicOf(settings.deployment);
  const isLocal = shapes.some(({ name }) => name === controlTopic);
  const written = [eventTopicShape(settings, settings.region).name, controlTopic];
  const facts = shapes.map((shape): TopicFacts => {
    const topic = topicOf(metadata, shape.name);
    const config = configs?.get(shape.name);
    const isPublic = publicShapes.includes(shape);
    const needed = [
      ...(isLocal && !isPublic ? ['Read' as const] : []),
      ...(isPublic || written.includes(shape.name) ? ['Write' as const] : []),
    ];
    const mayNotCreate = rejections.some((one) => one.topic === shape.name && isDenial(one.code));
    return {
      shape,
      kind: isPublic ? 'public' : shape.name === controlTopic ? 'control' : 'events',
      denied: [...(mayNotCreate ? ['Create' as const] : []), ...deniedOf(topic, needed)],
      partitions: (topic?.partitions ?? []).map(({ leaderId, replicaNodes, isrNodes }) => ({
        hasLeader: leaderId >= 0,
        replicas: replicaNodes.length,
        inSync: isrNodes.length,
      })),
      config: typeof config === 'object' ? config : isDenial(config) ? 'denied' : new Map(),
    };
  });
  const rejected = rejections.filter(({ code }) => !isDenial(code));
  const creation: Finding = {
    cause: 'creation',
    severity: 'error',
    problem: `the cluster does not create the missing topics ${rejected
      .map(({ topic }) => topic)
      .sort()
      .join(', ')}: ${rejected[0]?.message}`,
    remedy:
      'set ATOLL_KAFKA_REPLICATION_FACTOR to what the cluster allows, or create the topics as docs/operating/kafka.md describes',
  };
  return [...topicFindings(facts, metadata.brokers.length), ...(rejected.length > 0 ? [creation] : [])];
}

function isDenial(code: string | undefined): boolean {
  return code?.endsWith('_AUTHORIZATION_FAILED') === true;
}

function deniedOf(
  topic: TopicMetadata | undefined,
  needed: readonly (keyof typeof permissionBits)[],
): readonly Permission[] {
  if (!topic) return [];
  if (isDenial(codeName(topic.errorCode))) return ['Describe', ...needed];
  const has = (permission: keyof typeof permissionBits): boolean =>
    ((topic.topicAuthorizedOperations >> permissionBits[permission]) & 1) === 1;
  // The topic was described. So a cluster that does not list this permission lists none.
  return has('Describe') ? needed.filter((permission) => !has(permission)) : [];
}

/** Clients send their records to the address that a broker advertises, not to the configured one. */
async function checkAddress(
  client: ClusterClient,
  broker: Broker,
  metadata: ClusterMetadata,
  topic: string,
): Promise<Finding | undefined> {
  const there = await client.metadata([topic], { broker }).catch(() => undefined);
  const isSame =
    there !== undefined &&
    there.clusterId === metadata.clusterId &&
    topicIdOf(there, topic) === topicIdOf(metadata, topic);
  if (isSame) return undefined;
  return {
    cause: 'advertised-address',
    severity: 'error',
    problem: `broker ${broker.nodeId} advertises the address ${addressOf(broker)}, which ${there ? 'leads to another cluster' : 'cannot be reached'} from here`,
    remedy:
      "set advertised.listeners of the broker to an address that this region can reach and that is in the broker's certificate. Or use another listener in ATOLL_KAFKA",
  };
}

/** Checks that the account may join a consumer group. Only kafkajs needs one. */
async function checkGroup(client: ClusterClient, settings: KafkaSettings): Promise<readonly Finding[]> {
  const prefix = groupPrefixOf(settings);
  if (settings.driver !== 'kafkajs' || (await client.mayJoinGroup(`${prefix}check`).catch(() => true)))
    return [];
  return [
    {
      cause: 'permissions',
      severity: 'error',
      problem: `the account does not have the permission Read on the consumer groups ${prefix}*, which the driver kafkajs needs`,
      remedy: 'add the ACL as docs/operating/kafka.md describes, or set ATOLL_KAFKA_DRIVER=platformatic',
    },
  ];
}

/**
 * Finds the regions that write heartbeats to the cluster, and whether the cluster delays requests. These
 * requests come last, because a quota mutes their connection.
 */
async function checkTraffic(
  client: ClusterClient,
  settings: KafkaSettings,
  region: string,
  metadata: ClusterMetadata,
): Promise<readonly Finding[]> {
  const { senders, throttleMillis } = await readHeartbeats(client, settings, metadata).catch(() => ({
    senders: undefined,
    throttleMillis: 0,
  }));
  const delays =
    throttleMillis > 0
      ? [throttleMillis]
      : await Promise.all(
          metadata.brokers.map((broker) => client.writeThrottleMillis(broker).catch(() => 0)),
        );
  const quota: Finding = {
    cause: 'quota',
    severity: 'warning',
    problem: `a quota of the cluster delays requests by ${Math.max(...delays)} ms, so events arrive late`,
    remedy:
      'raise producer_byte_rate, consumer_byte_rate and request_percentage of the account, or the throughput of the managed service',
  };
  return [
    ...(senders ? heartbeatFindings(settings, region, senders) : []),
    ...(delays.some((millis) => millis > 0) ? [quota] : []),
  ];
}

/** Number of heartbeats that the check reads. One is not enough, because two regions may take turns. */
const heartbeatsRead = 8;

/**
 * `senders`: of the last heartbeats in the control topic, oldest first; `undefined` if they cannot be read.
 */
async function readHeartbeats(
  client: ClusterClient,
  settings: KafkaSettings,
  metadata: ClusterMetadata,
): Promise<{ readonly senders: readonly HeartbeatOrigin[] | undefined; readonly throttleMillis: number }> {
  const topic = topicOf(metadata, controlTopicOf(settings.deployment));
  const leaderId = topic?.partitions.find(({ partitionIndex }) => partitionIndex === 0)?.leaderId;
  const leader = metadata.brokers.find(({ nodeId }) => nodeId === leaderId);
  if (!topic || !leader) {
    const isMissing = codeName(topic?.errorCode ?? 0) === 'UNKNOWN_TOPIC_OR_PARTITION';
    return { senders: isMissing ? [] : undefined, throttleMillis: 0 };
  }
  const { records, throttleMillis } = await client.lastRecords(topic, leader, heartbeatsRead);
  const senders = records
    ?.flatMap(heartbeatOriginOf)
    .filter(({ region }) => Object.hasOwn(settings.brokers, region));
  return { senders, throttleMillis };
}

/** A region writes its heartbeats only to the cluster that it reads. */
function heartbeatFindings(
  settings: KafkaSettings,
  region: string,
  senders: readonly HeartbeatOrigin[],
): readonly Finding[] {
  const foreign = senders.find((sender) => sender.region !== region);
  if (foreign)
    return [
      {
        cause: 'foreign-heartbeats',
        severity: 'warning',
        problem: `the cluster that ATOLL_KAFKA names for ${region} has recent heartbeats of ${foreign.region}, which uses it as its own. The addresses are swapped in one region`,
        remedy: 'compare ATOLL_KAFKA of all regions, correct it, and restart the processes',
      },
    ];
  if (region === settings.region) return [];
  const last = senders.at(-1);
  if (last)
    return (last.shardCount ?? settings.shards) === settings.shards
      ? []
      : [shardCountFinding(settings, last)];
  return [
    {
      cause: 'no-heartbeats',
      severity: 'warning',
      problem: `the cluster that ATOLL_KAFKA names for ${region} has no heartbeat of that region, so ${region} does not read it`,
      remedy: `start ${region}. If it runs, compare ATOLL_KAFKA and ATOLL_DEPLOYMENT of both regions`,
    },
  ];
}

function shardCountFinding({ region, shards }: KafkaSettings, other: HeartbeatOrigin): Finding {
  return {
    cause: 'shard-count',
    severity: 'error',
    problem: `${other.region} has ${other.shardCount} shards and ${region} has ${shards}, so they cannot store each other's events`,
    remedy: 'set the same ATOLL_SHARDS in all regions, and start the changed region with an empty database',
  };
}

function topicOf({ topics }: ClusterMetadata, name: string): TopicMetadata | undefined {
  return topics.find((topic) => topic.name === name);
}

/** Random for each topic. Absent if the topic does not exist, or if the cluster has no ids. */
function topicIdOf(metadata: ClusterMetadata, name: string): string | undefined {
  const id = topicOf(metadata, name)?.topicId ?? '';
  return /[^0-]/.test(id) ? id : undefined;
}
