# Alert rules for a `WorkQueue`, in addition to ../deploy/alerts.yml.
groups:
  - name: quorate-queue
    rules:
      - alert: QuorateJobsWait
        expr: >-
          max by (job, queue) (quorate_queue_oldest_job_age_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "jobs wait in the queue {{ $labels.queue }}"
          description: Its workers are down or too slow, or use another name for the queue.

      - alert: QuorateDeadLetters
        expr: >-
          max by (job, queue) (quorate_queue_dead_letters) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the queue {{ $labels.queue }} has dead letters"
          description: "`dead_letters` has the reasons. Requeue or purge them."
