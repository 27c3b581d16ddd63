//! The claims with which peers notice that the data directory of a node was rolled back.
//!
//! `quorate-wal` makes and checks them, and `quorate-transport` carries them. No part of the API.

use std::fmt::Debug;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use crate::{DecodeError, NodeId, Wire};

/// One node in the exchange of claims. It makes claims about its own directory, and is a witness of
/// the claims of its peers. No method blocks.
///
/// ```text
/// n1 tells n2    "run 7 of my directory has synced up to here"      claim, remember
/// n1 restarts    with a copy from before that point
/// n2 tells n1    the claim that it remembers                        recall
/// n1             lacks that run or that position, and stands back   check, rollback
/// ```
///
/// Source: the timeline history of PostgreSQL, and the failover log of Couchbase.
pub trait Witness: Debug + Send + Sync {
    /// Returns how far the directory is synced now, or `None` if this run is not durable.
    fn claim(&self) -> Option<Claim>;

    /// Remembers a claim of `peer`, which has passed its check.
    fn remember(&self, peer: NodeId, claim: Claim);

    /// Returns the last claim of `peer` for each of its latest directories.
    fn recall(&self, peer: NodeId) -> Vec<Claim>;

    /// Compares a claim that `peer` remembers with the own directory, and notes a rollback if the
    /// directory falls short of it.
    fn check(&self, peer: NodeId, recalled: Claim) -> Verdict;

    /// Returns the id of the own directory, and those of all remembered ones.
    fn known_directories(&self) -> Vec<u64>;

    /// Returns the first remembered claim of each recent run in which a peer has written.
    fn first_claims(&self) -> Vec<Claim>;

    /// Returns a peer that has taken part with an old copy, if the `first_claims` of another node
    /// show that, and this node has yet to decide whether it stands back.
    fn find_fork(&self, first_claims: &[Claim]) -> Option<NodeId>;

    /// Notes that `peer` has taken part with a copy that is older than the remembered claim. Unless
    /// this node has sessions with a majority, it stands back too, to keep the first history.
    fn note_fork(&self, peer: NodeId, has_majority: bool);

    /// Lets this node take part again after `note_fork`, because a majority has the first history.
    fn rule_out_fork(&self);

    /// Notes that messages of the protocol may pass between this node and a peer.
    fn note_session(&self);

    /// Returns the rollback that this run or an earlier one has found.
    fn rollback(&self) -> Option<Rollback>;

    /// Notes that the peers have reached this old copy at the address of the member, so it is no
    /// clone. The note lasts as long as the rollback.
    fn note_own_address(&self);

    /// Returns whether this run or an earlier one has called `note_own_address`.
    fn has_own_address(&self) -> bool;
}

/// The statement of a node that its directory has durably reached a certain state.
///
/// The format is the fields in their order, each number as a little-endian u64.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_structs, reason = "a further field needs a new format")]
pub struct Claim {
    /// The id of the directory, which follows from the random ids of its logs.
    pub directory: u64,
    /// Rises with each accepted loss. The claims of lower timelines are void.
    pub timeline: u64,
    /// The number of starts of the directory.
    pub run: u64,
    /// Differs for each start, because a copy repeats the numbers of runs.
    pub run_id: u64,
    /// The synced end of each log, or 0 for a log that the directory lacks.
    pub positions: [u64; Self::LOGS_MAX],
}

/// The result of the check of one claim.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a transport must handle each case")]
pub enum Verdict {
    /// The claim is about another directory.
    OtherDirectory,
    /// The directory has all that the claim states.
    Confirmed,
    /// The directory lacks the claimed state.
    FallsShort,
}

/// The finding that a directory lacks a state which it has claimed. The node takes no part.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "a further field needs a new format")]
pub struct Rollback {
    /// The node that has seen a later state. For `PeerForked`, the node with the old copy.
    pub peer: NodeId,
    /// Which of the two directories was rolled back, and with what consequence.
    pub kind: RollbackKind,
}

/// The kinds of a [`Rollback`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a further kind needs a new format")]
pub enum RollbackKind {
    /// The own directory is an old copy, which was found before it took part.
    OldCopy,
    /// The own directory is an old copy, and has written records in contact with other nodes. The
    /// cluster may have two histories.
    Forked,
    /// The peer has forked. The own directory is intact, and has the first history.
    PeerForked,
}

impl Claim {
    /// The most logs in one directory.
    pub const LOGS_MAX: usize = 2;
}

impl Wire for Claim {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.directory);
        out.put_u64_le(self.timeline);
        out.put_u64_le(self.run);
        out.put_u64_le(self.run_id);
        for position in self.positions {
            out.put_u64_le(position);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            directory: input.try_get_u64_le()?,
            timeline: input.try_get_u64_le()?,
            run: input.try_get_u64_le()?,
            run_id: input.try_get_u64_le()?,
            positions: [input.try_get_u64_le()?, input.try_get_u64_le()?],
        })
    }
}
