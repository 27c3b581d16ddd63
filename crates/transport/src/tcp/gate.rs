//! The rules of the application for the connections of a node.

use std::fmt::{Debug, Display};

use bytes::Bytes;
use quorate_core::NodeId;

/// Decides which connections a [`Tcp`](super::Tcp) uses, before one of them replaces another.
///
/// Between two nodes with gates, both sides dial, and a node may be admitted without being a known
/// peer. If both dials succeed, the connection that the lower id has dialed stays. For a peer
/// without a gate, the usual rules apply in addition: the lower id dials a known peer.
///
/// The methods run in the task of the sockets, so they must not block.
pub trait Gate: Debug + Send + Sync + 'static {
    /// Returns the bytes that the gate of the peer receives. The first 160 are sent. After a
    /// change, call [`Tcp::reconnect`](super::Tcp::reconnect).
    fn credentials(&self) -> Bytes;

    /// Returns whether to use a connection with `peer`. `credentials` is `None` if the peer has no
    /// gate. `is_dialed` says whether this node has dialed.
    fn admits(&self, peer: NodeId, credentials: Option<Bytes>, is_dialed: bool) -> bool;

    /// Handles the report that a dial has not reached `peer` at `address`.
    fn dial_failed(&self, peer: NodeId, address: &str, cause: &dyn Display);

    /// Returns whether the transport must tell clusters apart by the directories that their nodes
    /// have met, because the credentials have no random identity.
    #[doc(hidden)]
    fn refuses_foreign_directories(&self) -> bool {
        false
    }

    /// Returns whether this node waits to be added to a cluster.
    #[doc(hidden)]
    fn is_newcomer(&self) -> bool {
        false
    }

    /// Returns whether the peer is about to be added, and must therefore be a newcomer.
    #[doc(hidden)]
    fn expects_newcomer(&self, _peer: NodeId) -> bool {
        false
    }

    /// Handles the report that `peer` runs at `address` with an old copy of its data directory.
    #[doc(hidden)]
    fn peer_went_back(&self, peer: NodeId, address: &str, cause: &dyn Display) {
        self.dial_failed(peer, address, cause);
    }

    /// Handles the report that `peer` and this node have the directories of different clusters.
    /// [`dial_failed`](Self::dial_failed) follows.
    #[doc(hidden)]
    fn peer_is_foreign(&self, _peer: NodeId) {}
}
