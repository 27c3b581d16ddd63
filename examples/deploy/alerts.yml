# Alert rules for Prometheus. docs/monitoring.md explains the metrics.
groups:
  - name: quorate
    rules:
      # The first two rules name the job, because stopped nodes export nothing. Repeat them for each
      # cluster.
      - alert: QuorateClusterDown
        expr: >-
          absent(quorate_has_leader{job="poll"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "no node of the job poll reports a leader"
          description: All nodes are down or without a leader, or Prometheus has no target.

      - alert: QuorateNodeDown
        expr: >-
          up{job="poll"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes"
          description: Check the process and its log. One more failure may stop the cluster.

      - alert: QuorateNoLeader
        expr: >-
          quorate_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: The node serves no requests. `quorate status` says why it waits.

      - alert: QuoratePeerProblem
        expr: >-
          quorate_peer_has_problem == 1 and on (job, instance) quorate_is_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a problem with {{ $labels.peer }}"
          description: "`quorate status` has the reason and the remedy."

      - alert: QuorateFrequentElections
        expr: >-
          increase(quorate_leader_changes_total[15m]) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees frequent changes of the leader"
          description: The election timeout may be too short for the network or the disks.

      - alert: QuorateFollowerLags
        expr: >-
          min_over_time(quorate_peer_lag_entries[5m]) > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} leads, and {{ $labels.peer }} lags"
          description: The disk or the link of this member is too slow for the writes.

      - alert: QuorateApplyIsStuck
        expr: >-
          quorate_commit_index > quorate_applied_index
          and changes(quorate_applied_index[2m]) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} applies no entries"
          description: A command or a query of the application hangs.

      - alert: QuorateWritesFail
        expr: >-
          sum by (job, instance) (rate(quorate_requests_total{kind="write",outcome!="ok"}[5m]))
          / sum by (job, instance) (rate(quorate_requests_total{kind="write"}[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails over 5 % of its writes"
          description: The node is overloaded, has no leader, or gets invalid commands.

      - alert: QuorateSlowSyncs
        expr: >-
          histogram_quantile(0.99, rate(quorate_sync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a slow disk"
          description: Each write waits for the syncs of a majority.

      - alert: QuorateDiskFull
        expr: >-
          quorate_is_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a full disk"
          description: The node writes nothing until there is room.

      - alert: QuorateSnapshotsFail
        expr: >-
          increase(quorate_snapshot_failures_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write snapshots"
          description: The log grows. `quorate status` names the field that does not read back.

      - alert: QuorateCertificateExpires
        expr: >-
          quorate_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a certificate for less than 14 days"
          description: Replace its files. With shorter lifetimes, lower this threshold.

      - alert: QuorateWarning
        expr: >-
          quorate_warnings > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a warning"
          description: Writes are stalled, or a setting or a file is wrong. See `quorate status`.

  - name: quorate-hosts
    rules:
      - alert: QuorateChangeUnfinished
        expr: >-
          quorate_host_changes > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows a host that is still joining or leaving"
          description: "`quorate status` says what the change waits for."

      - alert: QuorateBackupOld
        expr: >-
          min by (job) (quorate_host_backup_age_seconds / quorate_host_backup_interval_seconds) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the job {{ $labels.job }} has missed two complete backups"
          description: A host is down, or backups fail. See `quorate status`.

  - name: quorate-shards
    rules:
      - alert: QuorateRangesDegraded
        expr: >-
          quorate_degraded_ranges > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows ranges with a replica that is down or behind"
          description: Another failure may stop them. See `quorate ranges`.

      - alert: QuorateRangesUnavailable
        expr: >-
          quorate_leaderless_replicas > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has replicas without a leader"
          description: Their keys may be unavailable. See `quorate ranges`.

      - alert: QuorateRangeHalted
        expr: >-
          quorate_halted_ranges > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows a range that has halted at a command"
          description: Correct the program, or skip the command. `quorate ranges` shows its key.
