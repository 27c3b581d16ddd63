//! The location of a data directory, and the rules for opening it.

use std::path::PathBuf;

use quorate_wal::data_dir::{OnRollback, Place};

use super::health::LOST_RECORDS;
use super::{BoxError, Health, StartError};

/// The location of a data directory, and the rules for opening it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The directory, on the file system or on another disk.
    pub place: Place,
    /// The content of its file `NODE`: the id, the protocol and the cluster, separated by spaces.
    pub owner: String,
    /// Whether to begin a new log if the directory is missing or empty. Default: `true`.
    pub creates_directory: bool,
    /// Allows a start on a log with corrupt or missing records. Default: `false`.
    pub accept_lost_records: bool,
    /// How to react if peers find that the directory is an old copy. Default: ignore it.
    pub on_rollback: OnRollback,
    /// Whether a host has chosen the path, so that it cannot be mistyped. Default: `false`.
    pub is_part: bool,
    /// Whether `accept_lost_records` comes from a recovery, and so holds for this start only.
    /// Default: `false`.
    pub is_recovering: bool,
    /// Receives the warnings about the directory.
    pub health: Health,
}

impl Config {
    /// Returns the default settings for a core without peers. `protocol` names its records.
    pub fn new(data: impl Into<PathBuf>, protocol: &str) -> Self {
        Self {
            place: Place::from(&data.into()),
            owner: format!("n1 {protocol} default"),
            creates_directory: true,
            accept_lost_records: false,
            on_rollback: OnRollback::Ignore,
            is_part: false,
            is_recovering: false,
            health: Health::new(quorate_core::NodeId(1)),
        }
    }

    /// Notes that synced records may be missing.
    ///
    /// # Errors
    ///
    /// [`StartError::LostRecords`] unless the operator accepts that.
    pub fn accept_loss(&self) -> Result<(), StartError> {
        if !self.accept_lost_records {
            return Err(StartError::LostRecords { path: self.path() });
        }
        self.health.note_lost_records();

        // A recovery accepts the loss only once, so it leaves no setting to unset.
        self.health.set_warning(LOST_RECORDS, (!self.is_recovering).then(|| UNSET.to_owned()));
        Ok(())
    }

    /// Returns a function for `map_err` that wraps an error in [`StartError::Open`].
    pub fn failed<E: Into<BoxError>>(&self) -> impl FnOnce(E) -> StartError {
        |error| StartError::Open { path: self.path(), source: error.into() }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.place.path().to_owned()
    }
}

const UNSET: &str =
    "the log may have lost records: unset `accept_lost_records` after the next write";
