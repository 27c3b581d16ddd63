//! The state of the network and the disk of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::SystemTime;

use quorate_core::NodeId;

/// The state of the network and the disk of a node. Its `Display` is one line for a log.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Status {
    /// The id of this node.
    pub node: NodeId,
    /// The address at which it listens, with the port that the system has chosen for port 0.
    pub address: SocketAddr,
    /// The peers with a connection.
    pub connected: BTreeSet<NodeId>,
    /// All other peers, each with the reason.
    pub unreachable: BTreeMap<NodeId, String>,
    /// Problems that need an operator, such as a full disk or invalid certificates.
    pub warnings: Vec<String>,
    /// When this node started on an empty directory, if known. A recent time on all nodes means
    /// that they have bootstrapped a new cluster, perhaps because of a wrong path.
    pub created_at: Option<SystemTime>,
    /// The number of refused connections, such as those from another cluster.
    pub refused_connections: u64,
    /// The number of frames that were corrupt or could not be decoded.
    pub bad_frames: u64,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let peers = self.connected.len() + self.unreachable.len();
        write!(f, "{} reaches {} of {peers} peers", self.node, self.connected.len())?;
        for (peer, reason) in &self.unreachable {
            write!(f, "; {peer}: {reason}")?;
        }
        for warning in &self.warnings {
            write!(f, "; {warning}")?;
        }
        Ok(())
    }
}
