import { counters, gauges, histograms, type MetricEntry } from './metric-catalogue.js';

const intro = `# Metrics

\`GET /metrics\` returns the metrics of one process in Prometheus' text format, together with those of the Node.js runtime
(\`atoll_process_*\`, \`atoll_nodejs_*\`). For a region with several processes, add up counters and amounts (events, commands, bytes,
shards), and take the maximum of everything else. \`atoll_nodejs_eventloop_lag_p99_seconds\` and the other percentiles
are times between two samples, so they are 0.1 s in an idle process.

A gauge whose value is unknown is NaN, and so is a sum with it. For example, a stopped region does not know how many events it is missing.

\`deploy/prometheus/atoll.rules.yml\` has alert rules, each with a [runbook](../operating/runbooks/README.md). \`deploy/grafana\` has a dashboard.

## Scraping

\`/metrics\` needs a token with the role \`metrics\`, unless the region has no tokens. The alert rules expect one scrape job per region:

\`\`\`yaml
rule_files: [atoll.rules.yml]
scrape_configs:
  - job_name: us
    authorization: { credentials_file: /run/secrets/metrics-token }
    static_configs: [{ targets: ['region-us-1:7410', 'region-us-2:7410'] }]
\`\`\`

## Service levels

| level | metrics | target | alert |
| --- | --- | --- | --- |
| all processes respond | \`up\` of Prometheus | always | \`AtollDown\` |
| all processes serve | \`atoll_ready\` | always | \`AtollNotReady\` |
| strong types | \`atoll_strong_shards{leader="none"}\`: shards without a leader in reach | none | \`AtollNoLeader\` |
| overload | \`atoll_requests_rejected_total\` | none | \`AtollOverloaded\` |
| convergence | \`atoll_events_in_time_total\` / \`atoll_events_received_total\`: events stored here within 100 ms plus half a round trip after their creation, by the wall clocks of both processes | 99% per link | \`AtollConvergenceSlow\` |
| staleness | \`atoll_staleness_millis\`: upper bound on the age of anything that a read can be missing; independent of wall clocks | p99 below 2 s per region | \`AtollStale\`, \`AtollStalenessUnknown\` |
| conflict rate | \`atoll_conflicts_total\` / (\`atoll_events_committed_total\` + \`atoll_events_received_total\`) | below 1 in 100 | \`AtollConflictRateHigh\` |
| durability in other regions | \`atoll_acks_incomplete_total\` / (\`atoll_acks_millis_count\` + \`atoll_acks_incomplete_total\`) | below 1 in 1000 | \`AtollAcksIncomplete\` |
| writes | \`atoll_writes_failing\`: the database stores nothing; \`atoll_commands_total\` with the outcome \`failed\` and the code \`unavailable\`, \`deadline_exceeded\` or \`internal\` | none | \`AtollWritesFailed\` |
| consistency levels | \`atoll_reads_rejected_total\`: a read fails rather than return a lower level | none while all regions are reachable | \`AtollReadsRejected\` |
| regions are equal | \`atoll_verification_differences\`, \`atoll_verification_complete_timestamp_seconds\` | none; a complete verification each week | \`AtollRegionsDiffer\`, \`AtollNotVerified\` |
| nothing blocked | \`atoll_blocked_streams\`, \`atoll_quarantined_events\`, \`atoll_isolated\`, \`atoll_outbox_age_millis\`, \`atoll_clock_out_of_bounds\`, \`atoll_records_rejected_total\` | none | \`AtollStreamBlocked\`, \`AtollEventsQuarantined\`, \`AtollIsolated\`, \`AtollOutboxBacklog\`, \`AtollClockOutOfBounds\`, \`AtollRecordsRejected\` |
| a correct deployment | \`atoll_deployment_problems\` | none | \`AtollDeploymentProblem\` |
| the log is compacted | \`atoll_log_held_bytes\` | none | \`AtollLogHeld\` |
| no bugs | \`atoll_unexpected_errors_total\`: commands, events and messages that met an unexpected error | none | \`AtollUnexpectedErrors\` |
| one history | \`atoll_forks_total\`: streams with two different events under one sequence number | none, ever | \`AtollFork\` |

This reference is generated from the catalogue in \`libs/adapters/metrics/metric-catalogue.ts\`; to update it, run \`vitest -u\`.
`;

/** docs/reference/metrics.md: every metric of the catalogue, by kind. */
export function renderMetricsReference(): string {
  return [
    intro,
    section('Counters', counters),
    section('Gauges', gauges),
    section('Histograms', histograms),
  ].join('\n');
}

function section(title: string, entries: Readonly<Record<string, MetricEntry>>): string {
  const rows = Object.entries(entries).map(([name, { help, labels }]) => {
    const shown = labels.map((label) => `\`${label}\``).join(', ');
    return `| \`atoll_${name}\` | ${shown} | ${help} |`;
  });
  return [`## ${title}`, '', '| name | labels | meaning |', '| --- | --- | --- |', ...rows, ''].join('\n');
}
