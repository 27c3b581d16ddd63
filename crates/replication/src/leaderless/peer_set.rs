//! Sets of peers, by their indexes in the sorted list of a store.

#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct PeerSet(u64);

impl PeerSet {
    pub(super) const fn insert(&mut self, peer_index: usize) {
        self.0 |= 1 << peer_index;
    }

    pub(super) const fn contains(self, peer_index: usize) -> bool {
        self.0 >> peer_index & 1 == 1
    }

    pub(super) const fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(super) const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(super) fn iter(self) -> impl Iterator<Item = usize> {
        let end = (u64::BITS - self.0.leading_zeros()) as usize;
        (0..end).filter(move |peer_index| self.contains(*peer_index))
    }
}

impl FromIterator<usize> for PeerSet {
    fn from_iter<I: IntoIterator<Item = usize>>(indexes: I) -> Self {
        Self(indexes.into_iter().fold(0, |bits, peer_index| bits | 1 << peer_index))
    }
}

/// The maximum number of members of a store: a set has one bit for each peer.
pub(super) const MEMBERS_MAX: usize = 64;
