//! The rules of the application for the connections of a node.
//!
//! With a gate, the hello is followed by further bytes, which nodes without a gate ignore:
//!
//! ```text
//! offset  bytes  field        meaning
//!     52      8  start        `Config::epoch` of the sender
//!     60      8  acceptor     the node that the dialer expects, or the sender if it has accepted
//!     68      .  credentials  from the gate, at most 160 bytes
//! ```

use std::fmt::{Debug, Display};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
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
}

/// The bytes after a hello.
#[derive(Debug)]
pub(super) struct Extension {
    pub(super) start: u64,
    pub(super) acceptor: NodeId,
    pub(super) credentials: Bytes,
}

impl Extension {
    pub(super) fn encode(&self) -> Bytes {
        let length = self.credentials.len().min(CREDENTIALS_BYTES_MAX);
        let mut out = BytesMut::new();
        out.put_u64_le(self.start);
        out.put_u64_le(self.acceptor.0);
        out.put_slice(&self.credentials[..length]);
        out.freeze()
    }

    /// Returns `None` if the sender has no gate.
    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let start = bytes.try_get_u64_le().ok()?;
        let acceptor = NodeId(bytes.try_get_u64_le().ok()?);
        Some(Self { start, acceptor, credentials: bytes })
    }
}

/// Nodes without a gate refuse hello frames above 256 bytes.
const CREDENTIALS_BYTES_MAX: usize = 160;
