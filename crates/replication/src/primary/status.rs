//! The state and the counters of a replica.

use std::fmt;

use quorate_clocks::Generation;
use quorate_core::NodeId;

use super::{Fork, Index, Position};

/// The state of a replica. It may be ahead of the outputs that were polled.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Status {
    /// The role of this replica.
    pub role: Role,
    /// The primary, if it is this replica or was heard within its timeout.
    pub primary: Option<NodeId>,
    /// The generation of the newest roles.
    pub generation: Generation,
    /// The first index that is not compacted.
    pub first: Index,
    /// The end of the log, durable or not.
    pub last: Position,
    /// The last index that is durable here.
    pub durable: Index,
    /// The last index of this log that is known to be committed. A restarted replica or a new
    /// primary learns it from the in-sync set.
    #[doc(alias = "high-water mark")]
    pub commit_index: Index,
    /// Whether the replica has caught up since its disk was last replaced or found corrupt.
    pub is_complete: bool,
    /// Both histories, if the role is [`Role::Forked`].
    pub fork: Option<Fork>,
    /// At the primary, the number of lagging backups that stay in the in-sync set because of
    /// [`holds_commits`](super::Config::holds_commits). Commits wait unless it is 0.
    pub held_backups: usize,
}

/// The role of a replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Role {
    /// The replica waits for the first [`assign`](super::Replica::assign).
    Unassigned,
    /// The replica takes appends.
    Primary,
    /// The replica copies the log, or waits for a primary.
    Backup,
    /// The roles do not list the replica.
    Removed,
    /// The stored log does not belong to the roles: the directory is that of another log, or the
    /// authority has lost data. The replica changes nothing. Correct or move the directory, or
    /// continue with this log by [`take_over`](super::Replica::take_over).
    Foreign,
    /// The primary lacks entries that this replica knows to be committed, for example because it
    /// runs on an old copy of its disk. The replica changes nothing and confirms nothing.
    ///
    /// To continue with its history, call [`take_over`](super::Replica::take_over) here. To
    /// continue with that of the primary, move the directory away, and start on a new one.
    Forked,
}

/// Counters of the inputs that a replica has ignored.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct Stats {
    /// Messages and roles that no correct sender makes.
    pub invalid: u64,
    /// Stale or duplicate messages. They are part of normal operation.
    pub ignored: u64,
    /// Messages that were dropped because the outputs were not polled.
    pub dropped_over_limit: u64,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Unassigned => "unassigned",
            Self::Primary => "primary",
            Self::Backup => "backup",
            Self::Removed => "removed",
            Self::Foreign => "foreign",
            Self::Forked => "forked",
        })
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { role, generation, first, last, durable, commit_index, .. } = self;
        write!(f, "{role} generation={generation} first={first} last={last}")?;
        write!(f, " durable={durable} commit={commit_index}")?;
        if self.is_complete { Ok(()) } else { f.write_str(" incomplete") }
    }
}
