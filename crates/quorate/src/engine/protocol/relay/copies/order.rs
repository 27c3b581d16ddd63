//! The orders of the core for a store, and their answers.

use std::fmt;

use quorate_consensus::Index;
use quorate_core::NodeId;

use super::{Piece, PieceRequest};
use crate::engine::protocol::identity::Identity;

/// An order for the store of a state on disk.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "the state must see every order")]
pub enum StoreOrder {
    /// Names the cluster. It comes before any entry, and before any chunk.
    Begin(Identity),
    /// Collect a finished commit, and delete garbage.
    Maintain {
        /// Whether to commit the buffer, too.
        is_commit_due: bool,
    },
    /// Read a chunk for another node.
    Read {
        /// The node.
        peer: NodeId,
        /// Its request.
        request: PieceRequest,
    },
    /// Drop the view of another node.
    Release {
        /// The node.
        peer: NodeId,
    },
    /// Write the next chunk of a copy, and switch to the copy after its last one.
    Write(Piece),
    /// Drop the unfinished copy, if there is one.
    Discard,
    /// Stop, because the leader has a state in memory.
    Refuse {
        /// The last entry of its snapshot.
        index: Index,
    },
}

pub(crate) enum StoreReport {
    /// The last entry that the store has committed.
    Stored(Index),
    Read {
        peer: NodeId,
        request: PieceRequest,
        piece: Option<Piece>,
    },
    Written {
        copy: u64,
        is_valid: bool,
    },
}

impl fmt::Display for StoreOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin(_) => f.write_str("begin"),
            Self::Maintain { is_commit_due: true } => f.write_str("commit"),
            Self::Maintain { is_commit_due: false } => f.write_str("maintain"),
            Self::Read { peer, request } => write!(f, "read for {peer} offset={}", request.offset),
            Self::Release { peer } => write!(f, "release {peer}"),
            Self::Write(piece) => write!(f, "write {piece}"),
            Self::Discard => f.write_str("discard"),
            Self::Refuse { index } => write!(f, "refuse {index}"),
        }
    }
}
