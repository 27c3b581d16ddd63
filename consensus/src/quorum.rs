//! Quorums: the sets of nodes that can elect a leader or commit an entry.

mod flexible;
mod joint;
mod majority;
mod zoned;

use quorate_core::NodeId;
use thiserror::Error;

use crate::Index;

pub use flexible::Flexible;
pub use joint::Joint;
pub use majority::Majority;
pub use zoned::Zoned;
pub(crate) use zoned::check_spread;

/// A quorum system: every write quorum and every read quorum share a voter.
///
/// The methods call their arguments only for voters.
///
/// ```text
///   write quorum: commits entries, confirms a leader     every read quorum shares a voter with
///   read quorum:  elects a leader                        every write quorum, and so learns of all
///                                                        committed entries
/// ```
///
/// Source: Gifford, "Weighted Voting for Replicated Data" (SOSP 1979); Howard, Malkhi and
/// Spiegelman, "Flexible Paxos" (OPODIS 2016), for read quorums that are not write quorums.
///
/// # Examples
///
/// ```
/// use quorate_consensus::{Majority, NodeId, Quorum as _, Tally};
///
/// let voters = Majority::new((1..=3).map(NodeId))?;
/// // One vote decides nothing. Two of three win the election.
/// assert_eq!(voters.tally(&|node| (node.0 <= 1).then_some(true)), Tally::Pending);
/// assert_eq!(voters.tally(&|node| (node.0 <= 2).then_some(true)), Tally::Won);
/// # Ok::<(), quorate_consensus::QuorumError>(())
/// ```
#[doc(alias = "majority quorum")]
pub trait Quorum {
    /// Returns the voters, sorted, without repeats.
    fn voters(&self) -> &[NodeId];

    /// Returns whether the voters for which `has` returns `true` may commit entries, or confirm
    /// that a leader still leads.
    fn is_write_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool;

    /// Returns whether the voters for which `has` returns `true` may elect a leader.
    fn is_read_quorum(&self, has: &dyn Fn(NodeId) -> bool) -> bool;

    /// Returns whether every two read quorums share a voter. Otherwise, a term may have two
    /// leaders.
    fn reads_meet(&self) -> bool;

    /// Returns the greatest index that a write quorum has reached. `reached` returns the index that
    /// a voter has reached. The default takes O(n^2) time for n voters, and allocates memory.
    fn committed(&self, reached: &dyn Fn(NodeId) -> Index) -> Index {
        let mut indexes: Vec<Index> = self.voters().iter().map(|&voter| reached(voter)).collect();
        indexes.sort_unstable_by(|a, b| b.cmp(a));
        let is_reached = |&index: &Index| self.is_write_quorum(&|node| index <= reached(node));
        indexes.into_iter().find(is_reached).unwrap_or(Index::ZERO)
    }

    /// Returns the result of a vote so far. `vote` returns the answer of a voter, or `None` if it
    /// has not answered yet.
    fn tally(&self, vote: &dyn Fn(NodeId) -> Option<bool>) -> Tally {
        if self.is_read_quorum(&|node| vote(node) == Some(true)) {
            Tally::Won
        } else if self.is_read_quorum(&|node| vote(node) != Some(false)) {
            Tally::Pending
        } else {
            Tally::Lost
        }
    }
}

/// The result of a vote.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a vote has no other ends")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Tally {
    /// A quorum has granted the vote.
    Won,
    /// So many voters have refused that no quorum is possible any more.
    Lost,
    /// The result depends on voters that have not answered yet.
    Pending,
}

/// Why nodes cannot form a quorum system, or not one that can elect leaders.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum QuorumError {
    /// There are no voters.
    #[error("a quorum needs at least one voter")]
    Empty,
    /// A read quorum and a write quorum may have no common voter. A new leader could then lack
    /// committed entries.
    #[error("of {voters} voters, {read} readers and {write} writers may be disjoint")]
    Disjoint {
        /// The size of a read quorum.
        read: usize,
        /// The size of a write quorum.
        write: usize,
        /// The number of voters.
        voters: usize,
    },
    /// A quorum is larger than the number of voters.
    #[error("a quorum of {quorum} needs more than {voters} voters")]
    Unreachable {
        /// The size of the quorum.
        quorum: usize,
        /// The number of voters.
        voters: usize,
    },
    /// Two read quorums may have no common voter. A term could then have two leaders.
    #[error("two read quorums may be disjoint, and could elect two leaders in one term")]
    ReadsApart,
    /// The voters are in fewer zones than a commit needs. Add a voter in another zone, or lower
    /// the number. Witnesses and voters without a zone count for no zone.
    #[error("min_zones is {min_zones}, but the number of zones with voters is {zones}")]
    TooFewZones {
        /// The number of zones that have voters.
        zones: usize,
        /// The number of zones that a commit needs.
        min_zones: usize,
    },
}

/// Returns the `count`-th greatest index that `voters` have reached. Allocates nothing for up to 16
/// voters.
fn reached_by(count: usize, voters: &[NodeId], reached: &dyn Fn(NodeId) -> Index) -> Index {
    if let (2, &[first, second, third]) = (count, voters) {
        // The median, without sorting: most clusters have three voters.
        let first = reached(first);
        let second = reached(second);
        return reached(third).clamp(first.min(second), first.max(second));
    }
    let mut few = [Index::ZERO; FEW];
    let mut many = Vec::new();
    let indexes = if voters.len() <= FEW {
        &mut few[..voters.len()]
    } else {
        many.resize(voters.len(), Index::ZERO);
        &mut many[..]
    };
    for (index, &voter) in indexes.iter_mut().zip(voters) {
        *index = reached(voter);
    }
    indexes.sort_unstable_by(|a, b| b.cmp(a));
    indexes[count - 1]
}

fn count(voters: &[NodeId], has: &dyn Fn(NodeId) -> bool) -> usize {
    voters.iter().filter(|&&voter| has(voter)).count()
}

/// Sorts voters, and removes duplicates.
fn sorted(voters: impl IntoIterator<Item = NodeId>) -> Result<Vec<NodeId>, QuorumError> {
    let mut voters: Vec<NodeId> = voters.into_iter().collect();
    voters.sort_unstable();
    voters.dedup();
    if voters.is_empty() { Err(QuorumError::Empty) } else { Ok(voters) }
}

/// For up to this many voters, no memory is allocated.
const FEW: usize = 16;
