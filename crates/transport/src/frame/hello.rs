//! The first frame of a connection, with which the nodes identify themselves.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::NodeId;
use thiserror::Error;

/// The first frame that each side of a connection sends.
///
/// # Format
///
/// ```text
/// offset  bytes  field            meaning
///      0      4  magic            "QRT1"
///      4      1  lowest version   of the protocols that the sender knows: 2
///      5      1  highest version
///      6      2  -                0
///      8      8  node             the sender
///     16      8  cluster          must be that of the receiver
///     24      8  epoch            increases with every connection of the sender
///     32      4  max_frame_bytes  the longest frame that the sender accepts
///     36      4  max_requests     the limit of open requests, 0 = none allowed
///     40      4  window_bytes     the limit for the bodies of open requests, 0 = no limit
///     44      8  features         bit 0: the sender exchanges claims; other bits are ignored
///     52      8  start            the generation of the sender: its `tcp::Config::epoch`
///     60      8  acceptor         the node that the dialer expects, or the sender if it accepted
///     68      .  credentials      from the gate of the sender, at most 160 bytes
/// ```
///
/// Only a node with a gate sends the bytes from offset 52 on. Other receivers ignore them.
///
/// Clients and servers of `rpc` have the node `u64::MAX`. Their `max_frame_bytes` is 17 KiB more
/// than the longest body that they accept, which leaves room for any trace.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Hello {
    /// The sender.
    pub node: NodeId,
    /// The cluster of the sender.
    pub cluster: u64,
    /// A number that increases with every connection of the sender, also after restarts. The side
    /// that accepts the connection sends 0.
    pub epoch: u64,
    /// The length of the longest frame that the sender accepts.
    pub max_frame_bytes: u32,
}

/// A hello with the fields that only the transports of this crate use.
#[derive(Clone, Debug)]
pub(crate) struct Greeting {
    pub(crate) hello: Hello,
    pub(crate) max_requests: u32,
    pub(crate) window_bytes: u32,
    /// Whether the sender exchanges claims about data directories.
    pub(crate) has_claims: bool,
    pub(crate) extension: Option<Extension>,
}

/// The part of a hello that only nodes with a gate send.
#[derive(Clone, Debug)]
pub(crate) struct Extension {
    pub(crate) start: u64,
    pub(crate) acceptor: NodeId,
    pub(crate) credentials: Bytes,
}

/// Why a connection was rejected.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum HelloError {
    /// The first frame is not a valid hello.
    #[error("the peer uses another protocol")]
    NotHello,
    /// The peer runs release 0.1, which cannot work with later releases.
    #[error(
        "the peer runs release 0.1 of quorate: stop all nodes and clients, and start them with \
         the new release"
    )]
    Release01,
    /// The peer and this node have no version of the protocols in common.
    #[error("the peer supports versions {lowest} to {highest}, this node {VERSION}")]
    Version {
        /// The lowest version of the peer.
        lowest: u8,
        /// The highest version of the peer.
        highest: u8,
    },
    /// The peer belongs to another cluster.
    #[error("the peer belongs to cluster {found:#x}, this node to {expected:#x}")]
    Cluster {
        /// The cluster of the peer.
        found: u64,
        /// The cluster of this node.
        expected: u64,
    },
    /// The peer is not the expected node, is unknown, or must be dialed by this node.
    #[error("{found} may not make this connection")]
    Node {
        /// The id of the peer.
        found: NodeId,
    },
    /// The peer already has a newer connection.
    #[error("{node} has a newer connection")]
    Epoch {
        /// The peer.
        node: NodeId,
    },
}

