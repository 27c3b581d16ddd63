//! The reasons why a call of a pool has no response.

use quorate_core::{Certainty, NodeId};
use quorate_partitioning::BuildError;
use quorate_transport::rpc::RequestError;
use thiserror::Error;

/// Why a call has no response. [`is_definite`](Certainty::is_definite) is true only if none of its
/// attempts can have run.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum CallError {
    /// The last attempt that may have run. If there is none, the last attempt.
    #[error("the call to {node} has failed: {error}")]
    Request {
        /// The member that was called.
        node: NodeId,
        /// The outcome of that attempt.
        error: RequestError,
    },
    /// The circuit breakers of all candidates are open. Nothing was sent: try again later.
    #[error("the circuit breaker of {node} is open, after this error: {cause}")]
    Open {
        /// The last candidate.
        node: NodeId,
        /// Its last failure, which may belong to another call.
        cause: RequestError,
    },
    /// No member that could take the call has a server. Nothing was sent.
    #[error(
        "none of {members} members has a server for this call: wait for the join, and set the \
         metadata of each server to its host:port"
    )]
    NoServer {
        /// The number of members that are up.
        members: usize,
    },
    /// The function of [`Config::with_placement`](crate::Config::with_placement) has failed for the
    /// present members. Nothing was sent.
    #[error("the members cannot be placed: {0}")]
    Placement(BuildError),
    /// Less than a millisecond was left when the call began. Nothing was sent.
    #[error("the deadline had passed before the first attempt")]
    Deadline,
    /// The stream of changes has ended, so the list of members would become stale. Nothing was
    /// sent.
    #[error("the cluster was dropped: keep it for as long as the pool is used")]
    Stopped,
}

impl Certainty for CallError {
    fn is_definite(&self) -> bool {
        match self {
            Self::Request { error, .. } => error.is_definite(),
            _ => true,
        }
    }

    fn is_permanent(&self) -> bool {
        match self {
            Self::Request { error, .. } => error.is_permanent(),
            _ => matches!(self, Self::Stopped),
        }
    }

    fn requested_delay(&self) -> Option<std::time::Duration> {
        match self {
            Self::Request { error, .. } => error.requested_delay(),
            _ => None,
        }
    }
}
