# The input of `promtool test rules`.
rule_files: [../alerts.yml, ../../orders/alerts.yml, ../../coordination/alerts.yml]

tests:
  - name: stopped nodes stay critical
    interval: 1m
    input_series:
      - series: 'up{job="poll",instance="n1"}'
        values: 1x10 0x1600
      - series: 'quorate_has_leader{job="poll",instance="n1"}'
        values: 1x10 stale
      - series: 'quorate_postgres_is_reachable{job="orders",instance="a"}'
        values: 1x1610
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="QuorateClusterDown",severity="critical"}', value: 1}
          - {labels: '{alertname="QuorateNodeDown",severity="warning"}', value: 1}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 26h
        exp_samples:
          - {labels: '{alertname="QuorateClusterDown",severity="critical"}', value: 1}
          - {labels: '{alertname="QuorateNodeDown",severity="warning"}', value: 1}

  - name: vanished targets are critical
    interval: 1m
    input_series:
      - series: 'up{job="poll",instance="n1"}'
        values: 1x10 stale
      - series: 'quorate_has_leader{job="poll",instance="n1"}'
        values: 1x10 stale
      - series: 'quorate_postgres_is_reachable{job="orders",instance="a"}'
        values: 1x10 stale
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="QuorateClusterDown",severity="critical"}', value: 1}
          - {labels: '{alertname="QuorateDatabaseDown",severity="critical"}', value: 1}

  - name: work that waits in PostgreSQL is reported
    interval: 1m
    input_series:
      - series: 'quorate_has_leader{job="poll",instance="n1"}'
        values: 1x90
      - series: 'quorate_postgres_is_reachable{job="orders",instance="a"}'
        values: 1x90
      - series: 'quorate_postgres_event_delay_seconds{job="orders",instance="a"}'
        values: 0x40 0+60x50
      - series: 'quorate_postgres_saga_delay_seconds{job="orders",instance="a"}'
        values: 0x40 0+60x50
      - series: 'quorate_postgres_set_aside_events{job="orders",instance="a"}'
        values: 0x40 1x50
      - series: 'quorate_postgres_parked_sagas{job="orders",instance="a"}'
        values: 0x40 1x50
      - series: 'quorate_postgres_retrying_sagas{job="orders",instance="a"}'
        values: 0x40 1x50
      - series: 'quorate_postgres_problems{job="orders",instance="a"}'
        values: 0x40 1x50
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="QuorateEventsWait",severity="critical"}', value: 1}
          - {labels: '{alertname="QuorateSagasWait",severity="critical"}', value: 1}
          - {labels: '{alertname="QuorateEventsSetAside",severity="warning"}', value: 1}
          - {labels: '{alertname="QuorateSagasParked",severity="warning"}', value: 1}
          - {labels: '{alertname="QuorateSagasRetry",severity="warning"}', value: 1}
          - {labels: '{alertname="QuorateReplicaProblem",severity="warning"}', value: 1}

  - name: jobs that wait are reported once for all members
    interval: 1m
    input_series:
      - series: 'quorate_queue_oldest_job_age_seconds{job="images",instance="n1",queue="a"}'
        values: 0+60x20
      - series: 'quorate_queue_oldest_job_age_seconds{job="images",instance="n2",queue="a"}'
        values: 0+60x20
      - series: 'quorate_queue_dead_letters{job="images",instance="n1",queue="a"}'
        values: 0x8 1x12
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",job="images"})
        eval_time: 8m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing",job="images"})
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="QuorateJobsWait"}', value: 1}
          - {labels: '{alertname="QuorateDeadLetters"}', value: 1}

  - name: old backups are reported
    interval: 1m
    input_series:
      - series: 'quorate_has_leader{job="poll",instance="n1"}'
        values: 1x240
      - series: 'quorate_postgres_is_reachable{job="orders",instance="a"}'
        values: 1x240
      - series: 'quorate_host_backup_age_seconds{job="poll",instance="n1"}'
        values: 0+60x240
      - series: 'quorate_host_backup_interval_seconds{job="poll",instance="n1"}'
        values: 3600x240
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 170m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 190m
        exp_samples:
          - {labels: '{alertname="QuorateBackupOld"}', value: 1}
