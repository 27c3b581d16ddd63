//! Transfers leadership away from a node whose disk is full or does not answer.
//!
//! See "Full and hanging disks" in `manual.md`.

use quorate_core::{Instant, Output, OutputOf, WriteId};

use super::Raft;
use super::progress::Progress;
use crate::{Index, Payload};

/// Whether the storage of this node is full, and since when it has not answered.
///
/// # Invariants
///
/// - `no_write_since` is set while storage has an unfinished write.
/// - `no_read_since` is set while storage has an unanswered fetch.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Disk {
    pub(super) is_full: bool,
    /// The last write that was handed to storage.
    last_write: WriteId,
    /// The time since which no write has become durable.
    no_write_since: Option<Instant>,
    /// The time since which no fetch was answered.
    no_read_since: Option<Instant>,
}

impl Disk {
    /// Records that the driver has taken `output`, which may be a request to storage.
    pub(super) fn handle_output(&mut self, now: Instant, output: &OutputOf<Raft>) {
        match output {
            Output::Persist { write, .. } => {
                self.last_write = *write;
                self.no_write_since.get_or_insert(now);
            }
            Output::Fetch { .. } => _ = self.no_read_since.get_or_insert(now),
            Output::Send { .. } | Output::Deliver(_) | Output::Event(_) => {}
        }
    }

    /// Records that all writes up to `write` are durable.
    pub(super) fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.no_write_since = (write < self.last_write).then_some(now);
    }

    /// Records that a fetch was answered. `has_pending` tells whether others are unanswered.
    pub(super) fn handle_fetched(&mut self, now: Instant, has_pending: bool) {
        self.no_read_since = has_pending.then_some(now);
    }
}

impl Raft {
    /// Handles the report that the disk has become full, or has room again. While it is full, a
    /// leader rejects proposals, and hands over if the other nodes can write. A follower accepts no
    /// entries and does not campaign.
    ///
    /// [`Protocol::handle_storage_full`](quorate_core::Protocol::handle_storage_full) does the
    /// same. Drivers that call it need not call this method.
    pub fn handle_storage_full(&mut self, now: Instant, full: bool) {
        self.observe(now);
        self.disk.is_full = full;
        self.transfer_if_disk_fails();
    }

    /// Returns whether the disk accepts writes and answers reads, as a leader needs.
    pub(super) fn has_working_disk(&self) -> bool {
        self.can_write() && !self.is_read_stuck()
    }

    /// Returns whether the disk accepts writes, as far as this node knows. Without them, the node
    /// cannot vote, not even for itself.
    pub(super) fn can_write(&self) -> bool {
        !self.disk.is_full && !self.has_no_answer(self.disk.no_write_since)
    }

    /// Hands over if the disk of this leader has failed, and the other nodes can do without this
    /// one.
    pub(super) fn transfer_if_disk_fails(&mut self) {
        let can_write = self.can_write();
        let has_working_disk = self.has_working_disk();
        let next_index = self.log.last_index().next();
        let Some(lead) = self.lead_mut() else { return };
        if can_write {
            lead.disk_test = None;
        }
        if has_working_disk {
            return;
        }
        let disk_test = lead.disk_test;
        if !can_write && disk_test.is_none() {
            lead.disk_test = Some(next_index);
            self.append(Payload::Blank);
            return;
        }
        let is_needed = disk_test.is_some_and(|index| self.index_without_this_node() < index);
        if is_needed || self.transfer.is_some() {
            return;
        }
        let commit_index = self.commit_index;
        let is_able = |peer: &Progress| {
            // Each transfer blocks proposals. A leader that can still write would commit them
            // otherwise, so it tries each successor only once.
            let may_be_asked = !can_write || peer.missed_transfers == 0;
            may_be_asked && !peer.is_lost && commit_index <= peer.match_index
        };
        if let Some(successor) = self.best_successor(&is_able) {
            self.begin_transfer(successor, None);
        }
    }

    /// Returns the last index that is durable on a quorum without this leader. Only nodes that
    /// answered lately count.
    ///
    /// A node that waits for entries which this leader's disk does not return counts as if it had
    /// them, because another leader can send them.
    fn index_without_this_node(&self) -> Index {
        let Some(lead) = self.lead() else { return Index::ZERO };
        let is_read_stuck = self.is_read_stuck();
        self.memberships.committed(&|node| match lead.peers.get(&node) {
            Some(peer) if peer.is_lost => Index::ZERO,
            Some(peer) if is_read_stuck && peer.is_fetching => self.log.last_index(),
            Some(peer) => peer.match_index,
            None => Index::ZERO,
        })
    }

    fn is_read_stuck(&self) -> bool {
        self.has_no_answer(self.disk.no_read_since)
    }

    /// Returns whether storage, which has not answered since `since`, has exceeded the time limit.
    fn has_no_answer(&self, since: Option<Instant>) -> bool {
        let patience = self.config.election_timeout.end * 2;
        since.is_some_and(|since| patience <= self.now.saturating_duration_since(since))
    }
}
