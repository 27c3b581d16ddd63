//! Random choices and hashes that follow from a seed.

use quorate_core::{NodeId, SplitMix64};

/// Returns an index below `length`, or 0 if `length` is 0.
pub(crate) fn index(length: usize, random: &mut SplitMix64) -> usize {
    usize::try_from(random.below(length.max(1) as u64)).expect("the index is below a usize")
}

pub(crate) fn choose(nodes: &[NodeId], random: &mut SplitMix64) -> Option<NodeId> {
    nodes.get(index(nodes.len(), random)).copied()
}

/// Returns a hash of `word`, which is a part of the format of messages.
pub(crate) const fn mix(word: u64) -> u64 {
    SplitMix64::new(word).next_u64()
}
