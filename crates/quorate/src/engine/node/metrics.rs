//! Exports the recorded metrics, and the status, in the formats of Prometheus.

use std::sync::atomic::AtomicU64;
use std::time::UNIX_EPOCH;

use prometheus_client::encoding::{prometheus_text, text};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};

use super::{AnyNode, Node};
use crate::engine::admin::meter::Meter;
use crate::engine::admin::status::Status;
use crate::engine::error::ReadError;
use crate::engine::server::service::ClientService;
use crate::engine::state::machine::Machine;

impl<S: Machine> Node<S> {
    /// Returns the metrics of this node as `OpenMetrics` text, for a program with an HTTP server of
    /// its own. Other programs set [`Config::http_address`](crate::Config::http_address).
    ///
    /// Serve the text with the content type
    /// `application/openmetrics-text; version=1.0.0; charset=utf-8`. Its last line is `# EOF`, so
    /// put other metrics before it. `docs/monitoring.md` lists the names, which are stable.
    ///
    /// # Errors
    ///
    /// [`ReadError::Stopped`] if the node has stopped.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::{Node, ReadError, StateMachine};
    ///
    /// async fn leads<S: StateMachine>(node: &Node<S>) -> Result<bool, ReadError> {
    ///     Ok(node.metrics().await?.lines().any(|line| line == "quorate_is_leader 1"))
    /// }
    /// ```
    #[doc(alias = "prometheus")]
    pub async fn metrics(&self) -> Result<String, ReadError> {
        Ok(text_of(&ClientService::<AnyNode>(self.any()).registry().await?))
    }
}

impl AnyNode {
    pub(super) fn register_state_gauges(&self, registry: &mut Registry) {
        for gauge in self.gauges().iter() {
            let family = ByLabel::default();
            for (value, figure) in &gauge.series {
                family.get_or_create(&[(gauge.label, value.clone())]).set(*figure);
            }
            registry.register(gauge.name, gauge.help, family);
        }
    }
}

type ByLabel = Family<[(&'static str, String); 1], Gauge<u64, AtomicU64>>;

pub(crate) fn registry_of(status: &Status, open: usize, meter: &Meter) -> Registry {
    let mut registry = Registry::with_prefix("quorate");
    register_gauges(&mut registry, status);
    register_counters(&mut registry, status);
    register_peers(&mut registry, status);
    register_shards(&mut registry, status);
    registry.register(
        "open_requests",
        "Requests that have not ended",
        ConstGauge::new(open as u64),
    );
    meter.register(&mut registry);
    registry
}

/// Returns the metrics as `OpenMetrics`.
pub(crate) fn text_of(registry: &Registry) -> String {
    let mut metrics = String::new();
    // Writing to a `String` cannot fail.
    _ = text::encode(&mut metrics, registry);
    metrics
}

/// Returns the metrics in the format that `promtool check metrics` and older collectors read.
pub(crate) fn prometheus_text_of(registry: &Registry) -> String {
    let mut metrics = String::new();
    // Writing to a `String` cannot fail.
    _ = prometheus_text::encode(&mut metrics, registry);
    metrics
}

fn register_shards(registry: &mut Registry, status: &Status) {
    let Some(counts) = status.shards else { return };
    let gauges = [
        ("ranges", "Ranges of the cluster", counts.ranges),
        ("changing_ranges", "Ranges that split, merge or move a replica", counts.changing),
        ("degraded_ranges", "Ranges with a voter that is down or behind", counts.degraded),
        ("halted_ranges", "Ranges with a halted replica", counts.halted),
        ("critical_ranges", "Ranges whose majority needs this node", counts.critical.unwrap_or(0)),
        ("lagging_entries", "Committed entries that the voters of this node lack", counts.lag),
        ("replicas", "Replicas on this node", counts.replicas),
        ("leading_replicas", "Replicas on this node that lead", counts.leaders),
        ("leaderless_replicas", "Replicas on this node that know no leader", counts.leaderless),
        ("sleeping_replicas", "Replicas on this node that sleep", counts.sleeping),
    ];
    for (name, help, value) in gauges {
        registry.register(name, help, ConstGauge::new(value));
    }
}

fn register_gauges(registry: &mut Registry, status: &Status) {
    let raft = status.raft;
    let is_voter = status.membership.is_voter(raft.id) && !raft.is_log_lost && !raft.is_in_doubt;
    let voters = status.membership.voters.len() as u64;
    let warnings = status.warnings.len() as u64;
    let gauges = [
        ("is_leader", "Whether this node leads", (raft.leader == Some(raft.id)).into()),
        ("has_leader", "Whether this node knows a leader", raft.leader.is_some().into()),
        ("is_voter", "Whether this node can vote", is_voter.into()),
        ("voters", "Voters of the cluster, as far as this node knows", voters),
        ("term", "Latest term that this node knows", raft.term.0),
        ("last_index", "Last entry of the log", raft.last_index.0),
        ("commit_index", "Last entry that this node knows to be committed", raft.commit_index.0),
        ("applied_index", "Last entry that the state has applied", status.applied.0),
        ("snapshot_index", "Last entry of the newest snapshot", raft.snapshot_index.0),
        ("is_disk_full", "Whether this node cannot write to its disk", status.is_disk_full.into()),
        ("warnings", "Likely mistakes in the configuration, which the status names", warnings),
    ];
    for (name, help, value) in gauges {
        registry.register(name, help, ConstGauge::<u64>::new(value));
    }
    let help = "Size of the files in the directory";
    registry.register_with_unit("disk_used", help, Unit::Bytes, ConstGauge::new(status.disk_bytes));
    if let Some(time) = status.certificate_expires_at {
        let seconds =
            ConstGauge::new(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
        let help = "Time since 1970 at which the certificate of this node expires";
        registry.register_with_unit("certificate_expiry_timestamp", help, Unit::Seconds, seconds);
    }
}

fn register_counters(registry: &mut Registry, status: &Status) {
    let counters = [
        ("leader_changes", "Leaders that this node has found", status.leader_changes),
        ("snapshot_failures", "Snapshots that did not round-trip", status.failed_snapshots),
        ("refused_connections", "Handshakes that were refused", status.refused_connections),
        ("refused_calls", "Calls that were invalid or not allowed", status.refused_calls),
        ("accept_errors", "Failures to accept a connection", status.accept_errors),
        ("bad_frames", "Messages that were invalid, or of another cluster", status.bad_frames),
        ("dropped_frames", "Messages to peers that were slow or down", status.dropped_frames),
    ];
    for (name, help, value) in counters {
        registry.register(name, help, ConstCounter::new(value));
    }
}

/// Only members get a series, so that strangers cannot add any.
fn register_peers(registry: &mut Registry, status: &Status) {
    let problems = ByLabel::default();
    for node in status.membership.nodes().filter(|node| *node != status.raft.id) {
        let has_problem = status.peer_problems.iter().any(|problem| problem.node == node);
        problems.get_or_create(&[("peer", node.to_string())]).set(has_problem.into());
    }
    registry.register("peer_has_problem", "Whether a member is silent or refused", problems);

    let lags = ByLabel::default();
    // A leader still calls a removed node for a while.
    for follower in status.followers.iter().filter(|it| status.membership.contains(it.node)) {
        let lag = status.raft.last_index.0.saturating_sub(follower.match_index.0);
        lags.get_or_create(&[("peer", follower.node.to_string())]).set(lag);
    }
    registry.register("peer_lag_entries", "Entries of this leader that a member lacks", lags);
}
