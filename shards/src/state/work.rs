//! The orders of the relay to the state, and the reports that come back. Replicas are named by
//! their numbers.

use bytes::Bytes;
use quorate::internal::{CopyMessage, Piece, PieceRequest};
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::{Entry, Index, LogId};

use crate::catalog::Catalog;
use crate::descriptor::Descriptor;
use crate::identity::Identity;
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
    EndImport {
        number: u32,
    },
    Commit,
}

#[derive(Clone, Debug)]
pub(crate) enum Report {
    /// Work of this size has ended.
    Progress {
        bytes: usize,
    },
    Outcome(Requester, Outcome),
    /// The replica has applied an entry other than writes, or has switched to a copy.
    Changed(ReplicaMeta),
    Catalog(Catalog),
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
    /// The last three are sent only when the store has committed them.
    Adopted(Identity),
    Stored(ReplicaMeta),
    Deleted {
        number: u32,
    },
}

/// The state of a replica, without the data of its keys and its deduplication table.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ReplicaMeta {
    pub(crate) number: u32,
    pub(crate) descriptor: Descriptor,
    pub(crate) applied: LogId,
    /// Between `Split` and `SplitDone`: the number of the child, and the index of the split.
    pub(crate) split: Option<(u32, Index)>,
    /// The greatest cluster time in its entries.
    pub(crate) time: u64,
    /// The oldest snapshot that the rows of transactions serve. It only rises.
    pub(crate) horizon: u64,
    pub(crate) space: u32,
    /// The last measured size, and everything that was written since.
    pub(crate) bytes: u64,
    /// If the replica began with data: the entry before its log, and its first voters.
    pub(crate) birth: Option<(LogId, Vec<ReplicaId>)>,
}

impl Work {
    pub(crate) fn cost_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Apply { entries, .. } => entries.iter().map(Entry::cost_bytes).sum(),
                Self::Read { key, read, .. } => key.len() + read.query.len(),
                Self::Import { piece, .. } => piece.data.len(),
                _ => 0,
            }
    }
}
