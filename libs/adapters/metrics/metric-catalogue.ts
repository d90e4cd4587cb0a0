import type { CounterName, GaugeName, HistogramName } from '@atoll/engine/ports/telemetry.js';

/**
 * All metrics. To add one: add its name in `engine/ports/telemetry.ts` and its entry here, call
 * `telemetry.count`, `gauge` or `observe`, and write `docs/reference/metrics.md` again with
 * `npm run test:one -- libs/adapters/metrics -u`. Alerts are in `deploy/prometheus/atoll.rules.yml`.
 */
export interface MetricEntry {
  readonly help: string;
  /** Allowed labels. Others are dropped, which bounds the number of series. */
  readonly labels: readonly string[];
}

export const counters: Readonly<Record<CounterName, MetricEntry>> = {
  commands_total: {
    help: 'Commands, by outcome: `executed`, `replayed` (a retry), or `failed` with the error code',
    labels: ['type', 'outcome', 'code'],
  },
  requests_rejected_total: {
    help: 'Requests and commands rejected as `overloaded`, by the limit that was reached: requests, bytes of request bodies, commands, the delay before requests start, or calls that are waiting for other regions',
    labels: ['reason'],
  },
  authentication_failures_total: {
    help: 'Requests without a valid token, by interface: `http`, `grpc`, or `peer` for calls between processes. The log has the addresses, each at most once a minute',
    labels: ['api'],
  },
  permission_denials_total: {
    help: 'Requests and changes of a batch whose valid token is missing the role or the permission, by the name of the token. The log has the reason, at most once a minute per name',
    labels: ['caller'],
  },
  events_committed_total: { help: 'Events created in this region', labels: [] },
  commits_failed_total: {
    help: 'Transactions that the database did not store, or not in time. They are retried. The log has the error of Postgres',
    labels: [],
  },
  events_received_total: { help: 'Events of other regions stored here', labels: ['from'] },
  events_in_time_total: {
    help: 'Events of other regions stored here within 100 ms plus the link delay after their creation, by the wall clocks of both processes',
    labels: ['from'],
  },
  acks_incomplete_total: {
    help: 'Writes that were stored but not confirmed by the requested number of regions in time',
    labels: [],
  },
  reads_rejected_total: {
    help: 'Reads at level bounded, quorum or strong that failed, by error code',
    labels: ['level', 'code'],
  },
  event_waits_total: {
    help: 'Calls that needed a missing event of another region. `waited`: they began to wait for it. `out_of_reach`: they failed, because no region in reach has it',
    labels: ['outcome'],
  },
  events_redelivered_total: { help: 'Received events that were already stored', labels: [] },
  heartbeats_rejected_total: {
    help: 'Invalid heartbeats, which have unknown shards or too many actors',
    labels: ['from'],
  },
  records_rejected_total: {
    help: 'Kafka records and fetched events that were rejected before they were stored: malformed, forged, not from a configured region or an accepted actor, or of a stream with too many unapplied events',
    labels: ['reason'],
  },
  reorder_buffered_total: {
    help: 'Events that arrived before their predecessors and were buffered',
    labels: [],
  },
  reorder_dropped_total: {
    help: 'Events dropped because the reorder buffer was full; they are fetched again later',
    labels: [],
  },
  missing_ranges_fetched_total: {
    help: 'Ranges of missing events that were fetched from other regions',
    labels: [],
  },
  kafka_rereads_total: {
    help: 'Kafka partitions that were read again during the join or removal of a region, to recover dropped events',
    labels: [],
  },
  events_fetched_total: {
    help: 'Events received by fetching them from a region instead of from Kafka',
    labels: ['from'],
  },
  events_quarantined_total: {
    help: 'Events that were stored but cannot be applied until an operator acts',
    labels: ['type', 'reason'],
  },
  events_pending_total: {
    help: 'Events that had to wait for another event before they could be applied',
    labels: ['type'],
  },
  forks_total: {
    help: 'Streams that were stopped because two different events had the same sequence number',
    labels: ['actor'],
  },
  conflicts_total: {
    help: 'Applied events that became a side of a conflict. The count can differ between regions',
    labels: ['type', 'policy'],
  },
  duplicate_events_total: {
    help: 'Applied events that were retries of a command that was already applied',
    labels: [],
  },
  attempts_read_total: {
    help: 'Applied events that were read again, because another attempt of their command arrived',
    labels: [],
  },
  events_replayed_total: {
    help: 'Stored events that were replayed: for a point-in-time read, a checkpoint, a compaction or a verification',
    labels: ['type'],
  },
  events_compacted_total: { help: 'Events that a base snapshot has replaced', labels: ['type'] },
  log_gaps_total: {
    help: 'Reads that found a stored event or snapshot altered, or an event missing that was not compacted: the database is damaged',
    labels: [],
  },
  escrow_requests_total: {
    help: 'Escrow requests to other regions, by result: `granted`, `rejected`, or `none` if there was no response',
    labels: ['from', 'result'],
  },
  escrow_revocations_total: {
    help: 'Entities whose escrow was taken over from a removed region',
    labels: ['from'],
  },
  batches_fenced_total: {
    help: 'Batches that failed because another process had taken the shard over',
    labels: [],
  },
  shards_taken_over_total: { help: 'Shards that this process took over', labels: [] },
  commit_unknown_total: {
    help: 'Commits that got no clear response from the database, so that their outcome had to be looked up',
    labels: [],
  },
  batches_repeated_total: {
    help: 'Times that a batch, or its part of one shard, was decided again, for example because data was missing or a mutation id was reused',
    labels: [],
  },
  batches_split_total: {
    help: 'Batches that were split: their commit took too long, or an item is rejected by the database or causes an error',
    labels: [],
  },
  unexpected_errors_total: {
    help: 'Bugs in Atoll: an unexpected error made one item of a batch fail (`command`, `event`, `task`, `replay`), or ended a call from another process (`message`). The log has the details',
    labels: ['during'],
  },
  job_failures_total: {
    help: 'Failed attempts of background jobs, such as `TTL`. Waiting for another region is not a failure. `atoll status` shows a job that fails for a minute',
    labels: ['name'],
  },
  events_published_total: { help: 'Events acknowledged by a Kafka cluster', labels: ['to'] },
  outbox_records_sent_total: {
    help: 'Records that the public topic of a type has acknowledged',
    labels: ['type'],
  },
  publish_failures_total: {
    help: 'Publish requests to a Kafka cluster that failed and were retried',
    labels: ['to'],
  },
  forwarded_commands_total: {
    help: 'Commands that another process of the region forwarded to this process',
    labels: [],
  },
  forwarded_messages_total: {
    help: 'Messages in which other processes of the region forwarded commands and requests to this process. One message can contain many',
    labels: [],
  },
  elections_won_total: { help: 'Strong shards of which this region became the leader', labels: [] },
  leadership_checks_total: {
    help: 'Rounds in which a leader asked a majority to confirm that it still leads',
    labels: [],
  },
  heartbeat_records_failed_total: {
    help: 'Heartbeats that could not be written to the control topic; replication does not depend on them',
    labels: [],
  },
};

