//! The error of the requests of operators.

use std::io;

use thiserror::Error;

use crate::StartError;

/// Why a change of the members, a backup, a restore or a recovery has failed. Each of them can be
/// repeated once the cause is gone.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum AdminError {
    /// A host or a part has refused the request, or has not answered.
    #[error("{reason}")]
    Failed {
        /// The host or the part, the cause, and the remedy.
        reason: String,
    },
    /// The backup is cut or corrupt. Nothing was restored.
    #[error("the backup is cut or corrupt after byte {offset}: copy it again, or use another one")]
    Corrupt {
        /// The end of its last whole block.
        offset: u64,
    },
    /// The host runs, or its settings or its directory are wrong.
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
