//! The nodes and the ranges of a cluster: the state of one more group, of which every node has a
//! replica.

mod balance;
mod edit;
mod placement;

use std::ops::Bound;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use quorate_consensus::groups::ReplicaId;
use quorate_partitioning::RangeId;

use crate::descriptor::{Descriptor, RangeInfo};
use crate::identity::{Bootstrap, FOUNDING_NUMBER};
use crate::layout::Layout;
use crate::merge::MergeTarget;

pub(crate) use edit::{Edit, NODES_MAX};
pub(crate) use placement::{Move, first_places};

/// Clones share their memory.
///
/// # Invariants
///
/// - The ranges cover all keys, unless the catalog is empty.
/// - No number is issued twice.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    /// The next number for a directory, a replica or the child of a split.
    pub(crate) next_number: u32,
    pub(crate) members: OrdMap<u32, Member>,
    /// By their first keys.
    pub(crate) ranges: OrdMap<Bytes, Listing>,
    /// The ranges that have an operation.
    pub(crate) changing: OrdSet<Bytes>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Member {
    pub(crate) address: String,
    pub(crate) zone: Option<String>,
    pub(crate) directory_id: u64,
    /// The number of its directory, or 0 before it has joined. Replicas with lower numbers
    /// are lost.
    pub(crate) number: u32,
    pub(crate) stage: Stage,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Stage {
    #[default]
    Added,
    Leaving,
    Removed,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Listing {
    /// As of the beginning of the operation.
    pub(crate) descriptor: Descriptor,
    pub(crate) operation: Option<Operation>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Operation {
    Move {
        new: ReplicaId,
        old: Option<ReplicaId>,
        is_aborted: bool,
    },
    Split {
        key: Bytes,
        child: u32,
    },
    /// The parent has split, and waits for the first commit of its child.
    EndSplit,
    /// The child waits until its parent has ended the split.
    AwaitParent,
    /// The source of a merge. The report of its target ends both operations.
    Freeze {
        target: MergeTarget,
    },
    /// The target of a merge.
    Absorb,
}

/// One stored value of the catalog.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Row {
    Counter {
        next_number: u32,
    },
    Member {
        node: u32,
        member: Member,
    },
    Range {
        listing: Listing,
    },
    /// Has no effect. Only catalogs of release 0.1 have this row.
    Version2,
}

impl Catalog {
    pub(crate) fn first_rows(bootstrap: &Bootstrap, layout: Layout) -> Vec<Row> {
        let first = FOUNDING_NUMBER + 1;
        let mut rows = vec![Row::Counter { next_number: first + layout.first_ranges() }];
        for founder in bootstrap.founders.clone() {
            let member = Member {
                address: founder.address,
                zone: founder.zone,
                directory_id: founder.directory_id,
                number: FOUNDING_NUMBER,
                stage: Stage::Added,
            };
            rows.push(Row::Member { node: founder.node, member });
        }

        for (range, nodes) in (0..).zip(&bootstrap.places) {
            let id = first + range;
            let voters = nodes.iter().map(|&node| ReplicaId { node, number: id }).collect();
            let descriptor = Descriptor {
                id,
                keys: layout.keys_of(range),
                epoch: 1,
                voters,
                others: Vec::new(),
            };
            rows.push(Row::range(descriptor, None));
        }
        rows
    }

    pub(crate) fn put(&mut self, row: Row) {
        match row {
            Row::Counter { next_number } => self.next_number = next_number,
            Row::Version2 => {}
            Row::Member { node, member } => {
                self.members.insert(node, member);
            }
            Row::Range { listing } => {
                let start = listing.descriptor.keys.start.clone();
                match listing.operation {
                    Some(_) => self.changing.insert(start.clone()),
                    None => self.changing.remove(&start),
                };
                self.ranges.insert(start, listing);
            }
        }
    }

    /// Removes the source of the merge that `row` ends, if it ends one, and returns its row.
    pub(crate) fn remove_absorbed(&mut self, row: &Row) -> Option<Row> {
        let Row::Range { listing: Listing { descriptor, .. } } = row else { return None };
        let former_end = self.ranges.get(&descriptor.keys.start)?.descriptor.keys.end.clone()?;
        if !descriptor.contains(&former_end) {
            return None;
        }
        self.changing.remove(&former_end);
        Some(Row::Range { listing: self.ranges.remove(&former_end)? })
    }

    pub(crate) fn locate(&self, key: &[u8]) -> Option<&Listing> {
        self.ranges.get_prev(key).map(|(_, listing)| listing)
    }

    pub(crate) fn ranges_from(&self, start: &Bytes) -> impl Iterator<Item = &Listing> + use<'_> {
        self.ranges
            .range((Bound::Included(start.clone()), Bound::Unbounded))
            .map(|(_, listing)| listing)
    }

    /// Returns the range of `key`, and all later ones.
    pub(crate) fn ranges_at(&self, key: &Bytes) -> impl Iterator<Item = &Listing> + use<'_> {
        self.ranges_from(self.locate(key).map_or(key, |listing| &listing.descriptor.keys.start))
    }

    /// Returns whether the replica of the range at `start` must be deleted, and never created.
    pub(crate) fn is_retired(&self, start: &[u8], replica: ReplicaId) -> bool {
        // A split can be ahead of this copy of the catalog.
        let is_issued = replica.number < self.next_number;
        let is_listed = self.locate(start).is_some_and(|listing| match listing.operation {
            Some(Operation::Split { child, .. }) if child == replica.number => true,
            _ => listing.replicas().any(|listed| listed == replica),
        });
        is_issued && !is_listed
    }

    /// Returns whether `replica` belongs to a former directory of its node.
    pub(crate) fn is_lost(&self, replica: ReplicaId) -> bool {
        self.members.get(&replica.node).is_none_or(|member| replica.number < member.number)
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = ReplicaId> {
        self.ranges.values().flat_map(Listing::replicas)
    }

    /// Returns the nodes that have joined, and were not removed.
    pub(crate) fn joined(&self) -> impl Iterator<Item = u32> {
        self.members
            .iter()
            .filter(|(_, member)| member.stage != Stage::Removed && member.number > 0)
            .map(|(node, _)| *node)
    }

    /// Returns the nodes that have joined, and are not leaving.
    pub(crate) fn staying(&self) -> impl Iterator<Item = u32> {
        self.members
            .iter()
            .filter(|(_, it)| it.stage == Stage::Added && it.number > 0)
            .map(|(node, _)| *node)
    }
}

impl Listing {
    pub(crate) fn replicas(&self) -> impl Iterator<Item = ReplicaId> {
        let learner = match self.operation {
            Some(Operation::Move { new, .. }) => Some(new),
            _ => None,
        };
        self.descriptor.voters.iter().copied().chain(learner)
    }

    pub(crate) fn info(&self) -> RangeInfo {
        let Descriptor { id, keys, voters, .. } = &self.descriptor;
        let mut nodes = Vec::from_iter(voters.iter().map(|voter| voter.home()));
        nodes.sort_unstable();
        RangeInfo {
            id: RangeId((*id).into()),
            keys: keys.clone(),
            nodes,
            is_changing: self.operation.is_some(),
        }
    }
}

impl Operation {
    /// Returns whether `reported` shows the end of this operation, which has begun at `epoch`.
    pub(crate) const fn has_ended(&self, epoch: u64, reported: &Descriptor) -> bool {
        let steps = reported.epoch.saturating_sub(epoch);
        match self {
            // The learner was added, and has become a voter or was removed.
            Self::Move { .. } => steps >= 2 && reported.others.is_empty(),
            Self::Split { .. } | Self::EndSplit | Self::Absorb => steps >= 1,
            // The report of the left neighbor ends these.
            Self::AwaitParent | Self::Freeze { .. } => false,
        }
    }
}

impl Row {
    pub(crate) fn key(&self) -> Vec<u8> {
        match self {
            Self::Counter { .. } => vec![1],
            Self::Member { node, .. } => [&[2][..], &node.to_be_bytes()].concat(),
            Self::Range { listing } => [&[3][..], &listing.descriptor.keys.start].concat(),
            Self::Version2 => vec![4],
        }
    }

    const fn range(descriptor: Descriptor, operation: Option<Operation>) -> Self {
        Self::Range { listing: Listing { descriptor, operation } }
    }
}
