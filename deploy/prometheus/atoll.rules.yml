# Recording and alert rules for the service levels of Atoll, which docs/reference/metrics.md explains.
# Each region must be a scrape job of its own: the label `job` names the region.
# The annotation `runbook` names the document of this repository that says what to do.
#
# One incident has many symptoms. So an alert is left out while an earlier rule of this file fires for its
# cause. It depends on that alert, and not on its condition: a condition that flaps would silence both.
#
# A rate over 5 minutes stays high for 5 minutes after a failure, so alone it would fire late and end late.
# Such rules have two more terms:
# - `unless` a short window shows that the failure is over. With too few scrapes for that window, this has no
#   effect. A longer pause between two failures looks the same, so a job that fails once a minute fires no
#   such alert.
# - `and` the counter still exists, if it has labels. A new process has no such counter until its first
#   failure.
groups:
  - name: atoll-levels
    rules:
      - record: atoll:converged_in_time:ratio5m
        # If no event arrives in time, the first series does not exist; the second term then gives 0.
        expr: (sum by (from, job) (rate(atoll_events_in_time_total[5m])) or sum by (from, job) (rate(atoll_events_received_total[5m])) * 0) / sum by (from, job) (rate(atoll_events_received_total[5m]))
      - record: atoll:converged_in_time:ratio1m
        expr: sum by (from, job) (rate(atoll_events_in_time_total[1m])) / sum by (from, job) (rate(atoll_events_received_total[1m]))
      - record: atoll:staleness_millis:p99_5m
        expr: histogram_quantile(0.99, sum by (le, from, job) (rate(atoll_staleness_millis_bucket[5m])))
      - record: atoll:staleness_millis:p99_1m
        expr: histogram_quantile(0.99, sum by (le, from, job) (rate(atoll_staleness_millis_bucket[1m])))
      - record: atoll:conflicts:ratio5m
        expr: sum by (job) (rate(atoll_conflicts_total[5m])) / (sum by (job) (rate(atoll_events_committed_total[5m])) + sum by (job) (rate(atoll_events_received_total[5m])))
      - record: atoll:conflicts:ratio1m
        expr: sum by (job) (rate(atoll_conflicts_total[1m])) / (sum by (job) (rate(atoll_events_committed_total[1m])) + sum by (job) (rate(atoll_events_received_total[1m])))
      - record: atoll:acks_incomplete:ratio5m
        expr: sum by (job) (rate(atoll_acks_incomplete_total[5m])) / (sum by (job) (rate(atoll_acks_incomplete_total[5m])) + sum by (job) (rate(atoll_acks_millis_count[5m])))

  # A series of these two exists while its symptom or problem lasts.
  - name: atoll-symptoms
    rules:
      - record: atoll:lag:symptom
        expr: atoll:converged_in_time:ratio5m < 0.99 unless max_over_time(atoll:converged_in_time:ratio1m[5m]) >= 0.99
        labels: { symptom: less than 99% of the events arrive within 100 ms plus the link delay }
      - record: atoll:lag:symptom
        expr: atoll:staleness_millis:p99_5m > 2000 unless atoll:staleness_millis:p99_1m <= 2000
        labels: { symptom: reads can miss writes that are more than 2 s old }
      - record: atoll:lag:symptom
        expr: max by (from, job) (atoll_staleness_unknown_shards) > 0
        labels: { symptom: the age of the data is unknown }
      - record: atoll:lag:symptom
        expr: max by (job) (atoll:acks_incomplete:ratio5m) > 0.001 unless sum by (job) (rate(atoll_acks_incomplete_total[1m])) == 0
        labels: { symptom: other regions do not confirm writes in time }
      - record: atoll:lag:symptom
        expr: >-
          sum by (level, code, job) (rate(atoll_reads_rejected_total[5m])) > 0.1
          and sum by (level, code, job) (atoll_reads_rejected_total)
          unless sum by (level, code, job) (rate(atoll_reads_rejected_total[1m])) == 0
        labels: { symptom: reads that need other regions fail }
      - record: atoll:lag:symptom
        expr: >-
          max by (from, job) (
            label_replace(max_over_time(atoll_deployment_problems{subject=~"link from .+"}[30s]), "from", "$1", "subject", "link from (.+)")
          ) > 0
        labels: { symptom: events arrive by fetch instead of through Kafka }
      - record: atoll:lag:symptom
        expr: max by (job) (atoll_outbox_age_millis) > 60000
        labels: { symptom: records wait in Postgres for their public topic }

      - record: atoll:problem:lasting
        expr: max by (subject, job) (atoll_deployment_problems{subject!~"retention|background jobs|open snapshot|slow commits|link from .+"}) > 0
      - record: atoll:problem:lasting
        expr: >-
          max by (job) (atoll_deployment_problems{subject="background jobs"}) > 0
          and max by (job) (atoll_deployment_problems{subject="background jobs"} offset 8m) > 0
        labels: { subject: background jobs }
      - record: atoll:problem:lasting
        expr: max by (job) (atoll_open_snapshot_seconds) > 180
        labels: { subject: open snapshot }
      - record: atoll:problem:lasting
        # The ranges keep the value of a process that has ended, so a restart does not reset the hour.
        expr: >-
          (sum by (job) (atoll_log_held_bytes) > 0 or sum by (job) (last_over_time(atoll_log_held_bytes[5m])) > 0)
          and sum by (job) (last_over_time(atoll_log_held_bytes[5m] offset 58m)) > 0
        labels: { subject: retention }
      - record: atoll:problem:lasting
        # A run can take days, so one that has advanced within a day may finish. The ranges bridge a restart.
        # The offset gives a new deployment a day for its first run.
        expr: >-
          time() - max by (job) (max_over_time(atoll_verification_complete_timestamp_seconds[1h])) > 8 * 86400
          and max by (job) (max_over_time(atoll_verification_complete_timestamp_seconds[1h] offset 23h))
          unless time() - max by (job) (atoll_verification_progress_timestamp_seconds) < 86400
        labels: { subject: verification }

  - name: atoll-alerts
    rules:
      - alert: AtollAbsent
        expr: absent(atoll_ready) unless on () (up == 0 and on (job) max_over_time(atoll_owned_shards[1d]))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Prometheus gets no metrics from any process of Atoll'
          runbook: docs/operating/runbooks/atoll-down.md
      - alert: AtollDown
        # Only jobs in which a process has responded within a day, because other jobs have the series `up` as
        # well.
        expr: up == 0 and on (job) max_over_time(atoll_owned_shards[1d])
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} of {{ $labels.job }} does not respond'
          runbook: docs/operating/runbooks/atoll-down.md
      # increase() misses the first increment of a new series, so alerts on events that must never happen
      # compare the value.
      - alert: AtollFork
        expr: max by (actor, job) (atoll_forks_total) > 0
        labels: { severity: critical }
        annotations:
          summary: 'Two different events of {{ $labels.actor }} have the same sequence number; {{ $labels.job }} has stopped that stream'
          runbook: docs/operating/runbooks/atoll-fork.md
      - alert: AtollWritesFailed
        # The first two terms also find a region that receives no writes, because it is not ready. Strong
        # writes fail without other regions too, which has its own alerts.
        expr: >-
          max by (job) (atoll_writes_failing) > 0
          or max by (job) (atoll_clock_out_of_bounds) > 0
          or sum by (job) (rate(atoll_commands_total{outcome="failed", code=~"unavailable|deadline_exceeded|internal"}[5m])) > 0.1
          and sum by (job) (atoll_commands_total{outcome="failed", code=~"unavailable|deadline_exceeded|internal"})
          unless sum by (job) (rate(atoll_commands_total{outcome="failed", code=~"unavailable|deadline_exceeded|internal"}[30s])) == 0
          unless on (job) (
            ALERTS{alertstate="firing", alertname=~"AtollRegionSilent|AtollNoLeader|AtollSlowCommits"}
            unless on (job) sum by (job) (rate(atoll_commands_total{outcome="failed", code="internal"}[1m])) > 0
          )
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Writes fail in {{ $labels.job }}'
          runbook: docs/operating/runbooks/atoll-not-ready.md
      # On Kubernetes, the targets vanish with the pods, and `up` with them. This alert needs no target of the
      # lost region.
      - alert: AtollRegionSilent
        expr: >-
          min by (from, job) (atoll_region_silent) > 0
          unless on (from) label_replace(
            ALERTS{alertstate="firing", alertname="AtollDown"} and on (job) max by (job) (up) == 0
            or ALERTS{alertstate="firing", alertname="AtollWritesFailed"} and on (job) max by (job) (atoll_writes_failing) > 0,
            "from", "$1", "job", "(.+)"
          )
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.from }} is down or partitioned: {{ $labels.job }} receives no heartbeats from it'
          runbook: docs/operating/runbooks/atoll-down.md
      - alert: AtollNoLeader
        expr: sum by (job) (atoll_strong_shards{leader="none"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Strong reads and writes fail in {{ $labels.job }}: it cannot reach a leader with a majority for {{ $value }} shards'
          runbook: docs/operating/runbooks/network-partition.md
      - alert: AtollSlowCommits
        expr: >-
          max by (job) (atoll_deployment_problems{subject="slow commits"}) > 0
          unless on (job) ALERTS{alertstate="firing", alertname="AtollWritesFailed"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Writes are slow in {{ $labels.job }}, and so are strong writes in all regions while it leads: its Postgres commits slowly'
          runbook: docs/operating/runbooks/atoll-slow-commits.md
      - alert: AtollStreamBlocked
        expr: >-
          max by (from, job) (atoll_blocked_streams) > 0
          unless on (job) ALERTS{alertstate="firing", alertname="AtollFork"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} has stopped storing events from {{ $labels.from }} in some shards'
          runbook: docs/operating/runbooks/atoll-stream-blocked.md
      - alert: AtollIsolated
        expr: >-
          max by (job) (atoll_isolated) > 0
          unless on (job) ALERTS{alertstate="firing", alertname="AtollWritesFailed"}
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.job }} cannot read its Kafka cluster; atoll status shows the cause. It continues to serve, and fetches events from other regions'
          runbook: docs/operating/runbooks/atoll-isolated.md
      - alert: AtollNotReady
        expr: >-
          atoll_ready == 0
          unless on (job) ALERTS{alertstate="firing", alertname="AtollWritesFailed"}
          unless on (job) label_replace(
            max by (from) (ALERTS{alertstate="firing", alertname="AtollRegionSilent"}), "job", "$1", "from", "(.+)"
          )
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} of {{ $labels.job }} is running but serves no requests'
          runbook: docs/operating/runbooks/atoll-not-ready.md

      - alert: AtollConvergenceSlow
        # A region that has been silent for 2 minutes has fired one of the alerts above.
        expr: >-
          atoll:lag:symptom
          unless on (from, job) min by (from, job) (min_over_time(atoll_region_silent[2m])) > 0
          unless (
            atoll:lag:symptom{symptom=~"other regions do not .*|reads that need .*"}
            and on (job) min by (from, job) (min_over_time(atoll_region_silent[2m])) > 0
          )
          unless on (job) ALERTS{alertstate="firing", severity="critical", alertname!~"AtollDown|AtollNotReady|AtollRegionSilent"}
          unless on (from) label_replace(
            max by (job) (ALERTS{alertstate="firing", alertname=~"AtollWritesFailed|AtollSlowCommits"}), "from", "$1", "job", "(.+)"
          )
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Replication lags in {{ $labels.job }}: {{ $labels.symptom }}'
          runbook: docs/operating/runbooks/atoll-convergence-slow.md
      - alert: AtollDeploymentProblem
        # The first `unless` is for a cluster that is down, and the second for the cluster of a silent region.
        expr: >-
          atoll:problem:lasting
          unless on (subject) label_replace(
            max by (job) (ALERTS{alertstate="firing", alertname="AtollIsolated"}), "subject", "Kafka of $1", "job", "(.+)"
          )
          unless on (subject, job) label_replace(
            min by (from, job) (min_over_time(atoll_region_silent[2m])) > 0, "subject", "Kafka of $1", "from", "(.+)"
          )
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} reports a problem with {{ $labels.subject }} that an operator has to fix'
          runbook: docs/operating/runbooks/atoll-deployment-problem.md
      - alert: AtollOverloaded
        expr: >-
          sum by (reason, job) (rate(atoll_requests_rejected_total[5m])) > 0.1
          and sum by (reason, job) (atoll_requests_rejected_total)
          unless sum by (reason, job) (rate(atoll_requests_rejected_total[1m])) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} rejects requests, because it has reached its limit for {{ $labels.reason }}'
          runbook: docs/operating/runbooks/atoll-overloaded.md
      - alert: AtollEventsQuarantined
        expr: max by (job) (atoll_quarantined_events) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Events in {{ $labels.job }} cannot be applied until an operator acts'
          runbook: docs/operating/runbooks/atoll-events-quarantined.md
      - alert: AtollUnexpectedErrors
        # The counter appears with its first error, which rate() misses. The second term finds a new counter.
        expr: >-
          sum by (during, job) (rate(atoll_unexpected_errors_total[10m])) > 0
          or sum by (during, job) (
            last_over_time(atoll_unexpected_errors_total[10m]) unless last_over_time(atoll_unexpected_errors_total[1h] offset 10m)
          )
        labels: { severity: warning }
        annotations:
          summary: 'A bug in {{ $labels.job }} causes each {{ $labels.during }} that triggers it to fail'
          runbook: docs/operating/runbooks/atoll-stream-blocked.md
      - alert: AtollRegionsDiffer
        # A new process reads the findings after a minute. Until then, the last value of the former process
        # counts.
        expr: max by (cause, job) (last_over_time(atoll_verification_differences[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} has found entities that are wrong in some region, with the cause {{ $labels.cause }}'
          runbook: docs/operating/runbooks/atoll-regions-differ.md
      - alert: AtollRecordsRejected
        # Records were rejected in the last minute, and also 10 to 20 minutes ago. Unlike `for`, this finds
        # rare ones too.
        expr: >-
          sum by (reason, job) (atoll_records_rejected_total > atoll_records_rejected_total offset 1m)
          and sum by (reason, job) (rate(atoll_records_rejected_total[10m] offset 10m)) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.job }} rejects some Kafka records or fetched events: {{ $labels.reason }}'
          runbook: docs/operating/runbooks/atoll-records-rejected.md
      - alert: AtollConflictRateHigh
        expr: atoll:conflicts:ratio5m > 0.01 unless atoll:conflicts:ratio1m <= 0.01
        for: 15m
        labels: { severity: info }
        annotations:
          summary: 'More than 1 in 100 events in {{ $labels.job }} conflicts with another event'
          runbook: docs/operating/runbooks/atoll-conflict-rate-high.md
