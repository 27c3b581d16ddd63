//! Decides when a node begins to serve clients, and whether a rolling restart may continue.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use quorate_core::NodeId;
use quorate_replication::Copies;
use tokio::time::{Instant, sleep, timeout};

use super::{Node, TICK};
use crate::call::Call;
use crate::error::{Error, Result};
use crate::ring::StoreId;

impl Node {
    /// Lets an early client wait, but for less than the 5 s after which drivers give up.
    pub(crate) async fn wait_until_serving(&self) -> Result<()> {
        let mut is_serving = self.is_serving.subscribe();
        if timeout(CLIENT_WAIT_MAX, is_serving.wait_for(|it| *it)).await.is_ok() {
            return Ok(());
        }
        Err(Error::Starting(self.problem().unwrap_or_else(|| JOINING.to_owned())))
    }

    /// Succeeds if this node counts for every quorum, also in the view of its peers.
    pub(crate) async fn check_readiness(&self) -> Result<(), String> {
        if let Some(problem) = self.problem() {
            return Err(problem);
        }
        let is_serving = *self.is_serving.borrow();
        if is_serving && self.is_known_to_peers().await { Ok(()) } else { Err(JOINING.to_owned()) }
    }

    /// Without this wait, the first clients would get "unavailable", or an old schema.
    pub(super) async fn begin_serving(&self) {
        let started_at = Instant::now();
        let settling = async {
            while !self.has_met_peers(started_at) || !self.is_known_to_peers().await {
                sleep(TICK).await;
            }
            while !self.are_stores_accepted().await {
                sleep(TICK).await;
            }
        };
        // A refill may take long. Meanwhile other replicas serve the requests of this node.
        _ = timeout(SETTLING_MAX, settling).await;
        self.refresh_schema().await;
        while self.catalog().is_err() {
            sleep(TICK).await;
        }
        self.load_addresses().await;
        self.is_serving.send_replace(true);
    }

    pub(super) async fn report_problems(&self) {
        let mut reported = None;
        loop {
            sleep(SETTLING_MAX).await;
            let problem = self.problem().or_else(|| self.warning());
            if problem != reported {
                self.report(problem.as_deref().unwrap_or("all stores are ready"));
                reported = problem;
            }
        }
    }

    /// Returns a problem of a log, even if the node still serves all requests.
    pub(crate) fn warning(&self) -> Option<String> {
        self.replicas.values().find_map(|replica| {
            Some(format!("{}: {}", replica.name, replica.log.checks.warnings().first()?))
        })
    }

    fn problem(&self) -> Option<String> {
        for replica in self.replicas.values() {
            if let Some(impairment) = replica.log.checks.impairment() {
                return Some(format!("{}: {impairment}", replica.name));
            }
        }
        if self.has_full_disk(self.id) {
            return Some("the disk is full".to_owned());
        }
        if self.replicas.values().all(|replica| replica.is_complete()) {
            return None;
        }
        let awaited: BTreeSet<NodeId> =
            self.replicas.values().flat_map(|replica| replica.status().awaited).collect();
        Some(match awaited.iter().find(|id| !self.links().tcp.is_connected(**id)) {
            Some(id) => format!(
                "a new or restored directory must copy from all nodes, and {id} is not connected: \
                 start it with the same --peers and --cluster-name"
            ),
            None => "copying data from the other nodes".to_owned(),
        })
    }

    fn has_met_peers(&self, started_at: Instant) -> bool {
        let is_absent = |id: NodeId| {
            id != self.id
                && started_at.elapsed() > DIALING_MAX
                && !self.links().tcp.is_connected(id)
        };
        let is_settled = |id: NodeId| {
            let is_available = |store: StoreId| self.available_replicas(store).contains(&id);
            is_absent(id) || self.ring.stores_at(id).all(is_available)
        };
        self.ring.nodes().all(is_settled)
    }

    /// A store notices that it is an old copy at its first contact with the peers.
    async fn are_stores_accepted(&self) -> bool {
        let probes = self.replicas.iter().map(|(store, replica)| {
            replica.get(PROBE_KEY.into(), Copies::Number(self.available_replicas(*store).len()))
        });
        join_all(probes).await.iter().all(Result::is_ok)
    }

    async fn is_known_to_peers(&self) -> bool {
        let card = self.publish_card();
        let ask = |id| self.call_peer(id, Call::Knows(card.clone()), self.options.request_timeout);
        join_all(self.live_peers().into_iter().map(ask)).await.iter().all(Result::is_ok)
    }
}

const PROBE_KEY: &str = "probe";
const JOINING: &str = "meeting the other nodes";

/// A peer that runs has connected by then.
const DIALING_MAX: Duration = Duration::from_secs(1);
const SETTLING_MAX: Duration = Duration::from_secs(3);
const CLIENT_WAIT_MAX: Duration = Duration::from_secs(4);
