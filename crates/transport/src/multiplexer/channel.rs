//! The transport of one core in a multiplexer.

use std::fmt;
use std::future::poll_fn;

use bytes::Bytes;
use quorate_core::{Closed, NodeId, Transport};

use super::Multiplexer;
use super::inboxes::Key;

/// The [`Transport`] of one core, from [`Multiplexer::open`]. Dropping it closes the channel.
///
/// A closed channel sends nothing, and `recv` returns [`Closed`], which ends
/// [`drive`](crate::drive). Only one task at a time may wait in `recv`.
#[derive(Debug)]
pub struct Channel<T> {
    multiplexer: Multiplexer<T>,
    key: Key,
}

/// Names a [`Channel`]. Channels with the same id on different nodes exchange frames.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct ChannelId(pub u64);

impl<T> Channel<T> {
    pub(super) const fn new(multiplexer: Multiplexer<T>, key: Key) -> Self {
        Self { multiplexer, key }
    }

    /// Returns the id with which the channel was opened.
    #[must_use]
    pub const fn id(&self) -> ChannelId {
        self.key.id
    }
}

impl<T: Transport> Transport for Channel<T> {
    async fn send(&self, to: NodeId, frame: Bytes) {
        // Peers would take the frames of a replaced core for those of its successor.
        if !self.multiplexer.inboxes.lock().is_open(self.key) {
            return;
        }
        let prefixed = [&self.key.id.0.to_le_bytes()[..], &frame].concat();
        self.multiplexer.transport.send(to, prefixed.into()).await;
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        poll_fn(|cx| self.multiplexer.inboxes.lock().poll_pop(self.key, cx)).await
    }
}

impl<T> Drop for Channel<T> {
    fn drop(&mut self) {
        self.multiplexer.change(|inboxes| {
            if inboxes.is_open(self.key) {
                inboxes.close(self.key.id);
            }
        });
    }
}

quorate_core::id_from_str!(ChannelId, "");

impl fmt::Display for ChannelId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
