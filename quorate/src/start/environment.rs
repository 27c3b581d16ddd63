//! Connects the dispatcher with the network and the disk of a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::channel::mpsc;
use quorate_core::NodeId;
use quorate_transport::tcp::Tcp;
use quorate_wal::Wal;

use super::ports::Ports;
use crate::directory_numbers::DirectoryNumbers;
use crate::dispatcher::Environment;
use crate::files::Files;
use crate::gate::IdentityGate;
use crate::identity::Identity;
use crate::security::Security;
use crate::status::Status;

/// The network and the disk of a node.
pub(super) struct TcpAndLog {
    /// The addresses in the configuration.
    pub(super) peers: BTreeMap<NodeId, String>,
    pub(super) warnings: Vec<String>,
    pub(super) network: Tcp,
    pub(super) gate: Arc<IdentityGate>,
    pub(super) ports: Ports,
    pub(super) security: Security,
    pub(super) log: Wal,
    pub(super) files: Arc<Files>,
    /// Needs no bound, because the core asks for one write at a time.
    pub(super) due_numbers: mpsc::UnboundedSender<DirectoryNumbers>,
    pub(super) torn_bytes: u64,
}

impl Environment for TcpAndLog {
    fn set_address(&self, node: NodeId, address: &str) {
        match self.peers.get(&node) {
            // The cluster may have moved while this node was down.
            Some(other) if other != address && !address.is_empty() => {
                self.network.set_peer(node, format!("{address},{other}"));
            }
            _ => self.network.set_peer(node, address),
        }
    }

    fn set_identity(&self, identity: Identity) {
        self.gate.set_identity(identity);
        self.network.reconnect();
    }

    fn store_directories(&self, numbers: DirectoryNumbers) {
        // An error means that the node has ended.
        _ = self.due_numbers.unbounded_send(numbers);
    }

    fn measure(&self, status: &mut Status) {
        status.syncs = self.log.stats().syncs;
        status.torn_bytes = self.torn_bytes;
        status.warnings.extend_from_slice(&self.warnings);
        let network = self.network.stats();
        status.bad_frames += network.bad_frames;
        status.dropped_frames = network.dropped;
        status.refused_connections = network.refused;
        status.accept_errors = network.accept_errors;
        self.files.measure(status);
        self.security.measure(status);
        self.ports.measure(status);
    }
}