export const gauges: Readonly<Record<GaugeName, MetricEntry>> = {
  info: {
    help: 'Always 1. The labels have the name of the deployment, and the version of Atoll that the process runs',
    labels: ['deployment', 'version'],
  },
  ready: {
    help: '1 while `/readyz` succeeds. 0 also while the region checks its database, is stopped, or joins',
    labels: [],
  },
  missing_events: {
    help: 'Events that another region stores and this region does not, in the shards of this process. NaN without recent heartbeats of that region',
    labels: ['from'],
  },
  pending_events: {
    help: 'Events that wait for another event, in the shards of this process',
    labels: [],
  },
  blocked_streams: {
    help: 'Streams of another region (one per shard) whose replication has stopped until an operator acts',
    labels: ['from'],
  },
  quarantined_events: {
    help: 'Events that wait for an operator, in the shards of this process',
    labels: [],
  },
  database_bytes: {
    help: 'Size of the tables and indexes of this region on disk, without the write-ahead log. It is measured every 10 minutes. Take the maximum over the processes. Without metrics of the volume, alert when it exceeds 70% of the volume',
    labels: [],
  },
  log_held_bytes: {
    help: 'Estimated size of the old events that cannot be compacted, by cause: `region`, `quarantine`, `release`, `damage`, `replay` or `database`',
    labels: ['cause'],
  },
  requests_in_flight: { help: 'Client requests in progress, over HTTP and gRPC', labels: [] },
  request_bytes_in_flight: { help: 'Memory of the bodies of requests in progress', labels: [] },
  commands_in_flight: {
    help: 'Commands in progress, including those that wait for acks or other regions',
    labels: [],
  },
  command_queue: { help: 'Commands that wait for a batch', labels: [] },
  apply_queue_bytes: { help: 'Memory of received events that wait for a batch', labels: [] },
  reorder_buffer_bytes: { help: 'Memory of events that arrived before their predecessors', labels: [] },
  publish_backlog: { help: 'Events that a Kafka cluster has not acknowledged yet', labels: ['to'] },
  outbox_records: {
    help: 'Records of the whole region that wait for their public topic, counted up to 100,000',
    labels: [],
  },
  outbox_age_millis: {
    help: 'Age of the oldest record of the whole region that waits for its public topic',
    labels: [],
  },
  owned_shards: { help: 'Shards owned by this process', labels: [] },
  strong_shards: {
    help: 'Shards of this process by the region that leads them for strong types. `none`: this region is in contact with no leader, so strong reads and writes fail here',
    labels: ['leader'],
  },
  cache_bytes: { help: 'Memory of cached entities', labels: [] },
  verification_differences: {
    help: 'Entities that the verifications of this region have found to be wrong, once for each region in which they are wrong',
    labels: ['cause'],
  },
  verification_progress_timestamp_seconds: {
    help: 'Time of the last step of the background verification in this process. It does not advance if this run or the previous one skipped something',
    labels: [],
  },
  verification_complete_timestamp_seconds: {
    help: 'End time of the last complete verification of all types by this region; 0 before the first one',
    labels: [],
  },
  deployment_problems: {
    help: 'Problems with Postgres, Kafka, certificates or addresses that an operator has to fix. `atoll status` and the log show each, with its remedy',
    labels: ['subject', 'severity'],
  },
  open_snapshot_seconds: {
    help: 'Age of the oldest snapshots in Postgres that have been open for more than a minute, counted from the start of this process at most. They slow down every write',
    labels: ['kind', 'pid', 'role', 'application'],
  },
  isolated: { help: '1 while the Kafka cluster of this region cannot be read', labels: [] },
  region_silent: {
    help: '1 while this process receives no heartbeats from a region that is not removed. NaN while it owns no shard. Take the minimum over the processes',
    labels: ['from'],
  },
  writes_failing: {
    help: '1 while all commits of this process fail, or the database has lost events. The process is not ready then',
    labels: [],
  },
  clock_out_of_bounds: {
    help: '1 while this process accepts no writes because its wall clock differs too much from the others',
    labels: [],
  },
  clock_ahead_millis: {
    help: 'Estimate of how far the wall clock of this process is ahead of that of the database (`postgres`) or of a region',
    labels: ['against'],
  },
  link_round_trip_millis: {
    help: 'Shortest recent round trip to a region, measured by heartbeats',
    labels: ['to'],
  },
  staleness_unknown_shards: {
    help: 'Shards for which the age of the data from a region is unknown',
    labels: ['from'],
  },
};

