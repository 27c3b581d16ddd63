//! Why a node cannot restart from its log.

use quorate_consensus::raft::RestoreError;
use quorate_core::StorageError;
use thiserror::Error;

/// Why [`RaftStore::restore`](crate::RaftStore::restore) failed. Nothing on the disk was changed.
///
/// Do not delete the log to start the node anyway: it would forget its votes.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The log cannot be read.
    #[error("cannot read the log of the node")]
    Storage(#[from] StorageError),
    /// The configuration is invalid, or the records are not those of one node.
    #[error("cannot restore the node from its log and configuration")]
    Restore(#[from] RestoreError),
}
