//! The errors of starts and stops.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_core::StorageError;
use thiserror::Error;

#[cfg(feature = "tls")]
use crate::CertificatesError;
use crate::DriveError;

/// Any error of a core or a storage.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// Why a node failed to start. Its port and its directory have been released.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// A setting has a value that cannot work.
    #[error("the setting `{key}` is invalid: {reason}")]
    Invalid {
        /// The name of the setting.
        key: &'static str,
        /// The reason why the value is invalid.
        reason: String,
    },
    /// The address is in use, or does not belong to this machine. See the setting `listen`.
    #[error("cannot listen at {address}")]
    Listen {
        /// The address.
        address: String,
        /// The error of the system.
        source: io::Error,
    },
    /// The directory belongs to another node, protocol or cluster. It is unchanged.
    #[error("{path} belongs to `{found}`, not to `{expected}`: {}", owner_remedy(found, expected))]
    OtherOwner {
        /// The directory.
        path: PathBuf,
        /// The id, the protocol and the cluster of this node.
        expected: String,
        /// The id, the protocol and the cluster that the directory names.
        found: String,
    },
    /// The directory is missing or has no log, and
    /// [`creates_directory`](super::Config::creates_directory) is off. Nothing was created.
    #[error(
        "{path} has no data of this node: correct `data`, mount its disk, or set \
         `creates_directory` for a first start"
    )]
    NoData {
        /// The directory.
        path: PathBuf,
    },
    /// The directory has a log that names no owner. It is unchanged.
    #[error(
        "{path} has a log without an owner: use another directory, or write `{expected}` into its \
         file NODE if the log is that of this node"
    )]
    NoOwner {
        /// The directory.
        path: PathBuf,
        /// The id, the protocol and the cluster of this node.
        expected: String,
    },
    /// Another node runs on the directory.
    #[error("{path} is in use: stop the node that runs on it")]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The end of the log is corrupt or missing, so acknowledged records may be lost.
    #[error(
        "the log in {path} may have lost acknowledged records: if peers have its data, empty the \
         directory; if it is the only copy, accept the loss with `quorate recover --part`, or \
         without a host with `accept_lost_records`"
    )]
    LostRecords {
        /// The directory.
        path: PathBuf,
    },
    /// A record before the end of the log is corrupt or missing. The directory is unchanged.
    ///
    /// A start with [`accept_lost_records`](super::Config::accept_lost_records) keeps the readable
    /// records. It moves the corrupt files into a subdirectory such as `damaged-1`, where the file
    /// `LOST` lists the records that are gone.
    #[error(
        "the log in {path} is corrupt: if peers have its data, empty the directory; if it is the \
         only copy, accept the loss with `quorate recover --part`, or without a host with \
         `accept_lost_records`, which keeps the readable records and lists the others"
    )]
    Damaged {
        /// The directory.
        path: PathBuf,
        /// The first corruption that was found.
        source: BoxError,
    },
    /// The directory, the log or a certificate cannot be used.
    #[error("cannot open {path}")]
    Open {
        /// The directory or the file.
        path: PathBuf,
        /// The cause.
        source: BoxError,
    },
    /// The host cannot open this part. The directory of the part is unchanged.
    #[error("cannot open the part `{name}`: {reason}")]
    Part {
        /// The name of the part.
        name: String,
        /// The cause, and the remedy.
        reason: String,
    },
    /// The section for this part in the host's settings is invalid.
    #[error(transparent)]
    Config(#[from] super::ConfigError),
    /// The core has refused its settings or its records.
    #[error(transparent)]
    Core(BoxError),
    /// The system has no resources for a thread or its runtime.
    #[error("cannot start the threads of the node")]
    Thread(#[source] io::Error),
}

/// Why a node stopped on its own. Fix the cause, and start it again.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum StopError {
    /// The disk has failed. Every acknowledged write had been synced before.
    #[error(transparent)]
    Storage(Arc<StorageError>),
    /// The core, its application or a command has panicked.
    #[error("the node has panicked: see the message of the panic")]
    Panicked,
    /// The directory was rolled back to an old copy, and the other nodes can work without this one.
    /// The next start moves the files into a subdirectory, and the peers rebuild the node. A
    /// `Store` keeps its files, and fetches only the missing data.
    #[error("the data directory is an old copy: start the node again, and its peers rebuild it")]
    WentBack,
    /// The async runtime that ran your code, such as the steps of workflows, has shut down.
    #[error("the async runtime of the start has ended: start again on a runtime that lasts")]
    RuntimeEnded,
}

#[cfg(feature = "tls")]
#[doc(hidden)]
impl From<CertificatesError> for StartError {
    fn from(error: CertificatesError) -> Self {
        match error {
            CertificatesError::Invalid { key, reason } => Self::Invalid { key, reason },
            CertificatesError::File { path, source } => Self::Open { path, source: source.into() },
        }
    }
}

impl From<DriveError> for StopError {
    fn from(DriveError::Storage(error): DriveError) -> Self {
        error.into()
    }
}

impl From<StorageError> for StopError {
    fn from(error: StorageError) -> Self {
        Self::Storage(Arc::new(error))
    }
}

/// Returns the advice for `OtherOwner`. Some protocol names include the ids of the voters, so the
/// owner also differs if the directory is right but `peers` has changed.
fn owner_remedy(found: &str, expected: &str) -> &'static str {
    let has_only_other_voters =
        without_voters(found).is_some_and(|owner| Some(owner) == without_voters(expected));
    if has_only_other_voters && matches!(without_voters(found), Some([_, "replica", _])) {
        return "keep the ids in `peers`, or list the first members in `ReplicaConfig::founders`; \
                on a host, the members are fixed";
    }
    if has_only_other_voters && matches!(without_voters(found), Some([_, "store", _])) {
        return "keep the ids in `peers`, or list the first members in \
                `leaderless::Config::replicas`; on a host, the members are fixed";
    }
    if has_only_other_voters {
        return "the members are fixed, so keep the ids in `peers`, and give a new machine the id \
                of the one that it replaces";
    }
    "use the directory of this node"
}

/// Splits an owner such as `n1 register-1-2-3 shop` into `["n1", "register", "shop"]`. Returns
/// `None` if the protocol name was not made by `Config::name_with_peers`.
fn without_voters(owner: &str) -> Option<[&str; 3]> {
    let (node, rest) = owner.split_once(' ')?;
    let (protocol, cluster) = rest.split_once(' ')?;
    let (kind, voters) = protocol.split_once('-')?;
    let has_voters =
        voters.starts_with("of-voters-") || voters.split('-').all(|id| id.parse::<u64>().is_ok());
    has_voters.then_some([node, kind, cluster])
}
