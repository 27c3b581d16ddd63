//! The data of an entry.

use bytes::Bytes;
use quorate::internal::Ticket;

use crate::catalog::Edit;
use crate::merge::{MergePiece, MergeTarget};
use crate::request::Requester;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Command {
    /// `time` is the cluster time of the leader.
    Writes { time: u64, writes: Vec<Write> },
    /// Ends the range before `key`. The replicas of the rest get the number `child`.
    Split { epoch: u64, key: Bytes, child: u32 },
    /// The child has committed an entry, so a majority has its data.
    SplitDone { epoch: u64 },
    /// Only in the log of the catalog.
    Edits { edits: Vec<Edit> },
    /// The last change of the source of a merge.
    Freeze { epoch: u64, target: MergeTarget },
    /// The answer is the cursor of the next chunk, or `None` once the merge has ended.
    Absorb { requester: Requester, piece: Box<MergePiece> },
    /// Each replica hashes its data at this entry. `skip_count` is that of the leader.
    Check { skip_count: u64 },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Write {
    pub(crate) requester: Requester,
    pub(crate) ticket: Ticket,
    pub(crate) key: Bytes,
    /// A command of the user, or [`SPAN_PREFIX`] and a [`SpanCommand`].
    pub(crate) command: Bytes,
}

/// A write to the range of its key. The answer is the key at which to continue, if there is one.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SpanCommand {
    /// Keeps the horizon from passing `at`, for a backup. Only for the empty key.
    Pin {
        backup: u64,
        at: u64,
        lease_millis: u64,
    },
    RaiseHorizon {
        horizon: u64,
    },
    /// Removes the states of some keys, from that of the write on.
    Delete {
        end: Option<Bytes>,
    },
}

/// No encoded command of a user begins like this.
pub(crate) const SPAN_PREFIX: &[u8] = &[0xc1, 0xc1];
