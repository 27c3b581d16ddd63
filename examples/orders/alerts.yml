# Alert rules for Prometheus. docs/monitoring.md explains the metrics.
groups:
  - name: quorate-postgres
    rules:
      # This rule names the job, because stopped replicas export nothing.
      - alert: QuorateDatabaseDown
        expr: >-
          absent(quorate_postgres_is_reachable{job="orders"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "no replica of the job orders reaches its database"
          description: The database or all replicas are down, or Prometheus has no target.

      - alert: QuorateEventsWait
        expr: >-
          max by (job) (quorate_postgres_event_delay_seconds) > 300
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has unsent events that are older than 5 minutes"
          description: The view `relay_status` has the error and the event, or shows that no relay runs.

      - alert: QuorateEventsSetAside
        expr: >-
          max by (job) (quorate_postgres_set_aside_events) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has set events aside"
          description: The table `set_aside_events` has the reasons. Send or delete its rows.

      - alert: QuorateSagasWait
        expr: >-
          max by (job) (quorate_postgres_saga_delay_seconds) > 300
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has sagas that no replica claims"
          description: No replica has room for them, or has their definition.

      - alert: QuorateSagasParked
        expr: >-
          max by (job) (quorate_postgres_parked_sagas) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has parked sagas"
          description: The view `open_sagas` has their errors, and takes commands.

      - alert: QuorateSagasRetry
        expr: >-
          max by (job) (quorate_postgres_retrying_sagas) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has had failing steps for 30 minutes"
          description: A pivot is repeated without end. The view `open_sagas` has the errors.

      - alert: QuorateReplicaProblem
        expr: >-
          quorate_postgres_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a failing task or an unusable pool"
          description: The event `problem found` in its log has the cause.
