import type { DeploymentProblem } from './deployment-problems.js';

/**
 * Metrics and log lines of the engine. Metric names carry no `atoll_` prefix; the adapter adds it. Their help
 * texts and labels are in `libs/adapters/metrics/metric-catalogue.ts`.
 */
export interface Telemetry {
  /** Increments a counter by `by`, or by 1. */
  count(name: CounterName, labels?: Readonly<Record<string, string>>, by?: number): void;
  /** Sets a gauge. */
  gauge(name: GaugeName, value: number, labels?: Readonly<Record<string, string>>): void;
  /** Adds one sample to a histogram. */
  observe(name: HistogramName, value: number, labels?: Readonly<Record<string, string>>): void;
  /** `audit` lines record actions of operators. They are written at every configured level. */
  log(
    level: 'debug' | 'info' | 'warn' | 'error' | 'audit',
    message: string,
    details?: Readonly<Record<string, unknown>>,
  ): void;
  /**
   * Reports all problems that a check has found. They replace its earlier ones, so an empty list ends them.
   * The log, the status and a metric show them. Call it as often as the check runs.
   *
   * @param check any name that no other check uses, such as `kafka eu topics`
   */
  report(check: string, problems: readonly DeploymentProblem[]): void;
  /** The problems that all checks have reported last. */
  problems(): readonly DeploymentProblem[];
}

export type CounterName =
  | 'commands_total'
  | 'requests_rejected_total'
  | 'authentication_failures_total'
  | 'permission_denials_total'
  | 'events_committed_total'
  | 'commits_failed_total'
  | 'events_received_total'
  | 'events_in_time_total'
  | 'acks_incomplete_total'
  | 'reads_rejected_total'
  | 'event_waits_total'
  | 'events_redelivered_total'
  | 'records_rejected_total'
  | 'heartbeats_rejected_total'
  | 'reorder_buffered_total'
  | 'reorder_dropped_total'
  | 'missing_ranges_fetched_total'
  | 'kafka_rereads_total'
  | 'events_fetched_total'
  | 'events_quarantined_total'
  | 'events_pending_total'
  | 'forks_total'
  | 'conflicts_total'
  | 'duplicate_events_total'
  | 'attempts_read_total'
  | 'events_replayed_total'
  | 'log_gaps_total'
  | 'events_compacted_total'
  | 'batches_fenced_total'
  | 'shards_taken_over_total'
  | 'commit_unknown_total'
  | 'batches_split_total'
  | 'batches_repeated_total'
  | 'unexpected_errors_total'
  | 'job_failures_total'
  | 'events_published_total'
  | 'publish_failures_total'
  | 'outbox_records_sent_total'
  | 'forwarded_commands_total'
  | 'forwarded_messages_total'
  | 'elections_won_total'
  | 'leadership_checks_total'
  | 'heartbeat_records_failed_total'
  | 'escrow_requests_total'
  | 'escrow_revocations_total';

export type GaugeName =
  | 'info'
  | 'ready'
  | 'missing_events'
  | 'pending_events'
  | 'quarantined_events'
  | 'blocked_streams'
  | 'log_held_bytes'
  | 'database_bytes'
  | 'command_queue'
  | 'requests_in_flight'
  | 'request_bytes_in_flight'
  | 'commands_in_flight'
  | 'apply_queue_bytes'
  | 'reorder_buffer_bytes'
  | 'publish_backlog'
  | 'outbox_records'
  | 'outbox_age_millis'
  | 'owned_shards'
  | 'strong_shards'
  | 'cache_bytes'
  | 'deployment_problems'
  | 'open_snapshot_seconds'
  | 'isolated'
  | 'region_silent'
  | 'writes_failing'
  | 'verification_differences'
  | 'verification_progress_timestamp_seconds'
  | 'verification_complete_timestamp_seconds'
  | 'clock_out_of_bounds'
  | 'clock_ahead_millis'
  | 'link_round_trip_millis'
  | 'staleness_unknown_shards';

export type HistogramName =
  'command_millis' | 'lag_millis' | 'staleness_millis' | 'acks_millis' | 'batch_events' | 'commit_millis';
