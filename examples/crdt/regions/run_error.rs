//! The reasons for which a node stops.

use std::io;

use quorate_core::{NodeId, StorageError};
use quorate_transport::DriveError;
use quorate_transport::tcp::BindError;
use quorate_wal::OpenError;
use thiserror::Error;

/// Why a node has stopped, and what the operator can do.
#[derive(Debug, Error)]
pub(super) enum RunError {
    #[error("{0} is named twice: give --id and each --peer an id of its own")]
    RepeatedId(NodeId),
    #[error("the address is not available: choose another one with --listen")]
    Listen(#[from] BindError),
    #[error("cannot open the log: {}", remedy(.0))]
    Open(#[from] OpenError),
    #[error("cannot read the log: check that --data is the folder of this program")]
    Replay(#[from] StorageError),
    #[error("cannot write the log: free or repair the disk; orders without `taken` may be lost")]
    Drive(#[from] DriveError),
    #[error("the driver has stopped: start the node again")]
    Stopped,
    #[error("cannot use the terminal: keep input and output open while the node runs")]
    Terminal(#[from] io::Error),
}

const fn remedy(error: &OpenError) -> &'static str {
    match error {
        OpenError::Locked { .. } => "stop the other process, or choose another folder with --data",
        OpenError::Io { .. } => "--data must be a writable folder on a disk with free space",
        _ => "move the folder away and start again; the peers send the orders that they have",
    }
}
