//! Checks that the replicas of a range have the same data, as `Tuning::check_interval` describes.
//!
//! A replica that differs from a majority halts, and fetches a copy. A difference without a
//! majority is only reported.

use std::collections::BTreeSet;

use quorate_consensus::Index;
use quorate_consensus::groups::ReplicaId;
use quorate_core::Instant;

use super::Relay;
use crate::command::Command;
use crate::halt::{Fingerprint, ReplicaProgress};
use crate::state::Work;

#[derive(Debug, Default)]
pub(super) struct Checks {
    /// The replicas that propose a check if they lead.
    pub(super) due: BTreeSet<u32>,
    /// The last replica that has proposed one.
    last: u32,
    /// The next one waits for its result, but no longer than this.
    waits_until: Instant,
}

/// The last check of one replica.
#[derive(Debug, Default)]
pub(super) struct LastCheck {
    pub(super) at: Instant,
    pub(super) index: Index,
    pub(super) fingerprint: Option<Fingerprint>,
    /// The nodes that had another fingerprint.
    pub(super) different: BTreeSet<u32>,
}

impl Relay {
    pub(super) fn schedule_checks(&mut self) {
        for number in &self.leading {
            let replica = &self.replicas[number];
            let waited = self.now.saturating_duration_since(replica.check.at);
            if replica.stored > replica.check.index && waited >= self.setup.config.check_interval {
                self.checks.due.insert(*number);
            }
        }
    }

    /// A start of `node` may be the end of an upgrade, or bring corrupt data.
    pub(super) fn schedule_checks_with(&mut self, node: u32) {
        for number in self.starts.values() {
            if self.replicas[number].meta.descriptor.voters.iter().any(|voter| voter.node == node) {
                self.checks.due.insert(*number);
            }
        }
    }

    /// Proposes one due check. Each reads a whole range on all of its nodes.
    pub(super) fn propose_next_due_check(&mut self) {
        if self.now < self.checks.waits_until || self.checks.due.is_empty() {
            return;
        }
        let first = self.checks.last.saturating_add(1);
        let in_turn = self.leading.range(first..).chain(self.leading.range(..first));
        let mut due = in_turn.copied().filter(|number| self.checks.due.contains(number));
        let Some(number) = due.next() else { return };

        self.checks.last = number;
        if self.can_compare(number) {
            self.checks.waits_until = self.now + self.round().saturating_mul(WAIT_ROUNDS);
            self.propose_check(number);
        }
    }

    /// Proposes the check that follows a skip. Returns whether it is still due.
    pub(super) fn check_after_skip(&mut self, number: u32) -> bool {
        let meta = &self.replicas[&number].meta;
        if meta.checked_skip_count >= meta.skip_count || !self.leading.contains(&number) {
            return false;
        }
        if self.is_current_leader(number) {
            self.propose_check(number);
        }
        true
    }

    pub(super) fn handle_checked(&mut self, number: u32, index: Index, hash: Option<u64>) {
        if number == self.checks.last {
            self.checks.waits_until = self.now;
        }
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        if index < replica.meta.copied_until.index {
            // A copy has replaced the data that were hashed.
            return;
        }
        // A replayed check says nothing about the time since.
        if index > replica.last_index_at_start {
            self.checks.due.remove(&number);
        }

        let fingerprint = hash.map(|hash| Fingerprint { index, hash });
        replica.check = LastCheck { at: self.now, index, fingerprint, different: BTreeSet::new() };
        if fingerprint.is_some() {
            self.begin_inquiry(number);
        }
    }

    /// A slow member may finish its check after the inquiry of this replica has ended.
    pub(super) fn note_difference(
        &mut self,
        number: u32,
        member: ReplicaId,
        progress: &ReplicaProgress,
    ) {
        let Some(hash) = self.comparable_hash(number, progress) else { return };
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        let check = &mut replica.check;

        let differs = check.fingerprint.is_some_and(|own| own.hash != hash);
        if differs && !check.different.contains(&member.node) {
            check.different.insert(member.node);
            self.begin_inquiry(number);
        }
    }

    pub(super) fn compare_fingerprints(&mut self, number: u32) {
        let Some(own) = self.replicas[&number].check.fingerprint else { return };
        let answers = &self.inquiries[&number].members;
        let hash_of = |member: ReplicaId| self.comparable_hash(number, answers.get(&member)?);

        let others = self.other_members(number);
        if others.iter().all(|member| hash_of(*member) == Some(own.hash)) {
            self.inquiries.remove(&number);
            return;
        }

        let mut other_hashes =
            others.into_iter().filter_map(hash_of).filter(|hash| *hash != own.hash);
        if other_hashes.any(|hash| self.is_majority(number, |voter| hash_of(voter) == Some(hash))) {
            self.queue_work(Work::Diverged { number, check: own.index });
        }
    }

    /// Returns false for a member that shares the wrong data of a replica, and does not know yet.
    pub(super) fn is_valid_repair_source(&self, number: u32, progress: &ReplicaProgress) -> bool {
        let check = &self.replicas[&number].check;
        check.different.is_empty()
            || check.fingerprint.is_none()
            || progress.fingerprint != check.fingerprint
    }

    fn propose_check(&mut self, number: u32) {
        let skip_count = self.replicas[&number].meta.skip_count;
        self.propose_command(number, &Command::Check { skip_count });
    }

    /// Returns whether another member would take part, and no running one would have to stay out.
    fn can_compare(&self, number: u32) -> bool {
        let lags = self.lags();
        let mut running = self.other_members(number);
        running.retain(|member| self.is_running(*member));
        let takes_part = |member: &ReplicaId| {
            !self.has_other_program(member.node) && self.is_healthy(*member, &lags)
        };
        self.is_current_leader(number) && !running.is_empty() && running.iter().all(takes_part)
    }

    /// Returns the hash in `progress`, if it is of the same check and the same binary.
    fn comparable_hash(&self, number: u32, progress: &ReplicaProgress) -> Option<u64> {
        let own = self.replicas.get(&number)?.check.fingerprint?;
        let other = progress.fingerprint?;
        (other.index == own.index && progress.program == self.setup.program()).then_some(other.hash)
    }
}

/// The entry of a check may be lost with the leadership.
const WAIT_ROUNDS: u32 = 30;
