//! The counters of a transport.

/// The counters of a [`Tcp`](super::Tcp) transport.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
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
    /// Failures to accept a connection, for example because the process has too many open files.
    pub accept_errors: u64,
}
