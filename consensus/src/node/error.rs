//! The errors of a running node.

use quorate_core::{Certainty, DecodeError, NodeId};
use quorate_transport::{CommandError, DriveError};
use thiserror::Error;

use crate::raft::ProposeError;
use crate::{Index, LogId};

/// Why a write has no answer. Except after [`Unknown`](Self::Unknown), its command is never
/// applied.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum WriteError {
    /// The node is not the leader, or is at a limit.
    #[error(transparent)]
    Rejected(#[from] ProposeError),
    /// The node has stopped, or too many calls are waiting.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The command cannot be decoded from its own encoding.
    #[error("the command does not round-trip: correct its `Wire`")]
    Unreadable(#[source] DecodeError),
    /// The node has lost its leadership or has stopped, after it appended the command. The next
    /// leader may still commit it.
    #[error("the outcome is unknown: repeat the write only if that is harmless")]
    Unknown,
}

/// Why a node has stopped.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StopError {
    /// The storage has failed. Start the node again from its durable records.
    #[error(transparent)]
    Drive(#[from] DriveError),
    /// A committed command or a snapshot has another format than this program expects.
    #[error("cannot decode the command or snapshot at {index}: run the version that wrote it")]
    Unreadable {
        /// The entry of the command, or the last entry of the snapshot.
        index: Index,
        /// The error of `Wire::decode`.
        source: DecodeError,
    },
    /// The state cannot be decoded from its own encoding. No snapshot was written, so the log still
    /// has all commands.
    #[error("the state does not round-trip: correct its `Wire`")]
    NoRoundTrip(#[source] DecodeError),
    /// Other nodes have lost their storages, and have elected a leader without an acknowledged
    /// write. This storage is unchanged, and may be the only one that has the write.
    #[error(
        "the leader {leader} lacks the committed entry {entry}, because storages were emptied or \
         rolled back: restore those, or replace this node to give up its writes"
    )]
    Forked {
        /// An entry that is committed on this node.
        entry: LogId,
        /// The leader that lacks it.
        leader: NodeId,
    },
}

impl Certainty for WriteError {
    fn is_definite(&self) -> bool {
        !matches!(self, Self::Unknown)
    }

    fn is_permanent(&self) -> bool {
        match self {
            Self::Rejected(error) => error.is_permanent(),
            Self::Unreadable(_) => true,
            Self::Command(_) | Self::Unknown => false,
        }
    }
}
