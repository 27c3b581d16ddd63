//! Requests that a core answers later, with a delivery.

use std::fmt;

/// Identifies a request to one core. Requests are numbered from 1.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct RequestId(pub u64);

/// The outcome of a request, as a delivery.
///
/// A command that needs other nodes or the disk returns a [`RequestId`] at once, and the core
/// delivers one reply for that id later. A restart loses the requests that are not answered yet:
/// the restarted core delivers no replies for them.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "cores construct it")]
pub struct Reply<T> {
    /// The request that this answers.
    pub request: RequestId,
    /// The outcome of the request.
    pub outcome: T,
}

crate::id_from_str!(RequestId, "request ");

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "request {}", self.0)
    }
}

impl<T: fmt::Display> fmt::Display for Reply<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.request, self.outcome)
    }
}
