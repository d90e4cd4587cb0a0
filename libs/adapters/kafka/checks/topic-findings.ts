import type { TopicShape } from '../driver.js';
import { limits } from '../settings.js';
import { inSyncReplicasMin, replicasMin, retentionMillis } from '../topics.js';
import type { Finding } from './finding.js';

export type Permission = 'Describe' | 'Read' | 'Write' | 'Create';

/** The cluster's description of a topic that this region uses. */
export interface TopicFacts {
  readonly shape: TopicShape;
  readonly kind: 'events' | 'control' | 'public';
  /** The permissions that this region needs and does not have. */
  readonly denied: readonly Permission[];
  /** The partitions of the topic, or none if it does not exist. */
  readonly partitions: readonly PartitionFacts[];
  /** The settings of the topic. The map is empty if the cluster does not describe settings. */
  readonly config: ReadonlyMap<string, string | null | undefined> | 'denied';
}

export interface PartitionFacts {
  readonly hasLeader: boolean;
  readonly replicas: number;
  readonly inSync: number;
}

/** The largest public record, with room for its batch. */
const publicRecordBytesMax = 1_000_000;
const publicRetentionMillisMin = 86_400_000;
const deletesUnread = 'Kafka can delete records before a consumer has read them. No region sends them again';

/**
 * The settings that harm a public topic. Unlike a region, its consumers have no other source of its records.
 */
const publicSettings: readonly {
  readonly setting: string;
  readonly isUnsafe: (value: string | undefined) => boolean;
  readonly effect: string;
  readonly wanted: string | number;
}[] = [
  {
    setting: 'cleanup.policy',
    isUnsafe: (value) => value?.includes('compact') === true,
    effect: deletesUnread,
    wanted: 'delete',
  },
  { setting: 'retention.bytes', isUnsafe: (value) => Number(value) >= 0, effect: deletesUnread, wanted: -1 },
  {
    setting: 'retention.ms',
    isUnsafe: (value) => Number(value) >= 0 && Number(value) < publicRetentionMillisMin,
    effect: deletesUnread,
    wanted: retentionMillis,
  },
  ...['max.message.bytes', 'segment.bytes'].map((setting) => ({
    setting,
    isUnsafe: (value: string | undefined) => Number(value) < publicRecordBytesMax,
    effect: 'a large record holds back the later records of its partition',
    wanted: limits.topicMessageBytesMax,
  })),
];

