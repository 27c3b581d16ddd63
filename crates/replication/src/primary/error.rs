//! The errors of a replica.

use quorate_core::{Certainty, NodeId};
use thiserror::Error;

use super::Index;

/// Why an append was refused. The log is unchanged.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum AppendError {
    /// This replica is not the primary, or is transferring that role. Retry at `primary`, if it is
    /// known.
    #[error("this replica is not the primary: {}", redirect(*primary))]
    NotPrimary { primary: Option<NodeId> },
    /// The in-sync set is smaller than the `needed` number of copies.
    #[error("{needed} replicas must be in sync, found {in_sync}: start the others, and try again")]
    TooFewInSync { in_sync: usize, needed: usize },
    /// The `needed` number of copies is 0, or above the number of `replicas`.
    #[error(
        "the log can have 1 to {replicas} copies, not {needed}: change `Copies` or `min_in_sync`"
    )]
    Impossible { needed: usize, replicas: usize },
    /// The data is longer than [`Config::max_entry_bytes`](super::Config::max_entry_bytes).
    #[error("the entry has {bytes} bytes, and `max_entry_bytes` is {max}")]
    TooLarge { bytes: usize, max: usize },
    /// Backpressure: too many appends or bytes are waiting.
    #[error("too many appends are waiting: try again when one has ended")]
    Full,
    /// The disk of the primary is full. A backup takes over if it can.
    #[error("the disk is full: compact the log or free some space, and try again")]
    DiskFull,
}

/// Why an append did not get its copies. The entry may still be committed, so a retry may append it
/// twice.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Unfinished {
    /// Another replica has become the primary.
    #[error("the primary was replaced: the entry may have survived")]
    Deposed,
    /// The in-sync set has become smaller than the `needed` number of copies.
    #[error("{needed} replicas must stay in sync, found {in_sync}: the entry may survive")]
    TooFewInSync { in_sync: usize, needed: usize },
    /// A copy is missing after [`Config::append_timeout`](super::Config::append_timeout).
    #[error(
        "the append timed out, but the entry may survive: check the replicas and the authority"
    )]
    TimedOut,
}

/// Why a transfer of the primary role was refused.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum TransferError {
    /// Only the primary can transfer its role. `primary` is the replica to ask, if one is known.
    #[error("this replica is not the primary: {}", redirect(*primary))]
    NotPrimary { primary: Option<NodeId> },
    /// The replica `to` is not in sync, is silent, or has a full disk.
    #[error("{to} is not a working backup in sync: wait for it, or choose another")]
    NotInSync { to: NodeId },
}

/// Why a replica could not be restored from its records.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum RestoreError {
    /// A setting breaks the `rule`.
    #[error("the configuration breaks the rule: {rule}")]
    Invalid { rule: &'static str },
    /// A record does not continue the log, which ends at `last` after the preceding records.
    #[error("a record does not fit the log that ends at {last}: pass all records, in order")]
    Records { last: Index },
    /// The application has `applied` entries after the `last` one of the log.
    #[error("entry {applied} is applied, but the log ends at {last}: discard the applied state")]
    AppliedAhead { applied: Index, last: Index },
}

impl Certainty for AppendError {
    fn is_definite(&self) -> bool {
        true
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::Impossible { .. } | Self::TooLarge { .. })
    }
}

impl Certainty for Unfinished {
    fn is_definite(&self) -> bool {
        false
    }
}

fn redirect(primary: Option<NodeId>) -> String {
    match primary {
        Some(primary) => format!("ask {primary}"),
        None => "none is known, try again later".to_owned(),
    }
}
