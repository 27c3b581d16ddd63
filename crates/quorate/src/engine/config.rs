//! The configuration of a node.

mod part;
mod security;
#[cfg(feature = "toml")]
pub(crate) mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;

use quorate_consensus::raft;
use quorate_core::NodeId;

use crate::server::{Part, Tuning};

/// The settings of one part with Raft at one host. The fields of `Tuning` can be used directly.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NodeConfig {
    /// This node.
    pub node: NodeId,
    /// The directory of the part.
    pub data: PathBuf,
    /// The addresses of the nodes that it dials from its start, including this one.
    pub peers: BTreeMap<NodeId, String>,
    /// The first members. If it is empty, the node waits until it is added. A node with data
    /// ignores this field.
    pub founders: BTreeSet<NodeId>,
    /// `PartConfig::cluster`, or the name that a standalone node of release 0.1 has had.
    pub cluster: Option<u64>,
    tuning: Tuning,
    /// `None` in a simulation of the protocol alone, and for the repair of a stopped node.
    pub(crate) part: Option<Part>,
}

impl NodeConfig {
    /// Makes the default configuration of `node`. All peers are founders.
    pub fn new(
        node: NodeId,
        data: impl Into<PathBuf>,
        peers: impl IntoIterator<Item = (NodeId, impl ToString)>,
    ) -> Self {
        let peers: BTreeMap<_, _> =
            peers.into_iter().map(|(node, address)| (node, address.to_string())).collect();
        Self {
            node,
            data: data.into(),
            founders: peers.keys().copied().collect(),
            peers,
            cluster: None,
            tuning: Tuning::default(),
            part: None,
        }
    }

    /// Returns the configuration of Raft.
    pub(crate) fn raft(&self) -> raft::Config {
        let mut raft = raft::Config::new(self.node);
        raft.election_timeout = self.election_timeout.clone();
        raft.heartbeat_interval = self.heartbeat_interval;
        raft.lease_reads = self.lease_reads;
        // An entry also names its request.
        raft.max_proposal_bytes = self.max_command_bytes + 2048;
        // A node also has reads of its own.
        raft.max_pending_reads = self.max_requests.saturating_add(8);
        raft
    }

    /// Returns the identity that version 1 of the formats gave a new cluster.
    pub(crate) fn identity(&self) -> u64 {
        if let Some(cluster) = self.cluster {
            return cluster;
        }
        // The text is part of the format, including the `Debug` form of the address.
        let mut hash = FNV_BASIS;
        for node in &self.founders {
            let address = self.peers.get(node);
            for byte in format!("{node}={address:?};").bytes() {
                hash = (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
            }
        }
        hash
    }
}

impl Deref for NodeConfig {
    type Target = Tuning;

    fn deref(&self) -> &Tuning {
        &self.tuning
    }
}

impl DerefMut for NodeConfig {
    fn deref_mut(&mut self) -> &mut Tuning {
        &mut self.tuning
    }
}

/// The beginning of the warning about a part that its host keeps from its peers.
pub(crate) const HELD: &str = "the part is held";

/// The constants of the hash FNV-1a.
const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;
