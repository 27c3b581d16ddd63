//! The merge of a range, the *source*, into its left neighbor, the *target*.
//!
//! ```text
//! catalog   marks both ranges, so that neither splits or moves
//! source    applies Freeze, and serves no key again
//! source    its leader sends the data in pieces, as requests to the target
//! target    applies Absorb for each piece; with the last one, it serves the keys of the source
//! catalog   lists the extended target, which retires the replicas of the source
//! ```
//!
//! The data travel through the log of the target, so the two ranges need no common nodes, and a
//! majority of each suffices. `tests/merge_model.rs` checks all orders of these steps.

use bytes::Bytes;
use quorate::internal::Table;

use crate::descriptor::Descriptor;

/// The part that a replica has in an unfinished merge.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum MergeState {
    Frozen {
        target: MergeTarget,
    },
    /// The target stores keys up to `end`, and awaits the chunk at `next`.
    Absorbing {
        end: Option<Bytes>,
        next: Cursor,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MergeTarget {
    pub(crate) start: Bytes,
    /// The target keeps this epoch until it applies the last chunk.
    pub(crate) epoch: u64,
}

/// A place in the data of the source. The default is their beginning.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Cursor {
    /// A key of the store, without its space.
    pub(crate) key: Bytes,
    /// The bytes of its value that earlier chunks had. One value may exceed a frame.
    pub(crate) offset: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MergePiece {
    pub(crate) target: MergeTarget,
    pub(crate) source: Descriptor,
    pub(crate) first: Cursor,
    /// The first value begins at the offset of `first`, and the last one may be incomplete.
    pub(crate) pairs: Vec<(Bytes, Bytes)>,
    pub(crate) rest: Rest,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Rest {
    More {
        next: Cursor,
    },
    /// The last chunk has the state of the source that belongs to no key.
    End {
        time: u64,
        horizon: u64,
        table: Table,
    },
}
