//! The commands of the catalog. Each names what it expects, so a late one has no effect.

use bytes::Bytes;
use quorate_consensus::groups::ReplicaId;

use super::{Catalog, Listing, Member, Move, Operation, Row, Stage};
use crate::descriptor::Descriptor;
use crate::layout::Layout;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Edit {
    /// Adds a node, or changes its address from `former`.
    Add {
        node: u32,
        address: String,
        former: String,
    },
    Leave {
        node: u32,
    },
    Remove {
        node: u32,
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
    Abort {
        start: Bytes,
        epoch: u64,
    },
    Split {
        epoch: u64,
        key: Bytes,
    },
    Report {
        descriptor: Descriptor,
    },
}

impl Catalog {
    /// Returns the rows that `edit` changes, or `None` if it has no effect.
    pub(crate) fn rows_after(&self, edit: &Edit, layout: Layout) -> Option<Vec<Row>> {
        match edit {
            Edit::Add { node, address, former } => {
                let member = self.members.get(node).cloned().unwrap_or_default();
                let is_valid = member.address == *former
                    && member.stage != Stage::Removed
                    && self.has_room_for(*node);
                self.set_member(*node, Member { address: address.clone(), ..member })
                    .filter(|_| is_valid)
            }
            Edit::Leave { node } => {
                let member = self.members.get(node).filter(|it| it.stage == Stage::Added)?.clone();
                self.set_member(*node, Member { stage: Stage::Leaving, ..member })
                    .filter(|_| self.can_spare(*node, layout))
            }
            Edit::Remove { node } => {
                let member =
                    self.members.get(node).filter(|it| it.stage == Stage::Leaving)?.clone();
                let is_drained = self.replicas().all(|replica| replica.node != *node);
                self.set_member(*node, Member { stage: Stage::Removed, ..member })
                    .filter(|_| is_drained)
            }
            Edit::Join { node, number, directory_id, zone } => {
                let former = self
                    .members
                    .get(node)
                    .filter(|it| it.number == *number && it.stage != Stage::Removed)?;
                let member =
                    Member { directory_id: *directory_id, zone: zone.clone(), ..former.clone() };
                if former.directory_id == *directory_id {
                    return self.set_member(*node, member);
                }
                self.issue(|number| Row::Member {
                    node: *node,
                    member: Member { number, ..member },
                })
            }
            Edit::Move { step } => self.begin_move(step),
            Edit::Abort { start, epoch } => {
                let listing = self.ranges.get(start).filter(|it| it.descriptor.epoch == *epoch)?;
                let Some(Operation::Move { new, old, is_aborted: false }) = listing.operation
                else {
                    return None;
                };
                Some(vec![Row::range(
                    listing.descriptor.clone(),
                    Some(Operation::Move { new, old, is_aborted: true }),
                )])
            }
            Edit::Split { epoch, key } => {
                let parent = self.idle_range(key, *epoch)?;
                // The child of a lost replica would get a number that belongs to the new directory.
                if !parent.may_split_at(key) || parent.voters.iter().any(|it| self.is_lost(*it)) {
                    return None;
                }
                self.issue(|child| {
                    Row::range(parent.clone(), Some(Operation::Split { key: key.clone(), child }))
                })
            }
            Edit::Report { descriptor } => self.end_operation(descriptor),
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

    fn begin_move(&self, step: &Move) -> Option<Vec<Row>> {
        let range = self.idle_range(&step.start, step.epoch)?;
        let is_free = range.voters.iter().all(|it| it.node != step.to || Some(*it) == step.old);
        let has_old = step.old.is_none_or(|old| range.voters.contains(&old));
        if !is_free || !has_old || self.staying().all(|node| node != step.to) {
            return None;
        }
        self.issue(|number| {
            let new = ReplicaId { node: step.to, number };
            Row::range(
                range.clone(),
                Some(Operation::Move { new, old: step.old, is_aborted: false }),
            )
        })
    }

    fn end_operation(&self, reported: &Descriptor) -> Option<Vec<Row>> {
        let Listing { mut descriptor, operation } = self.ranges.get(&reported.keys.start)?.clone();
        match operation.filter(|it| it.has_ended(descriptor.epoch, reported))? {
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
            Operation::Move { .. } | Operation::AwaitParent => {
                Some(vec![Row::range(reported.clone(), None)])
            }
        }
    }

    fn idle_range(&self, key: &[u8], epoch: u64) -> Option<&Descriptor> {
        let listing = self.locate(key).filter(|listing| listing.operation.is_none())?;
        Some(&listing.descriptor).filter(|descriptor| descriptor.epoch == epoch)
    }

    fn set_member(&self, node: u32, member: Member) -> Option<Vec<Row>> {
        (self.members.get(&node) != Some(&member)).then(|| vec![Row::Member { node, member }])
    }

    fn issue(&self, row: impl FnOnce(u32) -> Row) -> Option<Vec<Row>> {
        let next_number = self.next_number.checked_add(1)?;
        Some(vec![Row::Counter { next_number }, row(self.next_number)])
    }
}

/// Each node is a member of the catalog's group, which also needs room for lost voters.
pub(crate) const NODES_MAX: usize = 240;