/** Lists the problems of the topics in one cluster. Topics with the same cause share a finding. */
export function topicFindings(topics: readonly TopicFacts[], brokers: number): readonly Finding[] {
  const existing = topics.filter(({ partitions }) => partitions.length > 0);
  const events = existing.filter(({ kind }) => kind === 'events');
  const published = existing.filter(({ kind }) => kind === 'public');
  const findings: Finding[] = [];
  const add = (
    affected: readonly TopicFacts[],
    describe: (names: string, first: TopicFacts) => Finding,
  ): void => {
    if (affected[0]) findings.push(describe(affected.map(({ shape }) => shape.name).join(', '), affected[0]));
  };

  add(
    topics.filter(({ denied }) => denied.length > 0),
    () => permissionsFinding(topics),
  );
  add(
    existing.filter(({ config }) => config === 'denied'),
    (names) => ({
      cause: 'settings-unknown',
      severity: 'warning',
      problem: `the settings of ${names} are not checked, because the account does not have the permission DescribeConfigs`,
      remedy: 'add an ACL that allows DescribeConfigs on these topics',
    }),
  );
  add(
    events.filter(({ shape, partitions }) => partitions.length < shape.partitions),
    (names, { shape, partitions }) => ({
      cause: 'too-few-partitions',
      severity: 'error',
      problem: `${names}: ${partitions.length} partitions, but there are ${shape.partitions} shards. Regions fetch these events from each other`,
      remedy: `if ATOLL_SHARDS is the same in all regions, add partitions with kafka-topics.sh --alter --partitions ${shape.partitions}. Otherwise correct it, and start the region with an empty database`,
    }),
  );
  add(
    events.filter(({ shape, partitions }) => partitions.length > shape.partitions),
    (names, { shape, partitions }) => ({
      cause: 'added-partitions',
      severity: 'warning',
      problem: `${names}: ${partitions.length} partitions for ${shape.partitions} shards. The extra partitions stay empty`,
      remedy:
        'no action is needed if ATOLL_SHARDS is the same in all regions. To clear this warning, delete the topic once the regions have converged, and let Atoll create it again',
    }),
  );
  for (const setting of ['max.message.bytes', 'segment.bytes'])
    add(
      events.filter((topic) => numberOf(topic, setting) < limits.topicMessageBytesMax),
      (names, first) =>
        recordSizeFinding(
          `${names}: ${setting} is ${numberOf(first, setting)}, which is less than a large write needs`,
          `${setting} of the event topics`,
        ),
    );
  add(
    events.filter((topic) => settingOf(topic, 'cleanup.policy')?.includes('compact')),
    (names) => ({
      cause: 'compaction',
      severity: 'warning',
      problem: `${names}: cleanup.policy includes compact, so Kafka deletes events that have the same key. A region fetches them from the others, but a restore of all regions loses them`,
      remedy: 'set cleanup.policy=delete with kafka-configs.sh',
    }),
  );
  add(
    existing.filter((topic) => topic.kind === 'control' && isLimitedByTime(topic)),
    (names, { shape }) => ({
      cause: 'retention',
      severity: 'warning',
      problem: `${names}: retention.ms deletes the last heartbeat of a stopped region, which is evidence when its Postgres starts again`,
      remedy: `set retention.ms=-1 and retention.bytes=${shape.config['retention.bytes']} with kafka-configs.sh`,
    }),
  );
  add([...events, ...published].filter(isKeptTooLong), (names) => ({
    cause: 'retention',
    severity: 'warning',
    problem: `${names}: retention.ms or segment.ms is more than 7 days, so Kafka keeps erased data longer than an erasure promises`,
    remedy: `set retention.ms and segment.ms to at most ${retentionMillis} with kafka-configs.sh`,
  }));
  for (const { setting, isUnsafe, effect, wanted } of publicSettings)
    add(
      published.filter((topic) => isUnsafe(settingOf(topic, setting))),
      (names, first) => ({
        cause: 'public-settings',
        severity: 'warning',
        problem: `${names}: ${setting} is ${settingOf(first, setting)}, so ${effect}`,
        remedy: `set ${setting}=${wanted} with kafka-configs.sh`,
      }),
    );
  add(existing.filter(acknowledgesOneCopy), (names) => ({
    cause: 'one-copy',
    severity: 'warning',
    problem: `${names}: min.insync.replicas is 1, so the loss of one broker can lose acknowledged records`,
    remedy: `give each partition ${replicasMin} replicas, and set min.insync.replicas=${inSyncReplicasMin} with kafka-configs.sh`,
  }));
  add(
    existing.filter(
      (topic) => isReplicated(topic) && settingOf(topic, 'unclean.leader.election.enable') === 'true',
    ),
    (names) => ({
      cause: 'unclean-election',
      severity: 'warning',
      problem: `${names}: unclean.leader.election.enable lets a replica become leader even if it is missing acknowledged records`,
      remedy: 'set unclean.leader.election.enable=false with kafka-configs.sh',
    }),
  );
  add(
    existing.filter(({ partitions }) => brokers > 1 && partitions.some(({ replicas }) => replicas === 1)),
    (names) => ({
      cause: 'one-replica',
      severity: 'warning',
      problem: `${names}: the replication factor is 1, so the restart of one broker interrupts Kafka, and losing that broker loses records`,
      remedy:
        'add replicas with kafka-reassign-partitions.sh, and set ATOLL_KAFKA_REPLICATION_FACTOR for new topics',
    }),
  );
  add(existing.filter(hasTooFewReplicas), (names) => ({
    cause: 'replicas',
    severity: 'warning',
    problem: `${names}: a partition has no leader, or fewer replicas in sync than min.insync.replicas`,
    remedy:
      'start the missing brokers. If all are running, set min.insync.replicas below the replication factor',
  }));
  return findings;
}

