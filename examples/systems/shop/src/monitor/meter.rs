//! Counts and times the requests that a process serves.

use std::time::Duration;

use hyper::StatusCode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

/// Clones share their numbers.
#[derive(Clone, Debug)]
pub(crate) struct Meter {
    requests: Family<[(&'static str, &'static str); 1], Counter>,
    /// The counters of `requests`, by [`Ending`], so that a request needs no lookup.
    by_ending: [Counter; 3],
    duration: Histogram,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Ending {
    Ok,
    /// The request was at fault.
    Refused,
    Failed,
}

impl Meter {
    pub(crate) fn record(&self, ending: Ending, duration: Duration) {
        self.by_ending[ending as usize].inc();
        self.duration.observe(duration.as_secs_f64());
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("requests", "Requests that have ended", self.requests.clone());
        let help = "Time from the arrival of a request to its answer";
        registry.register_with_unit("request_duration", help, Unit::Seconds, self.duration.clone());
    }
}

impl Default for Meter {
    fn default() -> Self {
        let requests: Family<_, Counter> = Family::default();
        let counter = |outcome| requests.get_or_create(&[("outcome", outcome)]).clone();
        let by_ending = ["ok", "refused", "failed"].map(counter);
        // From 250 microseconds to 4 s.
        let duration = Histogram::new(exponential_buckets(0.000_25, 2.0, 15));
        Self { requests, by_ending, duration }
    }
}

impl From<StatusCode> for Ending {
    fn from(status: StatusCode) -> Self {
        if status.is_server_error() {
            Self::Failed
        } else if status.is_client_error() {
            Self::Refused
        } else {
            Self::Ok
        }
    }
}
