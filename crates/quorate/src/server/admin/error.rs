//! The error type of administrative operations.

use std::io;

use quorate_transport::directory::StartError;
use thiserror::Error;

/// Why a membership change, backup, restore or recovery failed. All of them are safe to retry once
/// the cause is fixed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum AdminError {
    /// A host or a part has refused the request, or has not answered.
    #[error("{reason}")]
    Failed {
        /// The host or the part, the cause, and the remedy.
        reason: String,
    },
    /// The backup is truncated or corrupt. Nothing was restored.
    #[error(
        "the backup is truncated or corrupt after byte {offset}: copy it again, or use another one"
    )]
    Corrupt {
        /// The offset after the last intact block.
        offset: u64,
    },
    /// The host is still running, or its settings or directory are wrong.
    #[error(transparent)]
    Host(#[from] StartError),
    /// The backup or the directory cannot be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl AdminError {
    pub(crate) fn failed(reason: impl Into<String>) -> Self {
        Self::Failed { reason: reason.into() }
    }
}
