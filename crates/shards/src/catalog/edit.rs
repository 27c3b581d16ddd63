//! The commands of the catalog. Each names what it expects, so a late one has no effect.

use bytes::Bytes;
use quorate_consensus::groups::ReplicaId;

use super::{Catalog, Listing, Member, Move, Operation, Row, Stage};
use crate::descriptor::Descriptor;
use crate::layout::Layout;
use crate::merge::MergeTarget;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Edit {
    /// Adds a node, or changes its address from `former`.
    Add {
        node: u32,
        address: String,
        former: String,
    },
    /// Begins to move all replicas away from a node.
    Leave {
        node: u32,
    },
    /// Ends the membership of a node that has no replicas left.
    Remove {
        node: u32,
    },
    /// Adds a removed node again, without a directory. `number` is that of its last one.
    Readmit {
        node: u32,
        address: String,
        number: u32,
    },
    /// Gives the node a new directory, or only a new zone. `number` is that of its last directory.
    Join {
        node: u32,
        number: u32,
        directory_id: u64,
        zone: Option<String>,
    },
    Move {
        step: Move,
    },
    /// Gives up a move whose new node has failed.
    Abort {
        start: Bytes,
        epoch: u64,
    },
    Split {
        epoch: u64,
        key: Bytes,
    },
    /// The descriptor of a range after its operation.
    Report {
        descriptor: Descriptor,
    },
    /// Only logs of release 0.1 have this edit. Replicas that have applied it have its row.
    UseVersion2,
    /// Merges the right neighbor of `target` into it.
    Merge {
        target: MergeTarget,
        source_epoch: u64,
    },
}

impl Catalog {
    /// Returns the rows that `edit` changes, or `None` if it has no effect.
    pub(crate) fn rows_after(&self, edit: &Edit, layout: Layout) -> Option<Vec<Row>> {
        match edit {
            Edit::Add { node, address, former } => self.add(*node, address, former),
            Edit::Leave { node } => self.leave(*node, layout),
            Edit::Remove { node } => self.remove(*node),
            Edit::Readmit { node, address, number } => self.readmit(*node, address, *number),
            Edit::Join { node, number, directory_id, zone } => {
                self.join(*node, *number, *directory_id, zone.clone())
            }
            Edit::Move { step } => self.begin_move(step),
            Edit::Abort { start, epoch } => self.abort_move(start, *epoch),
            Edit::Split { epoch, key } => self.begin_split(key, *epoch),
            Edit::Report { descriptor } => self.end_operation(descriptor),
            Edit::UseVersion2 => Some(vec![Row::Version2]),
            Edit::Merge { target, source_epoch } => self.begin_merge(target, *source_epoch),
        }
    }

    /// Returns whether enough nodes remain for all replicas if `node` leaves.
    pub(crate) fn can_spare(&self, node: u32, layout: Layout) -> bool {
        self.staying().all(|other| other != node)
            || self.staying().count() > layout.replicas as usize
    }

    pub(crate) fn has_room_for(&self, node: u32) -> bool {
        let others =
            self.members.iter().filter(|(id, it)| **id != node && it.stage != Stage::Removed);
        others.count() < NODES_MAX
    }

    fn add(&self, node: u32, address: &str, former: &str) -> Option<Vec<Row>> {
        let member = self.members.get(&node).cloned().unwrap_or_default();
        if member.address != former || member.stage == Stage::Removed || !self.has_room_for(node) {
            return None;
        }
        self.set_member(node, Member { address: address.to_owned(), ..member })
    }

    fn leave(&self, node: u32, layout: Layout) -> Option<Vec<Row>> {
        let member = self.members.get(&node)?.clone();
        if member.stage != Stage::Added || !self.can_spare(node, layout) {
            return None;
        }
        self.set_member(node, Member { stage: Stage::Leaving, ..member })
    }

    fn remove(&self, node: u32) -> Option<Vec<Row>> {
        let member = self.members.get(&node)?.clone();
        if member.stage != Stage::Leaving || self.replicas().any(|replica| replica.node == node) {
            return None;
        }
        self.set_member(node, Member { stage: Stage::Removed, ..member })
    }

    fn readmit(&self, node: u32, address: &str, last_number: u32) -> Option<Vec<Row>> {
        let former = self.members.get(&node)?;
        if former.stage != Stage::Removed
            || former.number != last_number
            || !self.has_room_for(node)
        {
            return None;
        }
        self.set_member(node, Member { address: address.to_owned(), ..Member::default() })
    }