export interface HistogramEntry extends MetricEntry {
  readonly buckets: readonly number[];
}

/**
 * Buckets grow by about 20%, which bounds the error of a quantile. They are fine from 1 ms (regions on one
 * machine) to 1 s (intercontinental link under load), and coarse up to an outage of an hour.
 */
const lagBuckets = [
  1, 2, 3, 4, 5, 6, 8, 10, 12, 15, 18, 22, 27, 33, 40, 48, 58, 70, 85, 100, 120, 150, 180, 220, 270, 330, 400,
  480, 580, 700, 850, 1_000, 1_500, 2_000, 3_000, 5_000, 10_000, 30_000, 60_000, 300_000, 3_600_000,
];

export const histograms: Readonly<Record<HistogramName, HistogramEntry>> = {
  command_millis: {
    help: 'Time from the arrival of a command until its successful response, by the consistency with which it was decided: `eventual` or `strong`. Includes any waiting that the client asked for',
    labels: ['consistency'],
    buckets: lagBuckets,
  },
  lag_millis: {
    help: 'Time from the creation of an event in its region to its commit here, by the wall clocks of both processes',
    labels: ['from', 'to'],
    buckets: lagBuckets,
  },
  staleness_millis: {
    help: 'Upper bound on the age of the data from a region, in the stalest shard of this process. Sampled at each heartbeat, independent of wall clocks',
    labels: ['from'],
    buckets: lagBuckets,
  },
  acks_millis: {
    help: 'Time from the commit of a write until enough regions have confirmed it',
    labels: [],
    buckets: lagBuckets,
  },
  batch_events: {
    help: 'Events in one transaction',
    labels: [],
    buckets: [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024],
  },
  commit_millis: {
    help: 'Duration of one transaction',
    labels: [],
    buckets: [0.5, 1, 2, 3, 5, 8, 12, 20, 30, 50, 80, 120, 200, 500, 1_000, 5_000],
  },
};
