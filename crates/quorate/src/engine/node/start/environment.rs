//! Connects the dispatcher with the network and the disk of a node.

use std::sync::Arc;

use futures::channel::mpsc;
use quorate_consensus::Membership;
use quorate_core::NodeId;
use quorate_wal::Wal;

use crate::engine::admin::status::Status;
use crate::engine::node::dispatcher::Environment;
use crate::engine::protocol::directory_numbers::DirectoryNumbers;
use crate::engine::protocol::identity::Identity;
use crate::engine::server::Sockets;
use crate::engine::server::files::Files;

/// The network and the disk of a node.
pub(super) struct TcpAndLog {
    pub(super) network: Sockets,
    pub(super) log: Wal,
    pub(super) files: Arc<Files>,
    /// Needs no bound, because the core asks for one write at a time.
    pub(super) due_numbers: mpsc::UnboundedSender<DirectoryNumbers>,
    pub(super) torn_bytes: u64,
}

impl Environment for TcpAndLog {
    fn set_address(&self, node: NodeId, address: &str) {
        self.network.set_address(node, address);
    }

    fn set_identity(&self, identity: Identity) {
        self.network.set_identity(identity);
    }

    fn set_leader(&self, leader: Option<NodeId>, members: &Membership) {
        self.network.set_leader(leader, members);
    }

    fn store_directories(&self, numbers: DirectoryNumbers) {
        // An error means that the node has ended.
        _ = self.due_numbers.unbounded_send(numbers);
    }

    fn measure(&self, status: &mut Status) {
        status.syncs = self.log.stats().syncs;
        status.torn_bytes = self.torn_bytes;
        self.network.measure(status);
        self.files.measure(status);
    }
}
