//! Logs when a peer becomes unreachable or comes back, once for each change.

use std::collections::BTreeMap;

use quorate_core::NodeId;

use crate::running::Status;
use crate::running::gate::NOT_ANSWERED;

/// Whether each peer was connected when it was last checked.
#[derive(Debug, Default)]
pub(crate) struct PeerEvents(BTreeMap<NodeId, bool>);

impl PeerEvents {
    pub(crate) fn log_changes(&mut self, status: &Status) {
        let Status { node, connected, unreachable, .. } = status;
        self.0.retain(|peer, _| connected.contains(peer) || unreachable.contains_key(peer));

        for peer in connected {
            let was_connected = self.0.insert(*peer, true);
            if was_connected == Some(false) {
                tracing::info!(node = node.0, peer = peer.0, "peer is back");
            }
        }

        for (peer, reason) in unreachable {
            if reason == NOT_ANSWERED {
                // The first attempt to connect is still in progress.
                continue;
            }
            let was_connected = self.0.insert(*peer, false);
            if was_connected != Some(false) {
                tracing::warn!(node = node.0, peer = peer.0, reason, "peer is unreachable");
            }
        }
    }
}
