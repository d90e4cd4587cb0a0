import { counters, gauges, histograms, type MetricEntry } from './metric-catalogue.js';

const intro = `# Metrics

\`GET /metrics\` returns the metrics of one process in Prometheus' text format, including those of Node.js (\`atoll_process_*\`, \`atoll_nodejs_*\`). For a region with several processes, add up counters and amounts (events, commands, bytes, shards), and take the maximum of everything else. A gauge whose value is unknown is NaN.

## Scraping

\`/metrics\` needs a token, for which the role \`metrics\` is enough. The alert rules expect one scrape job per region. With an interval above 15 s, some alerts can begin and end up to 5 minutes late.

\`\`\`yaml
global: { scrape_interval: 15s, evaluation_interval: 15s }
rule_files: [atoll.rules.yml]
scrape_configs:
  - job_name: us
    authorization: { credentials_file: /run/secrets/metrics-token }
    static_configs: [{ targets: ['region-us-1:7410', 'region-us-2:7410'] }]
\`\`\`

## Service levels

\`deploy/prometheus/atoll.rules.yml\` has alerts for the following targets, each with its query and a [runbook](../operating/runbooks/README.md). \`deploy/grafana\` has a dashboard.

| target | alerts |
| --- | --- |
| All processes respond and are ready | \`AtollDown\`, \`AtollAbsent\`, \`AtollNotReady\` |
| Each region that is not removed sends heartbeats | \`AtollRegionSilent\` |
| Requests succeed | \`AtollWritesFailed\`, \`AtollReadsRejected\`, \`AtollOverloaded\`, \`AtollClockOutOfBounds\` |
| Each strong shard has a leader | \`AtollNoLeader\` |
| 99% of events reach another region within 100 ms plus half a round trip | \`AtollConvergenceSlow\` |
| 99% of events arrive through Kafka | \`AtollKafkaBypassed\` |
| The p99 of staleness is below 2 s | \`AtollStale\`, \`AtollStalenessUnknown\` |
| Less than 1% of events are part of a conflict | \`AtollConflictRateHigh\` |
| 99.9% of writes with \`acks\` are confirmed in time | \`AtollAcksIncomplete\` |
| Replication and publishing are not blocked | \`AtollStreamBlocked\`, \`AtollEventsQuarantined\`, \`AtollIsolated\`, \`AtollOutboxBacklog\`, \`AtollRecordsRejected\` |
| The regions have the same data, verified regularly | \`AtollRegionsDiffer\`, \`AtollNotVerified\`, \`AtollFork\` |
| Servers, certificates and addresses are correct | \`AtollDeploymentProblem\` |
| A small commit in Postgres takes less than 250 ms | \`AtollSlowCommits\` |
| Background jobs succeed | \`AtollJobFailing\` |
| No snapshot of Postgres stays open for 5 minutes | \`AtollSnapshotOpen\` |
| Old events are compacted | \`AtollLogHeld\` |
| No unexpected errors occur | \`AtollUnexpectedErrors\` |

<!-- Generated from libs/adapters/metrics/metric-catalogue.ts. \`vitest -u\` updates it. -->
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
  const items = Object.entries(entries).map(
    ([name, { help, labels }]) =>
      `- \`atoll_${name}${labels.length > 0 ? `{${labels.join(',')}}` : ''}\`: ${help}`,
  );
  return [`## ${title}`, '', ...items, ''].join('\n');
}
