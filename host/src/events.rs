//! Logs each change of the connection to a peer once.

use std::collections::BTreeMap;

use quorate_core::NodeId;

use crate::Status;
use crate::gate::NOT_ANSWERED;

/// Whether each peer was connected at its last event.
#[derive(Debug, Default)]
pub(crate) struct PeerEvents(BTreeMap<NodeId, bool>);

impl PeerEvents {
    pub(crate) fn log_changes(&mut self, status: &Status) {
        let Status { node, connected, unreachable, .. } = status;
        self.0.retain(|peer, _| connected.contains(peer) || unreachable.contains_key(peer));

        for peer in connected {
            if self.0.insert(*peer, true) == Some(false) {
                tracing::info!(node = node.0, peer = peer.0, "peer is back");
            }
        }
        for (peer, reason) in unreachable.iter().filter(|(_, reason)| *reason != NOT_ANSWERED) {
            if self.0.insert(*peer, false) != Some(false) {
                tracing::warn!(node = node.0, peer = peer.0, reason, "peer is unreachable");
            }
        }
    }
}
