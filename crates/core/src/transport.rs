//! Sending and receiving frames.

use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;

use crate::NodeId;

/// Carries frames between this node and its peers. Frames may be lost, repeated and reordered.
///
/// A frame arrives complete and unchanged, or not at all: the transport detects corrupt frames and
/// drops them.
pub trait Transport: Send + Sync {
    /// Sends `frame` to `to`. The future is ready once the frame is queued or dropped. It never
    /// waits for an unreachable peer.
    fn send(&self, to: NodeId, frame: Bytes) -> impl Future<Output = ()> + Send;

    /// Returns the next frame and its sender. The future may be dropped at any time without losing
    /// a frame.
    ///
    /// # Errors
    ///
    /// [`Closed`] once no more frames can arrive.
    fn recv(&self) -> impl Future<Output = Result<(NodeId, Bytes), Closed>> + Send;
}

/// Shares a transport between a driver and its owner.
impl<T: Transport> Transport for Arc<T> {
    fn send(&self, to: NodeId, frame: Bytes) -> impl Future<Output = ()> + Send {
        T::send(self, to, frame)
    }

    fn recv(&self) -> impl Future<Output = Result<(NodeId, Bytes), Closed>> + Send {
        T::recv(self)
    }
}

/// Lends a transport to a driver.
impl<T: Transport> Transport for &T {
    fn send(&self, to: NodeId, frame: Bytes) -> impl Future<Output = ()> + Send {
        T::send(self, to, frame)
    }

    fn recv(&self) -> impl Future<Output = Result<(NodeId, Bytes), Closed>> + Send {
        T::recv(self)
    }
}

/// The transport is closed: no more frames will arrive.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("closed")]
pub struct Closed;
