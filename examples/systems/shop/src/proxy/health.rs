//! The active and the passive health check, and the endpoints that they leave to the balancer.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use quorate::NodeId;
use quorate_core::{Instant, Output, Protocol as _, Timer as _};
use quorate_resilience::balance::Rules;
use quorate_resilience::health::{OutlierConfig, Outliers, Probe, ProbeConfig, Prober};
use quorate_resilience::{ConfigError, Endpoints, Outcome};
use quorate_transport::Tokio;
use tokio::time::{sleep, timeout};

use super::Proxy;
use super::endpoint::Endpoint;

pub(super) struct Health {
    prober: Mutex<Prober>,
    outliers: Outliers,
}

/// The endpoints that a route chooses together, such as those of one release.
pub(super) struct Group {
    pub(super) name: &'static str,
    /// Positions in `Proxy::endpoints`.
    pub(super) members: Vec<usize>,
    pub(super) balanced: RwLock<Endpoints>,
}

impl Health {
    pub(super) fn new(endpoints: &[Endpoint]) -> Result<Self, ConfigError> {
        let probes =
            ProbeConfig { interval: PROBE_INTERVAL, timeout: PROBE_INTERVAL, ..Default::default() };
        let mut prober = Prober::new(probes, fastrand::u64(..))?;
        for node in nodes(endpoints) {
            prober.insert(Tokio.now(), node);
        }
        let outliers = Outliers::new(OutlierConfig {
            // Ten times the default, so that a reader can watch a canary fail.
            consecutive: 50,
            minimum_calls: 100,
            minimum_nodes: 3,
            ejected_for: Duration::from_secs(15),
            ejected_for_max: Duration::from_secs(60),
            ejected_percent_max: 50,
            ..OutlierConfig::default()
        })?;
        outliers.set_nodes(nodes(endpoints));
        Ok(Self { prober: Mutex::new(prober), outliers })
    }
}

impl Group {
    /// Returns the groups in the order of their first endpoints.
    pub(super) fn of(endpoints: &[Endpoint]) -> Vec<Self> {
        let mut groups: Vec<Self> = Vec::new();
        for (position, endpoint) in endpoints.iter().enumerate() {
            let name = endpoint.target.group;
            match groups.iter_mut().find(|group| group.name == name) {
                Some(group) => group.members.push(position),
                None => {
                    groups.push(Self {
                        name,
                        members: vec![position],
                        balanced: RwLock::default(),
                    });
                }
            }
        }
        groups
    }
}

impl Proxy {
    /// Probes the endpoints, and ends ejections. Never ends.
    pub(super) async fn check_health(self: Arc<Self>) {
        let mut swept_at = Tokio.now();
        loop {
            let now = Tokio.now();
            for probe in self.due_probes(now) {
                tokio::spawn(Arc::clone(&self).probe(probe));
            }
            if now.saturating_duration_since(swept_at) >= SWEEP_INTERVAL {
                swept_at = now;
                for ejection in self.health.outliers.sweep(now) {
                    self.note_ejection(ejection.node);
                }
                for endpoint in &self.endpoints {
                    endpoint.pool.close_expired(now);
                }
            }
            self.apply_verdicts(now);
            sleep(TICK).await;
        }
    }

    pub(super) fn record_outcome(&self, position: usize, outcome: Outcome, now: Instant) {
        if let Some(ejection) = self.health.outliers.record(now, NodeId(position as u64), outcome) {
            self.note_ejection(ejection.node);
            self.apply_verdicts(now);
        }
    }

    pub(super) fn forget_ejections(&self) {
        self.health.outliers.set_nodes([]);
        self.health.outliers.set_nodes(nodes(&self.endpoints));
        self.apply_verdicts(Tokio.now());
    }

    pub(super) fn endpoint(&self, node: NodeId) -> &Endpoint {
        &self.endpoints[usize::try_from(node.0).expect("the id is a position")]
    }

    fn due_probes(&self, now: Instant) -> Vec<Probe> {
        let mut prober = self.health.prober.lock();
        prober.handle_timeout(now);
        let mut probes = Vec::new();
        while let Some(output) = prober.poll_output() {
            if let Output::Deliver(probe) = output {
                probes.push(probe);
            }
        }
        probes
    }

    async fn probe(self: Arc<Self>, probe: Probe) {
        let answer = timeout(PROBE_INTERVAL, self.endpoint(probe.node).probe()).await;
        self.health.prober.lock().answered(Tokio.now(), probe, answer == Ok(true));
    }

    /// Copies the verdicts of both checks to the endpoints, where requests read them without locks.
    fn apply_verdicts(&self, now: Instant) {
        let mut has_changed = false;
        for node in nodes(&self.endpoints) {
            let endpoint = self.endpoint(node);
            let is_up = self.health.prober.lock().is_up(node);
            let is_ejected = self.health.outliers.is_ejected(now, node);
            let was_up = endpoint.is_up.swap(is_up, Ordering::Relaxed);
            let was_ejected = endpoint.is_ejected.swap(is_ejected, Ordering::Relaxed);
            if is_up != was_up || is_ejected != was_ejected {
                has_changed = true;
                let endpoint = &endpoint.target.name;
                tracing::info!(
                    endpoint,
                    is_up,
                    is_ejected,
                    "the health of an endpoint has changed"
                );
            }
        }
        if has_changed {
            for group in &self.groups {
                self.rebalance(group, now);
            }
        }
    }

    fn rebalance(&self, group: &Group, now: Instant) {
        let local_zone = self.config.local_zone.map(|zone| zone as u32);
        // No panic threshold: without a healthy endpoint, `choose` tries the others anyway.
        let rules = Rules { local_zone, panic_percent: 0, ..Rules::default() };
        let members = group.members.iter().map(|position| quorate_resilience::Endpoint {
            zone: self.endpoints[*position].target.zone.map_or(0, |zone| zone as u32),
            ..quorate_resilience::Endpoint::new(NodeId(*position as u64))
        });
        let mut balanced = group.balanced.write();
        *balanced =
            balanced.successor(now, &rules, members, |node| self.endpoint(node).is_healthy());
    }
}

fn nodes(endpoints: &[Endpoint]) -> impl Iterator<Item = NodeId> + use<> {
    (0..endpoints.len() as u64).map(NodeId)
}

/// Also the timeout of a probe. An endpoint is down after three failed ones.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(100);
