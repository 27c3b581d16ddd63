//! The metrics that a node records while it works.

use std::sync::atomic::AtomicU64;
use std::time::Instant;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use super::{Kind, Outcome, Timed};

/// The counters and histograms of one node.
#[derive(Debug)]
pub(crate) struct Meter {
    requests: Family<[(&'static str, &'static str); 2], Counter>,
    /// The members of `requests`, by kind and outcome. They exist from the start, so that the first
    /// failure shows as a rise.
    counters: [[Counter; 3]; 3],
    /// In the order of [`Timed`].
    durations: [Histogram; 4],
    snapshot_bytes: Gauge<u64, AtomicU64>,
}

/// The beginning of some work, in real time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopwatch(Instant);

impl Meter {
    /// Counts `requests` that have ended.
    pub(crate) fn count(&self, kind: Kind, outcome: Outcome, requests: usize) {
        self.counters[kind as usize][outcome as usize].inc_by(requests as u64);
    }

    /// Records the time since the start of `stopwatch`.
    pub(crate) fn time(&self, work: Timed, stopwatch: Stopwatch) {
        self.durations[work as usize].observe(stopwatch.0.elapsed().as_secs_f64());
    }

    /// Records the size of a new snapshot.
    pub(crate) fn note_snapshot(&self, bytes: usize) {
        self.snapshot_bytes.set(bytes as u64);
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        let help = "Requests that have ended at this node";
        registry.register("requests", help, self.requests.clone());
        for ((name, help), histogram) in DURATIONS.into_iter().zip(&self.durations) {
            registry.register_with_unit(name, help, Unit::Seconds, histogram.clone());
        }
        let help = "Size of the last snapshot that this node has encoded since its start";
        registry.register_with_unit(
            "snapshot_size",
            help,
            Unit::Bytes,
            self.snapshot_bytes.clone(),
        );
    }
}

impl Default for Meter {
    fn default() -> Self {
        let requests = Family::default();
        let counters = Kind::NAMES.map(|kind| {
            ["ok", "failed", "unknown"].map(|outcome| {
                requests.get_or_create_owned(&[("kind", kind), ("outcome", outcome)])
            })
        });
        let histogram =
            |first, factor, count| Histogram::new(exponential_buckets(first, factor, count));
        // Up to 16 s, 6.6 s, 17 s and 131 s.
        let durations = [
            histogram(250e-6, 2.0, 17),
            histogram(100e-6, 2.0, 17),
            histogram(1e-6, 4.0, 13),
            histogram(2e-3, 4.0, 9),
        ];
        Self { requests, counters, durations, snapshot_bytes: Gauge::default() }
    }
}

impl Stopwatch {
    #[expect(clippy::disallowed_methods, reason = "no decision depends on this time")]
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }
}

/// The name and the help of each histogram, in the order of [`Timed`].
const DURATIONS: [(&str, &str); 4] = [
    ("write_duration", "Time from the arrival of a write, or of a batch, until it has ended"),
    ("sync_duration", "Time of one sync of the log"),
    ("apply_duration", "Time to apply one entry, which may have a batch of commands"),
    ("snapshot_duration", "Time to encode and check one snapshot"),
];
