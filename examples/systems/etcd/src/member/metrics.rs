//! The metrics that the usual alert rules of etcd read, under etcd's names.

use std::time::Duration;

use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use tonic::Code;

use super::Member;
use crate::errors::{Result, status_of};
use crate::methods::Route;
use crate::proto::signed;

pub(crate) struct Metrics {
    handled: Family<[Label; 4], Counter>,
    durations: Family<[Label; 3], Histogram>,
    /// The writes of clients that the cluster has not committed in time, or not accepted.
    pub(super) failed_proposals: Counter,
}

type Label = (&'static str, &'static str);

impl Metrics {
    /// Counts a gRPC call that has ended.
    pub(crate) fn count_call(&self, route: &Route, code: Code) {
        let [kind, service, method] = labels_of(route);
        let code = ("grpc_code", CODE_NAMES[code as usize]);
        self.handled.get_or_create(&[kind, service, method, code]).inc();
    }

    pub(crate) fn time_call(&self, route: &Route, duration: Duration) {
        self.durations.get_or_create(&labels_of(route)).observe(duration.as_secs_f64());
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            handled: Family::default(),
            // From 1.25 ms to 10 s.
            durations: Family::new_with_constructor(|| {
                Histogram::new(exponential_buckets(1.25e-3, 2.0, 14))
            }),
            failed_proposals: Counter::default(),
        }
    }
}

impl Member {
    /// Returns the metrics of this server, followed by those of its node.
    pub(crate) async fn metrics_text(&self) -> Result<String> {
        let of_node = self.node().metrics().await.map_err(status_of)?;

        let mut text = String::new();
        encode_registry(&mut text, &self.registry()).expect("a string grows as needed");
        for (name, alias) in ALIASES {
            for line in of_node.lines().filter(|line| line.contains(name)) {
                text += &line.replacen(name, alias, 1);
                text.push('\n');
            }
        }
        Ok(text + &of_node)
    }

    fn registry(&self) -> Registry {
        let Metrics { handled, durations, failed_proposals } = &self.metrics;
        let mut registry = Registry::default();
        registry.register("grpc_server_handled", "Calls that have ended", handled.clone());
        registry.register("grpc_server_handling_seconds", "Time of unary calls", durations.clone());
        let help = "Writes that were not committed";
        registry.register("etcd_server_proposals_failed", help, failed_proposals.clone());

        // A member that has not caught up knows neither figure. A quota of 0 would raise alerts.
        let facts = self.facts();
        if facts.revision.0 == 0 {
            return registry;
        }
        let size_help = "Size of the present keys and values";
        for (name, help, bytes) in [
            ("etcd_mvcc_db_total_size_in_bytes", size_help, facts.bytes),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", size_help, facts.bytes),
            ("etcd_server_quota_backend_bytes", "Limit of that size", facts.quota_bytes),
        ] {
            registry.register(name, help, ConstGauge::new(signed(bytes)));
        }
        registry
    }
}

const fn labels_of(route: &Route) -> [Label; 3] {
    let kind = if route.method.is_unary() { "unary" } else { "bidi_stream" };
    [("grpc_type", kind), ("grpc_service", route.service), ("grpc_method", route.name)]
}

/// The metrics of the node that etcd has under another name.
const ALIASES: [(&str, &str); 4] = [
    ("quorate_has_leader", "etcd_server_has_leader"),
    ("quorate_is_leader", "etcd_server_is_leader"),
    ("quorate_leader_changes", "etcd_server_leader_changes_seen"),
    ("quorate_sync_duration_seconds", "etcd_disk_wal_fsync_duration_seconds"),
];

/// The names that gRPC for Go gives the codes, by their numbers.
const CODE_NAMES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