impl Hello {
    /// Encodes the body of the frame.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.with_limits(0, 0).encode()
    }

    /// Decodes the body of the frame.
    ///
    /// # Errors
    ///
    /// [`HelloError::NotHello`] if `body` is not a hello, and [`HelloError::Release01`] or
    /// [`HelloError::Version`] if there is no common version.
    pub fn decode(body: Bytes) -> Result<Self, HelloError> {
        Greeting::decode(body).map(|greeting| greeting.hello)
    }

    /// Adds the limits for requests. A side that accepts none has the limits 0.
    pub(crate) const fn with_limits(self, max_requests: u32, window_bytes: u32) -> Greeting {
        Greeting { hello: self, max_requests, window_bytes, has_claims: false, extension: None }
    }
}

impl Greeting {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(HELLO_BYTES);
        out.put_slice(MAGIC);
        out.put_u8(VERSION);
        out.put_u8(VERSION);
        out.put_u16_le(0);
        out.put_u64_le(self.hello.node.0);
        out.put_u64_le(self.hello.cluster);
        out.put_u64_le(self.hello.epoch);
        out.put_u32_le(self.hello.max_frame_bytes);
        out.put_u32_le(self.max_requests);
        out.put_u32_le(self.window_bytes);
        out.put_u64_le(if self.has_claims { FEATURE_CLAIMS } else { 0 });
        if let Some(Extension { start, acceptor, credentials }) = &self.extension {
            out.put_u64_le(*start);
            out.put_u64_le(acceptor.0);
            out.put_slice(&credentials[..credentials.len().min(CREDENTIALS_BYTES_MAX)]);
        }
        out.freeze()
    }

    pub(crate) fn decode(mut body: Bytes) -> Result<Self, HelloError> {
        if body.len() < HELLO_BYTES || !body.starts_with(MAGIC) {
            return Err(HelloError::NotHello);
        }
        body.advance(MAGIC.len());
        let lowest = body.get_u8();
        let highest = body.get_u8();
        if highest == RELEASE_0_1 {
            return Err(HelloError::Release01);
        }
        if !(lowest..=highest).contains(&VERSION) {
            return Err(HelloError::Version { lowest, highest });
        }
        body.advance(2);
        let hello = Hello {
            node: NodeId(body.get_u64_le()),
            cluster: body.get_u64_le(),
            epoch: body.get_u64_le(),
            max_frame_bytes: body.get_u32_le(),
        };
        let max_requests = body.get_u32_le();
        let window_bytes = body.get_u32_le();
        let has_claims = body.get_u64_le() & FEATURE_CLAIMS != 0;
        let extension = (body.len() >= 16).then(|| Extension {
            start: body.get_u64_le(),
            acceptor: NodeId(body.get_u64_le()),
            // A slice would keep the buffer of the connection in memory.
            credentials: Bytes::copy_from_slice(&body),
        });
        Ok(Self { hello, max_requests, window_bytes, has_claims, extension })
    }
}

const MAGIC: &[u8] = b"QRT1";

/// The version of everything that follows the hello, up to the values of users.
const VERSION: u8 = 2;
const RELEASE_0_1: u8 = 1;

const FEATURE_CLAIMS: u64 = 1;
pub(crate) const HELLO_BYTES: usize = 52;

/// Receivers refuse hello frames above 256 bytes.
const CREDENTIALS_BYTES_MAX: usize = 160;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hello_with_limits_and_an_extension_keeps_its_bytes() {
        let hello = Hello { node: NodeId(1), cluster: 2, epoch: 3, max_frame_bytes: 4 };
        let extension = Extension { start: 7, acceptor: NodeId(8), credentials: "abc".into() };
        let greeting = Greeting { extension: Some(extension), ..hello.with_limits(5, 6) };
        let stored = [
            &b"QRT1\x02\x02\0\0"[..],
            &[1, 2, 3].map(u64::to_le_bytes).concat(),
            &[4, 5, 6].map(u32::to_le_bytes).concat(),
            &[0, 7, 8].map(u64::to_le_bytes).concat(),
            b"abc",
        ];
        assert_eq!(greeting.encode(), stored.concat());
        let read = Greeting::decode(stored.concat().into()).unwrap();
        assert_eq!(format!("{read:?}"), format!("{greeting:?}"));
    }
}
