//! The errors of backups and restores.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use thiserror::Error;

use crate::engine::client::ClientError;
use crate::engine::error::{ReadError, StartError};

/// Why a backup cannot be made, verified or restored.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The node has no leader, or has stopped. Try again later.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// No node has made the backup. Try again later.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The node or the connection has failed during the transfer. Another node can make a new one.
    #[error("the transfer of the backup has failed, so begin a new one")]
    Interrupted(#[source] ClientError),
    /// The state does not round-trip. Correct the field that `reason` names.
    #[error("the state does not round-trip through serde: {reason}")]
    Unreadable {
        /// The cause.
        reason: String,
    },
    /// The file of the backup cannot be written. An older file is unchanged.
    #[error("cannot write {path}")]
    File {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// The backup cannot be read from its source.
    #[error("cannot read the backup")]
    Io(#[source] io::Error),
    /// The data do not begin like a backup.
    #[error("this is not a Quorate backup: if it is compressed or encrypted, unpack it first")]
    NoBackup,
    /// A newer version of this crate has made the backup.
    #[error("the backup has the unknown version {version}: use a newer binary")]
    Version {
        /// Its version.
        version: u8,
    },
    /// The end of the backup is missing. Take another one.
    #[error("the backup is cut off after {bytes} bytes: take another one")]
    Cut {
        /// The size of the data that were found.
        bytes: u64,
    },
    /// A checksum is wrong, or further bytes follow the backup. Take another one.
    #[error("the backup is corrupt after byte {offset}: take another one")]
    Corrupt {
        /// The beginning of the corrupt part.
        offset: u64,
    },
    /// A restore needs a directory without a log. Nothing has changed.
    #[error("{path} has the log of a node: move the directory away, or choose an empty one")]
    NotEmpty {
        /// The directory.
        path: PathBuf,
    },
    /// The clock of this machine is behind the time of the backup. Counters that a restore raises
    /// by the time, such as fencing tokens, could repeat. Nothing has changed.
    #[error("this clock is {behind:.0?} behind the time of the backup: correct it")]
    Clock {
        /// The difference.
        behind: Duration,
    },
    /// The log was begun and cannot be finished, for example because the disk is full.
    #[error("the restore is unfinished; correct the cause, empty {path}, and retry")]
    Unfinished {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: StartError,
    },
    /// The directory belongs to another node, is in use, or cannot be opened.
    #[error(transparent)]
    Directory(#[from] StartError),
}