/**
 * @param found the number of partitions
 * @param fewest the lowest number that this topic has had in a check
 */
export function publicTopicFindings(
  { name, partitions: shards }: TopicShape,
  found: number,
  fewest: number,
): readonly Finding[] {
  const recreate = `stop the processes of this region, and let the consumers catch up. Then delete the topic, and create it with ${shards} partitions`;
  const warn = (problem: string, remedy: string): readonly Finding[] => [
    { cause: 'public-partitions', severity: 'warning', problem, remedy },
  ];
  if (fewest < Math.min(found, shards))
    return warn(
      `${name} has grown from ${fewest} to ${found} partitions. Entities have moved to other partitions, and consumers can read their records out of order until Kafka has deleted the older ones`,
      `let consumers compare data.sequence, or ${recreate}`,
    );
  if (found === shards) return [];
  return warn(
    `${name}: ${found} partitions for ${shards} shards. ${
      found < shards
        ? 'Each added partition moves entities to another partition, and consumers then read their records out of order'
        : 'The extra partitions stay empty. If the topic had fewer partitions than shards before, consumers read the records of an entity out of order'
    }`,
    `do not add partitions. No other action is needed if none were added. To clear this warning, ${recreate}`,
  );
}

/** @param setting with the place where it is set */
export function recordSizeFinding(problem: string, setting: string): Finding {
  return {
    cause: 'record-size',
    severity: 'warning',
    problem: `${problem}. Such a write is not published. Regions fetch it from each other, which delays its shard`,
    remedy: `set ${setting} to ${limits.topicMessageBytesMax} or more`,
  };
}

function permissionsFinding(topics: readonly TopicFacts[]): Finding {
  const deniedTopics = topics.filter(({ denied }) => denied.length > 0);
  const list = [...Map.groupBy(deniedTopics, ({ denied }) => denied.join(' and '))]
    .map(([permissions, same]) => `${permissions} on ${same.map(({ shape }) => shape.name).join(', ')}`)
    .join('; ');
  const needsCreate = deniedTopics.some(({ denied }) => denied.includes('Create'));
  return {
    cause: 'permissions',
    severity: 'error',
    problem: `${needsCreate ? 'topics are missing, and ' : ''}the account is missing permissions: ${list}`,
    remedy: `add the ACLs ${needsCreate ? 'or create the topics, ' : ''}as docs/operating/kafka.md describes`,
  };
}

function settingOf({ config }: TopicFacts, name: string): string | undefined {
  return (config === 'denied' ? undefined : config.get(name)) ?? undefined;
}

/** `NaN` if the setting is not known, so that each comparison is false. */
function numberOf(topic: TopicFacts, name: string): number {
  return Number(settingOf(topic, name));
}

function isLimitedByTime(topic: TopicFacts): boolean {
  return numberOf(topic, 'retention.ms') >= 0 && settingOf(topic, 'cleanup.policy') !== 'compact';
}

function isKeptTooLong(topic: TopicFacts): boolean {
  const millis = [numberOf(topic, 'retention.ms'), numberOf(topic, 'segment.ms')];
  return millis.some((one) => one < 0 || one > retentionMillis);
}

function isReplicated({ partitions }: TopicFacts): boolean {
  return partitions.some(({ replicas }) => replicas > 1);
}

function acknowledgesOneCopy(topic: TopicFacts): boolean {
  return isReplicated(topic) && numberOf(topic, 'min.insync.replicas') < inSyncReplicasMin;
}

function hasTooFewReplicas(topic: TopicFacts): boolean {
  return topic.partitions.some(
    ({ hasLeader, inSync }) => !hasLeader || inSync < numberOf(topic, 'min.insync.replicas'),
  );
}
