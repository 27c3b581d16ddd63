//! The values with which a core starts, and its access to the peers and the status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_core::{Instant, NodeId};
use quorate_transport::tcp::Tcp;

use crate::gate::PeerGate;
use crate::{Config, Status};

/// The arguments for the constructor of a core, whose records have the type `R`.
#[derive(Debug)]
#[non_exhaustive]
pub struct Boot<R> {
    /// The settings of the node.
    pub config: Config,
    /// The records of former runs, oldest first.
    pub records: Vec<R>,
    /// Whether synced records may be missing at the end: see [`Config::accept_lost_records`].
    pub has_lost_records: bool,
    /// A new random number for each start.
    pub seed: u64,
    /// The time on the clock of the driver.
    pub now: Instant,
    /// For an application that changes the peers, or reports problems.
    pub environment: Environment,
}

/// The peers and the status of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Environment {
    node: NodeId,
    pub(crate) tcp: Tcp,
    gate: Arc<PeerGate>,
    warnings: Arc<Mutex<BTreeMap<&'static str, String>>>,
    undecodable_frames: Arc<AtomicU64>,
}

impl Environment {
    pub(crate) fn new(node: NodeId, tcp: Tcp, gate: Arc<PeerGate>) -> Self {
        Self { node, tcp, gate, warnings: Arc::default(), undecodable_frames: Arc::default() }
    }

    /// Replaces the peers and their addresses until the next start, and refuses all other nodes.
    /// This node may be among them. The core is not told.
    pub fn set_peers(&self, peers: &BTreeMap<NodeId, String>) {
        let mut known = self.gate.peers.lock();
        for former in known.keys().filter(|node| !peers.contains_key(node)) {
            self.tcp.remove_peer(*former);
        }
        known.retain(|node, _| peers.contains_key(node));
        for (node, address) in peers.iter().filter(|(node, _)| **node != self.node) {
            known.entry(*node).or_insert_with(|| "it has not answered yet".to_owned());
            self.tcp.set_peer(*node, address);
        }
    }

    /// Sets or clears the one of [`Status::warnings`] that concerns `topic`.
    pub fn set_warning(&self, topic: &'static str, warning: Option<String>) {
        let Some(warning) = warning else {
            self.warnings.lock().remove(topic);
            return;
        };
        let former = self.warnings.lock().insert(topic, warning.clone());
        if former.as_ref() != Some(&warning) {
            #[cfg(feature = "tracing")]
            tracing::warn!(node = self.node.0, problem = warning, "problem found");
        }
    }

    /// Returns the state of the network and the disk.
    #[must_use]
    pub fn status(&self) -> Status {
        let mut unreachable = self.gate.peers.lock().clone();
        let is_connected = |node: &NodeId| self.tcp.is_connected(*node);
        let connected: BTreeSet<_> = unreachable.keys().copied().filter(is_connected).collect();
        unreachable.retain(|node, _| !connected.contains(node));
        let stats = self.tcp.stats();
        Status {
            node: self.node,
            address: self.tcp.local_address(),
            connected,
            unreachable,
            warnings: self.warnings.lock().values().cloned().collect(),
            refused_connections: stats.refused,
            bad_frames: stats.bad_frames + self.undecodable_frames.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn has_warning(&self, topic: &str) -> bool {
        self.warnings.lock().contains_key(topic)
    }

    pub(crate) fn count_undecodable(&self) {
        self.undecodable_frames.fetch_add(1, Ordering::Relaxed);
    }
}