    fn join(
        &self,
        node: u32,
        last_number: u32,
        directory_id: u64,
        zone: Option<String>,
    ) -> Option<Vec<Row>> {
        let former = self.members.get(&node)?;
        if former.number != last_number || former.stage == Stage::Removed {
            return None;
        }

        let member = Member { directory_id, zone, ..former.clone() };
        if former.directory_id == directory_id {
            // Only the zone has changed, so the replicas of the node stay valid.
            return self.set_member(node, member);
        }
        self.issue(|number| Row::Member { node, member: Member { number, ..member } })
    }

    fn begin_move(&self, step: &Move) -> Option<Vec<Row>> {
        let range = self.idle_range(&step.start, step.epoch)?;
        if range.voters.iter().any(|voter| voter.node == step.to && Some(*voter) != step.old) {
            // One failure would take two replicas.
            return None;
        }
        let lacks_old = step.old.is_some_and(|old| !range.voters.contains(&old));
        if lacks_old || !self.staying().any(|node| node == step.to) {
            return None;
        }

        self.issue(|number| {
            let new = ReplicaId { node: step.to, number };
            let operation = Operation::Move { new, old: step.old, is_aborted: false };
            Row::range(range.clone(), Some(operation))
        })
    }

    fn abort_move(&self, start: &Bytes, epoch: u64) -> Option<Vec<Row>> {
        let Listing { descriptor, operation } = self.ranges.get(start)?.clone();
        let Some(Operation::Move { new, old, is_aborted: false }) = operation else { return None };
        if descriptor.epoch != epoch {
            return None;
        }
        Some(vec![Row::range(descriptor, Some(Operation::Move { new, old, is_aborted: true }))])
    }

    fn begin_split(&self, key: &Bytes, epoch: u64) -> Option<Vec<Row>> {
        let parent = self.idle_range(key, epoch)?;
        // The child of a lost replica would get a number that belongs to the new directory.
        if !parent.may_split_at(key) || parent.voters.iter().any(|it| self.is_lost(*it)) {
            return None;
        }
        self.issue(|child| {
            Row::range(parent.clone(), Some(Operation::Split { key: key.clone(), child }))
        })
    }

    fn begin_merge(&self, target: &MergeTarget, source_epoch: u64) -> Option<Vec<Row>> {
        let left = self.idle_range(&target.start, target.epoch)?;
        let right = self.idle_range(left.keys.end.as_ref()?, source_epoch)?;
        Some(vec![
            Row::range(left.clone(), Some(Operation::Absorb)),
            Row::range(right.clone(), Some(Operation::Freeze { target: target.clone() })),
        ])
    }

    fn end_operation(&self, reported: &Descriptor) -> Option<Vec<Row>> {
        let Listing { mut descriptor, operation } = self.ranges.get(&reported.keys.start)?.clone();
        let operation = operation?;
        if !operation.has_ended(descriptor.epoch, reported) {
            return None;
        }

        match operation {
            // Both halves stay marked until a majority has the data of the child.
            Operation::Split { key, child } => {
                let child = descriptor.split_off(&key, child);
                Some(vec![
                    Row::range(descriptor, Some(Operation::EndSplit)),
                    Row::range(child, Some(Operation::AwaitParent)),
                ])
            }
            Operation::EndSplit => {
                let child = self.ranges.get(&descriptor.keys.end?)?.descriptor.clone();
                Some(vec![Row::range(reported.clone(), None), Row::range(child, None)])
            }
            // A late `Replace` may have won against an abort, so the report decides.
            Operation::Move { .. } | Operation::Absorb => {
                Some(vec![Row::range(reported.clone(), None)])
            }
            // These operations never end by a report of their own range.
            Operation::AwaitParent | Operation::Freeze { .. } => None,
        }
    }

    /// Returns the range of `key`, if it has `epoch` and no operation.
    fn idle_range(&self, key: &[u8], epoch: u64) -> Option<&Descriptor> {
        let listing = self.locate(key)?;
        if listing.operation.is_some() || listing.descriptor.epoch != epoch {
            return None;
        }
        Some(&listing.descriptor)
    }

    fn set_member(&self, node: u32, member: Member) -> Option<Vec<Row>> {
        if self.members.get(&node) == Some(&member) {
            return None;
        }
        Some(vec![Row::Member { node, member }])
    }

    /// Takes the next number for `row`.
    fn issue(&self, row: impl FnOnce(u32) -> Row) -> Option<Vec<Row>> {
        let next_number = self.next_number.checked_add(1)?;
        Some(vec![Row::Counter { next_number }, row(self.next_number)])
    }
}

/// Each node is a member of the catalog's group, which also needs room for lost voters.
pub(crate) const NODES_MAX: usize = 240;
