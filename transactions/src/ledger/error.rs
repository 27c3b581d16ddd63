//! The errors of transactions.

use quorate_core::{Certainty, NodeId, RequestError};
use thiserror::Error;

/// Why a transaction is not known to be committed.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum TransactError {
    /// A participant has voted no. No node applies its work. If the reason is not its resource but
    /// a full disk or unreadable work, its status has a warning.
    #[error("the transaction is aborted, because {node} has voted no")]
    VotedNo {
        /// The participant.
        node: NodeId,
    },
    /// A vote has not arrived in time. No node applies its work.
    #[error("the transaction is aborted, because the vote of {node} is missing: check its status")]
    VoteMissing {
        /// One of the participants whose votes are missing.
        node: NodeId,
    },
    /// The transaction has not begun, or its outcome is unknown. To settle the second case, give
    /// the work an id that the resource remembers, and refuses when it is repeated.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl Certainty for TransactError {
    fn is_definite(&self) -> bool {
        match self {
            Self::VotedNo { .. } | Self::VoteMissing { .. } => true,
            Self::Request(error) => error.is_definite(),
        }
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::Request(error) if error.is_permanent())
    }
}
