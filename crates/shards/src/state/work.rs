//! The orders of the relay to the state, and the reports that come back. Replicas are named by
//! their numbers.

use bytes::Bytes;
use quorate::internal::{CopyMessage, Piece, PieceRequest, TrialResult};
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::{Entry, Index};

use super::ReplicaMeta;
use crate::catalog::Catalog;
use crate::halt::{Position, Skip};
use crate::identity::Identity;
use crate::merge::{Cursor, MergePiece};
use crate::relay::Reader;
use crate::request::{Outcome, Read, Requester};

#[derive(Clone, Debug)]
pub(crate) enum Work {
    Adopt(Identity),
    /// A leader answers all requesters, and a follower those of its own node.
    Apply {
        number: u32,
        entries: Vec<Entry>,
        is_leader: bool,
    },
    Read {
        number: u32,
        requester: Requester,
        key: Bytes,
        read: Read,
    },
    Export {
        number: u32,
        to: ReplicaId,
        request: PieceRequest,
    },
    EndExport {
        copy: u64,
    },
    Import {
        number: u32,
        piece: Piece,
    },
    Recover(crate::recovery::Progress),
    EndImport {
        number: u32,
    },
    ReadMergePiece {
        number: u32,
        first: Cursor,
    },
    /// Reads the command of another binary.
    Trial {
        requester: Requester,
        key: Bytes,
        command: Bytes,
    },
    /// Checks whether `reader` has understood the command of the request `id`.
    CompareEcho {
        reader: Reader,
        id: u64,
        command: Bytes,
        echo: Bytes,
    },
    /// Makes the halted replica promise never to apply the write `at`.
    Consent {
        number: u32,
        at: Position,
    },
    /// No earlier start of this node can have applied the write `at`, which has failed.
    FirstAttempt {
        number: u32,
        at: Position,
    },
    /// The last work before an orderly stop.
    Flush,
    Skip {
        number: u32,
        skip: Skip,
    },
    /// A majority had other data at the entry `check`.
    Diverged {
        number: u32,
        check: Index,
    },
    /// Sent once in each round.
    Commit,
}

#[derive(Clone, Debug)]
pub(crate) enum Report {
    /// Work of this size has ended.
    Progress {
        bytes: usize,
    },
    Outcome(Requester, Outcome),
    /// The replica has applied an entry other than writes, switched to a copy, halted or resumed.
    Changed(ReplicaMeta),
    Catalog(Catalog),
    /// A write of an entry with the cluster time `time` has failed. `Changed` follows.
    Failed {
        number: u32,
        time: u64,
    },
    /// The replica queues its entries, so its core should deliver no more.
    Paused {
        number: u32,
    },
    Resumed {
        number: u32,
    },
    Measured {
        number: u32,
        bytes: u64,
    },
    /// `hash` is `None` if the data cannot be compared.
    Checked {
        number: u32,
        index: Index,
        hash: Option<u64>,
    },
    MergePiece {
        number: u32,
        piece: Box<MergePiece>,
    },
    Tried {
        requester: Requester,
        result: TrialResult,
    },
    Compared {
        reader: Reader,
        id: u64,
        result: TrialResult,
    },
    CommitBegun,
    CommitEnded,
    Flushed,
    /// This binary cannot decode the state of some key.
    UnreadableState,
    /// The range should split at `middle`.
    Large {
        number: u32,
        epoch: u64,
        middle: Bytes,
    },
    Exported {
        number: u32,
        to: ReplicaId,
        message: CopyMessage,
    },
    Imported {
        number: u32,
        copy: u64,
    },
    /// This report and the following ones are sent only when the store has committed them.
    Adopted(Identity),
    Recovery(crate::recovery::Progress),
    Stored(ReplicaMeta),
    Deleted {
        number: u32,
    },
}

impl Work {
    pub(crate) fn cost_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Apply { entries, .. } => entries.iter().map(Entry::cost_bytes).sum(),
                Self::Read { key, read, .. } => key.len() + read.query.len(),
                Self::Import { piece, .. } => piece.data.len(),
                Self::Trial { command, .. } => command.len(),
                Self::CompareEcho { command, echo, .. } => command.len() + echo.len(),
                _ => 0,
            }
    }
}
