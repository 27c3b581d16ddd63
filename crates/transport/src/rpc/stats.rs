//! The counters of clients and servers.

use crate::socket::End;

/// The counters of a [`Client`](super::Client) or a [`Server`](super::Server). All but `open` count
/// from its start.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct Stats {
    /// Client: calls without an outcome. Server: running requests.
    pub open: u64,
    /// Responses that callers have received, or that services have returned.
    pub responses: u64,
    /// Client: bytes that have arrived, also of responses that are not complete yet.
    pub received_bytes: u64,
    /// Client: calls that ended as `NotSent`.
    pub not_sent: u64,
    /// Client: calls that ended as `Rejected`. Server: requests that were refused because it was
    /// overloaded or closing.
    pub rejected: u64,
    /// Client: calls that ended as `Unknown`. Server: requests whose service failed, or whose
    /// connection ended while they ran.
    pub unknown: u64,
    /// Client: answers that arrived after their call had ended. Server: requests whose deadline
    /// passed before or while they ran.
    pub late: u64,
    /// Client: calls that were dropped. Server: requests that their client has given up.
    pub cancelled: u64,
    /// Connections that were established, with valid hellos from both sides.
    pub connections: u64,
    /// Connections that were closed because of a [`HelloError`](crate::HelloError), a missing hello
    /// or a failure of TLS, or because there were too many.
    pub refused: u64,
    /// Connections that were closed because of a [`FrameError`](crate::FrameError).
    pub bad_frames: u64,
    /// Server: failures to accept a connection, for example because the process has too many open
    /// files.
    pub accept_errors: u64,
}

impl Stats {
    pub(super) fn count_end(&mut self, end: &End) {
        if end.is_refusal() {
            self.refused += 1;
        }
        if end.is_bad_frame() {
            self.bad_frames += 1;
        }
    }
}
