//! The metrics of the queues, which each member measures in its own copy.

use std::time::Duration;

use quorate_core::{Instant, Timer};

use super::{DEFAULT_NAME, JobId, QueueStats, QueueStore};
use crate::Node;
use crate::engine::gauge::Gauge;

/// Updates the metrics of `node` once a second. Ends with the node.
pub(super) async fn publish_gauges(node: &Node<QueueStore>, timer: &impl Timer) {
    let mut arrivals = Arrivals::default();
    let measure = |store: &QueueStore| Some((store.last_number(), backlogs(store)));
    while let Ok((last_number, backlogs)) = node.wait_for(measure).await {
        let now = timer.now();
        arrivals.record(now, last_number);
        node.set_gauges(gauges(&backlogs, |job| arrivals.age_of(now, job)));
        timer.sleep_until(now + INTERVAL).await;
    }
}

struct Backlog {
    queue: String,
    stats: QueueStats,
    oldest_ready: Option<JobId>,
}

fn backlogs(store: &QueueStore) -> Vec<Backlog> {
    let mut names = store.names();
    // An empty queue does not exist, but the metrics should.
    if !names.iter().any(|name| name == DEFAULT_NAME) {
        names.push(DEFAULT_NAME.to_owned());
    }
    let backlog = |queue: String| Backlog {
        stats: store.stats(&queue),
        oldest_ready: store.oldest_ready(&queue),
        queue,
    };
    names.into_iter().map(backlog).collect()
}

fn gauges(backlogs: &[Backlog], age_of: impl Fn(JobId) -> Duration) -> Vec<Gauge> {
    let gauge = |name, help, figure: &dyn Fn(&Backlog) -> u64| Gauge {
        name,
        help,
        label: "queue",
        series: backlogs.iter().map(|it| (it.queue.clone(), figure(it))).collect(),
    };
    let age = |backlog: &Backlog| backlog.oldest_ready.map_or(0, |job| age_of(job).as_secs());
    vec![
        gauge("queue_ready_jobs", "Jobs that wait for a worker", &|it| it.stats.ready),
        gauge("queue_delayed_jobs", "Jobs that wait for their delay", &|it| it.stats.delayed),
        gauge("queue_in_flight_jobs", "Jobs that a worker has", &|it| it.stats.in_flight),
        gauge("queue_dead_letters", "Jobs that wait for an operator", &|it| it.stats.dead),
        gauge("queue_size_bytes", "Size of all jobs", &|it| it.stats.bytes),
        gauge("queue_oldest_job_age_seconds", "Time since the oldest ready job was sent", &age),
    ]
}

/// When this member has first seen the ids of jobs, newest first. The store has no such times.
#[derive(Default)]
struct Arrivals(Vec<Arrival>);

/// All jobs up to the id `last_number` were sent before `at`.
struct Arrival {
    at: Instant,
    last_number: u64,
}

impl Arrivals {
    fn record(&mut self, now: Instant, last_number: u64) {
        if self.0.first().is_some_and(|newest| newest.last_number == last_number) {
            return;
        }
        self.0.insert(0, Arrival { at: now, last_number });

        // Old entries are thinned out, so that a year takes about a thousand. The jobs of a dropped
        // entry get the time of the next newer one, which must be close to that of the next older.
        let mut position = 0;
        while let [newer, _, older, ..] = &self.0[position..] {
            let error = newer.at.saturating_duration_since(older.at);
            if error < now.saturating_duration_since(newer.at) / PRECISION {
                self.0.remove(position + 1);
            } else {
                position += 1;
            }
        }
    }

    fn age_of(&self, now: Instant, job: JobId) -> Duration {
        let including = self.0.partition_point(|arrival| arrival.last_number >= job.0);
        let first_seen_at = self.0[..including].last().map_or(now, |arrival| arrival.at);
        now.saturating_duration_since(first_seen_at)
    }
}

const INTERVAL: Duration = Duration::from_secs(1);

/// An age may be too low by one part in so many.
const PRECISION: u32 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_entries_give_the_ages_of_all_jobs() {
        let at = |second| Instant::default() + Duration::from_secs(second);
        let mut arrivals = Arrivals::default();
        for second in 0..=5000 {
            arrivals.record(at(second), second);
        }

        assert!(arrivals.0.len() < 400, "{}", arrivals.0.len());
        for age in 0..=5000 {
            let found = arrivals.age_of(at(5000), JobId(5000 - age)).as_secs();
            assert!((age - age / 32..=age).contains(&found), "{found} for {age}");
        }
    }
}
