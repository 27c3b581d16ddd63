//! The counters of a transport.

use std::fmt::Display;

use super::Shared;
use crate::socket::End;

/// The counters of a [`Tcp`](super::Tcp) transport.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Stats {
    /// Frames that were written to a socket.
    pub sent: u64,
    /// Frames that were read from a socket.
    pub received: u64,
    /// Frames that were dropped because the queue of the peer was full, the frame was too long, or
    /// the receiver was unknown.
    pub dropped: u64,
    /// Attempts to connect to a peer.
    pub dials: u64,
    /// Connections that were established, with valid hellos from both sides.
    pub sessions: u64,
    /// Connections closed because of a [`FrameError`](crate::FrameError).
    pub bad_frames: u64,
    /// Connections that were closed because of a [`HelloError`](crate::HelloError), a missing
    /// hello or a failure of TLS, or because there were too many.
    pub refused: u64,
}

impl Shared {
    /// Counts and reports the end of a connection.
    pub(super) fn count_end(&self, end: &End, peer: &dyn Display) {
        end.report(SIDE, peer);
        let mut stats = self.stats.lock();
        stats.bad_frames += u64::from(end.is_bad_frame());
        stats.refused += u64::from(end.is_refusal());
    }
}

pub(super) const SIDE: &str = "node";
