//! Sets of voters, as bits.

use quorate_core::NodeId;

use crate::Quorum;

/// A set of voters, with one bit for each position in [`Quorum::voters`].
pub(super) type Voters = u16;

/// Returns the set that has only the voter at `position`.
pub(super) const fn only(position: usize) -> Voters {
    1 << position
}

/// Returns whether the voter at `position` is in `set`.
pub(super) const fn contains(set: Voters, position: usize) -> bool {
    set & only(position) != NONE
}

/// Returns whether a node is in `set`, in the form that the methods of [`Quorum`] take.
pub(super) fn members(quorum: &impl Quorum, set: Voters) -> impl Fn(NodeId) -> bool {
    let ids = quorum.voters();
    move |node| {
        let position = ids.iter().position(|id| *id == node);
        position.is_some_and(|position| contains(set, position))
    }
}

/// The empty set.
pub(super) const NONE: Voters = 0;

/// The most voters. The check of the quorums tries 2^16 sets of them.
pub(super) const VOTERS_MAX: usize = Voters::BITS as usize;
