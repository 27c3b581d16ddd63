//! The keys and the members of a range.

use bytes::Bytes;
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::{Membership, NodeId};
use quorate_partitioning::RangeId;
use quorate_partitioning::range_map::KeyRange;

/// A range, as the catalog of one node lists it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct RangeInfo {
    /// The id of the range. The lower half of a split or a merge keeps it.
    pub id: RangeId,
    /// Its keys. In a hashed layout, the bounds are hashes of 8 bytes.
    pub keys: KeyRange,
    /// The nodes whose replicas vote.
    pub nodes: Vec<NodeId>,
    /// Whether the range splits, merges, or moves a replica.
    pub is_changing: bool,
}

/// The first key of a range never changes, and identifies the range in messages.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Descriptor {
    /// The number of its first replicas.
    pub(crate) id: u32,
    pub(crate) keys: KeyRange,
    /// Rises with each applied change of the members or the keys. Of two ranges that have had the
    /// same key, the later one has the greater epoch. 0 in an empty replica.
    pub(crate) epoch: u64,
    pub(crate) voters: Vec<ReplicaId>,
    /// Learners, and voters that are leaving.
    pub(crate) others: Vec<ReplicaId>,
}

impl Descriptor {
    pub(crate) fn set_members(&mut self, members: &Membership) {
        self.epoch += 1;
        (self.voters, self.others) = members
            .nodes()
            .map(ReplicaId::of)
            .partition(|id| members.voters.contains(&id.member()));
    }

    /// Ends this range before `key`, and returns the rest, whose replicas have the number `child`.
    pub(crate) fn split_off(&mut self, key: &[u8], child: u32) -> Self {
        let start = Bytes::copy_from_slice(key);
        self.epoch += 1;
        Self {
            id: child,
            keys: KeyRange { end: self.keys.end.replace(start.clone()), start },
            epoch: self.epoch,
            voters: self.voters.iter().map(|voter| ReplicaId { number: child, ..*voter }).collect(),
            others: Vec::new(),
        }
    }

    /// Returns the part of `wanted` that lies in this range, and the first key of the rest.
    /// `wanted` begins in this range.
    pub(crate) fn part_of(&self, wanted: KeyRange) -> (KeyRange, Option<Bytes>) {
        let next_range = self.keys.end.clone().filter(|end| wanted.contains(end));
        (KeyRange { end: next_range.clone().or(wanted.end), start: wanted.start }, next_range)
    }

    pub(crate) fn may_split_at(&self, key: &[u8]) -> bool {
        self.contains(key) && self.keys.start != key
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        !self.is_empty() && self.keys.contains(key)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.epoch == 0
    }
}
