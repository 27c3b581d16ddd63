//! Admits the known peers of the same protocol and cluster, and notes why others fail.

use std::collections::BTreeMap;
use std::fmt::Display;

use parking_lot::Mutex;
use quorate_core::{Bytes, NodeId};
use quorate_transport::tcp::Gate;

#[derive(Debug)]
pub(crate) struct PeerGate {
    /// The protocol and the cluster, separated by a space.
    credentials: Bytes,
    /// The known peers, each with the reason that it would have if it had no connection.
    pub(crate) peers: Mutex<BTreeMap<NodeId, String>>,
}

impl PeerGate {
    pub(crate) fn new(protocol: &str, cluster: &str) -> Self {
        Self { credentials: format!("{protocol} {cluster}").into(), peers: Mutex::default() }
    }
}

impl Gate for PeerGate {
    fn credentials(&self) -> Bytes {
        self.credentials.clone()
    }

    fn admits(&self, peer: NodeId, credentials: Option<Bytes>, _is_dialed: bool) -> bool {
        let mut peers = self.peers.lock();
        let Some(reason) = peers.get_mut(&peer) else { return false };
        let credentials = credentials.unwrap_or_default();
        if credentials != self.credentials {
            let own = self.credentials.escape_ascii();
            *reason = format!("it runs `{}`, and this node `{own}`", credentials.escape_ascii());
            return false;
        }
        *reason = "it has closed the connection: this node may not be among its peers".into();
        true
    }

    fn dial_failed(&self, peer: NodeId, address: &str, cause: &dyn Display) {
        if let Some(reason) = self.peers.lock().get_mut(&peer) {
            *reason = format!("cannot connect to {address}: {cause}");
        }
    }
}
