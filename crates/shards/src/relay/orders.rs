//! Carries out the operations of the catalog in one range. Each step needs an exact epoch, so a
//! late order has no effect. The methods return whether they have more to do.
//!
//! ```text
//! epoch   e                 e + 1                                    e + 2 or e + 3
//! move    add the learner   replace the old voter, or remove it      report
//! split   Split             report; SplitDone if the child commits   report
//! merge   Freeze the source; `merges.rs` sends its data; the target reports
//! ```

use bytes::Bytes;
use quorate_consensus::raft::Change;
use quorate_core::Wire;
use quorate_partitioning::{Split, SplitConfig, SplitDecider};

use super::Relay;
use crate::catalog::{Edit, Operation};
use crate::command::Command;
use crate::message::{Note, Order};
use crate::replica_meta::PendingSplit;

/// The newest order for a replica.
#[derive(Clone, Debug)]
pub(super) struct ReceivedOrder {
    /// The leader of the catalog, which gets the report.
    sender: u32,
    order: Order,
}

/// A key at which a range should split, as long as it has `epoch`.
#[derive(Clone, Debug)]
pub(super) struct SplitRequest {
    epoch: u64,
    key: Bytes,
}

impl Relay {
    pub(super) fn handle_order(&mut self, from: u32, start: &Bytes, order: Order) {
        let Some(&number) = self.starts.get(start) else { return };
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        replica.order = Some(Box::new(ReceivedOrder { sender: from, order }));
        self.attend(number);
    }

    pub(super) fn follow_order(&mut self, number: u32) -> bool {
        let Some(replica) = self.replicas.get_mut(&number) else { return false };
        let Some(received) = replica.order.clone() else { return false };
        let ReceivedOrder { sender, order: Order { epoch, operation } } = *received;

        let descriptor = replica.meta.descriptor.clone();
        if operation.has_ended(epoch, &descriptor) {
            replica.order = None;
            self.send(sender, Note::Propose { edit: Edit::Report { descriptor } });
            return false;
        }
        if matches!(operation, Operation::Freeze { .. }) && descriptor.epoch > epoch {
            replica.order = None;
            return false;
        }

        if !self.is_current_leader(number) {
            return true;
        }
        let change = match (operation, descriptor.epoch.checked_sub(epoch)) {
            (Operation::Split { key, child }, Some(0)) if descriptor.may_split_at(&key) => {
                self.propose_command(number, &Command::Split { epoch, key, child });
                return true;
            }
            (Operation::Freeze { target }, Some(0)) => {
                self.propose_command(number, &Command::Freeze { epoch, target });
                return true;
            }
            // An aborted move adds its learner too, because a late order could do so afterwards.
            (Operation::Move { new, .. }, Some(0)) => Change::AddLearner(new.member()),
            (Operation::Move { new, is_aborted: true, .. }, Some(1)) => {
                Change::Remove(new.member())
            }
            (Operation::Move { new, old: None, .. }, Some(1)) => Change::Promote(new.member()),
            (Operation::Move { new, old: Some(old), .. }, Some(1)) => {
                Change::Replace { old: old.member(), new: new.member() }
            }
            // The next step needs no order: the end of a split, a merge or a joint consensus.
            _ => return true,
        };
        self.propose_change(number, |raft, now| raft.change_membership(now, change));
        true
    }

    /// Needs no order, so that the parent takes markers again while the catalog has no quorum.
    pub(super) fn end_split(&mut self, number: u32) -> bool {
        let meta = &self.replicas[&number].meta;
        let Some(PendingSplit { child, index }) = meta.split else { return false };
        let has_committed = self.raft(child).is_some_and(|raft| raft.status().commit_index > index);
        if has_committed && self.is_current_leader(number) {
            self.propose_command(number, &Command::SplitDone { epoch: meta.descriptor.epoch });
        }
        true
    }

    pub(super) fn observe_load(&mut self, number: u32, key: &[u8]) {
        if !self.leading.contains(&number) {
            return;
        }
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        replica.requests += 1;
        if !self.setup.layout.is_ordered() {
            return;
        }

        let config = SplitConfig {
            max_rate: self.setup.config.max_range_rate as u64,
            ..SplitConfig::default()
        };
        let load = replica
            .split_decider
            .get_or_insert_with(|| Box::new(SplitDecider::new(config, self.random.next_u64())));
        load.observe(self.now, key);

        // The state reports large ranges, with their middle.
        if let Some(Split::At(key)) = load.decide(self.now, 0) {
            load.was_split(self.now);
            let epoch = replica.meta.descriptor.epoch;
            self.request_split(number, epoch, key);
        }
    }

    pub(super) fn request_split(&mut self, number: u32, epoch: u64, key: Bytes) {
        if let Some(replica) = self.replicas.get_mut(&number) {
            replica.split_request = Some(SplitRequest { epoch, key });
            self.busy.insert(number);
        }
    }

    pub(super) fn repeat_split_request(&mut self, number: u32) -> bool {
        let replica = &self.replicas[&number];
        let Some(SplitRequest { epoch, key }) = replica.split_request.clone() else { return false };
        if epoch != replica.meta.descriptor.epoch {
            return false;
        }
        if self.is_heartbeat() && self.leading.contains(&number) {
            self.propose_edit(Edit::Split { epoch, key });
        }
        true
    }

    pub(super) fn propose_command(&mut self, number: u32, command: &Command) {
        self.propose_change(number, |raft, now| {
            raft.propose(now, command.to_bytes()).map(|id| id.index)
        });
    }
}
