//! Ends the halt of a replica for which a write has failed.
//!
//! The write may fail on only some members, so no replica may leave it out on its own. A halted
//! replica asks the others for their progress, and follows the first rule that applies:
//!
//! | the other members | the halted replica |
//! |---|---|
//! | one has skipped the write | skips it too |
//! | one has applied it | fetches a copy from that member |
//! | all consent, because the state of the key does not decode | skips it, and refuses its writer |
//! | a majority and all running ones consent, by order of an operator | skips it |
//!
//! A member that the log has removed since counts as away, even if its node runs.
//!
//! A consent is durable before it is sent, and its replica never applies the write. Without one, a
//! restart tries the write again. A member that was away may have applied a write that an operator
//! has skipped: the check after each skip makes it fetch a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::Entry;
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::raft::{Body, Message};
use quorate_core::{Instant, exponential_backoff};

use super::{Action, Relay};
use crate::halt::{Cause, Consent, Halt, Position, ReplicaProgress, ReplicaWrite, Skip};
use crate::message::Note;
use crate::state::Work;
use crate::vitals::RangeHalt;

/// The answers of the other members, during a halt or after a check.
#[derive(Debug, Default)]
pub(super) struct Inquiry {
    pub(super) members: BTreeMap<ReplicaId, ReplicaProgress>,
    /// An answer expires, because its replica may have been deleted since.
    answered_at: BTreeMap<ReplicaId, Instant>,
    /// Ignored while the replica is halted.
    ends_at: Instant,
}

/// The failures of one replica since the start of its node.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// Whether the entry that has failed last was proposed after the start of this node.
    is_entry_new: bool,
    /// The size of the entries that the log has taken during this halt.
    appended_bytes: usize,
    repairs: u32,
    next_repair_at: Instant,
}

impl Relay {
    /// Sends the order of an operator to all replicas of `range`.
    pub(crate) fn order_skip(&mut self, range: u32, at: Position) {
        let listing = self.catalog.ranges.values().find(|listing| listing.descriptor.id == range);
        for replica in Vec::from_iter(listing.into_iter().flat_map(|listing| listing.replicas())) {
            self.send(replica.node, Note::Skip { to: replica.number, at });
        }
    }

    /// Returns a voter of `range` that may have applied the write `at`, and answered its writer.
    pub(crate) fn possible_applier(&self, range: u32, at: Position) -> Option<u32> {
        let listing =
            self.catalog.ranges.values().find(|listing| listing.descriptor.id == range)?;
        let is_cleared = |voter: &&ReplicaId| {
            self.reported_halts().any(|(node, it)| {
                node == voter.node && it.range == range && it.halt.at == at && it.halt.is_unanswered
            })
        };
        Some(listing.descriptor.voters.iter().find(|voter| !is_cleared(voter))?.node)
    }

    /// Returns the halts that the running nodes have reported, with these nodes.
    pub(crate) fn reported_halts(&self) -> impl Iterator<Item = (u32, &RangeHalt)> {
        let running = self.all_vitals().filter(|(node, _)| self.is_reachable(*node));
        running.flat_map(|(node, vitals)| vitals.halts.iter().map(move |halt| (node, halt)))
    }

    /// Records that the file `SKIP` has `note`.
    pub(crate) fn handle_skip_file_written(&mut self, note: &str) {
        self.setup.write_to_skip = ReplicaWrite::from_note(note, self.directory_id);
    }

    pub(super) fn handle_skip_order(&mut self, number: u32, at: Position) {
        if let Some(halt) = self.halt_of(number)
            && halt.at == at
        {
            self.queue_work(Work::Consent { number, at });
        }

        if let Some((write, _)) = self.hanging_write()
            && write.number == number
            && write.at == at
            && self.setup.write_to_skip != Some(write)
        {
            self.actions.push_back(Action::WriteSkipNote(write.to_note(self.directory_id)));
        }
    }

    pub(super) fn handle_failure(&mut self, number: u32, time: u64) {
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        let failures = replica.failures.get_or_insert_default();
        failures.is_entry_new = time > self.start_millis;
        failures.appended_bytes = 0;
    }

    pub(super) fn inquire_if_halted(&mut self, number: u32) {
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        let Some(Halt { at, .. }) = replica.meta.halt else { return };

        // A former binary of this node may have applied an older entry, and answered its writer.
        let is_entry_new =
            std::mem::take(&mut replica.failures.get_or_insert_default().is_entry_new);
        if is_entry_new && at.index > replica.last_index_at_start {
            self.queue_work(Work::FirstAttempt { number, at });
        }
        self.begin_inquiry(number);
    }

    /// Returns whether the log may take the entries of `message`. A halted replica helps to commit
    /// for a while, but it writes no marker, so its log would fill the disk.
    pub(super) fn reserve_log(&mut self, number: u32, message: &Message) -> bool {
        let Body::Append { entries, .. } = &message.body else { return true };
        let Some(replica) = self.replicas.get_mut(&number) else { return true };
        let Some(halt) = &replica.meta.halt else { return true };
        // After a restart, the replica may lack the entry that it has to try again.
        let is_needed = entries.first().is_some_and(|entry| entry.index <= halt.at.index);

        let failures = replica.failures.get_or_insert_default();
        if failures.appended_bytes > self.setup.limits.work_bytes && !is_needed {
            return false;
        }
        failures.appended_bytes += entries.iter().map(Entry::cost_bytes).sum::<usize>();
        true
    }

    pub(super) fn begin_inquiry(&mut self, number: u32) {
        self.inquiries.entry(number).or_default().ends_at = self.now + self.round() * 2;
        self.ask_members(number);
    }

    pub(super) fn continue_inquiries(&mut self) {
        let life = self.round() * 2;
        for Inquiry { members, answered_at, .. } in self.inquiries.values_mut() {
            answered_at.retain(|_, at| self.now < *at + life);
            members.retain(|member, _| answered_at.contains_key(member));
        }

        for number in Vec::from_iter(self.inquiries.keys().copied()) {
            if self.halt_of(number).is_some() || self.now < self.inquiries[&number].ends_at {
                self.ask_members(number);
            } else {
                self.inquiries.remove(&number);
            }
        }
    }

    pub(super) fn reply_with_progress(&mut self, number: u32, member: ReplicaId) {
        if let Some(progress) = self.progress_of(number) {
            self.send(
                member.node,
                Note::Progress { from: number, to: member.number, wants_reply: false, progress },
            );
        }
    }

    pub(super) fn handle_member_progress(
        &mut self,
        number: u32,
        member: ReplicaId,
        progress: ReplicaProgress,
    ) {
        if !self.other_members(number).contains(&member) {
            return;
        }
        self.note_difference(number, member, &progress);

        if let Some(inquiry) = self.inquiries.get_mut(&number) {
            inquiry.members.insert(member, progress);
            inquiry.answered_at.insert(member, self.now);
            self.conclude(number);
        }
    }

    pub(super) fn own_halts(&self) -> Vec<RangeHalt> {
        let mut halts = Vec::new();
        if let Some((write, key)) = self.hanging_write()
            && let Some(replica) = self.replicas.get(&write.number)
        {
            let mut halt = Halt::new(write.at, &key, Cause::Hang, HANG_REMEDY);
            halt.is_unanswered = true;
            halt.consent = (self.setup.write_to_skip == Some(write)).then_some(Consent::Operator);
            halts.push(RangeHalt { range: replica.meta.descriptor.id, halt });
        }

        for replica in self.inquiries.keys().filter_map(|number| self.replicas.get(number)) {
            if let Some(halt) = &replica.meta.halt
                && halts.len() < REPORTED_HALTS_MAX
            {
                halts.push(RangeHalt { range: replica.meta.descriptor.id, halt: halt.clone() });
            }
        }
        halts
    }

    pub(super) fn halt_of(&self, number: u32) -> Option<&Halt> {
        self.replicas.get(&number)?.meta.halt.as_ref()
    }

    /// Returns the other members by the log and by the state, which may be behind the log.
    pub(super) fn other_members(&self, number: u32) -> BTreeSet<ReplicaId> {
        let mut members = BTreeSet::new();
        if let Some((replica, raft)) = self.replicas.get(&number).zip(self.raft(number)) {
            members.extend(raft.membership().nodes().map(ReplicaId::of));
            members.extend(&replica.meta.descriptor.voters);
        }
        members.remove(&self.id_of(number));
        members
    }

    pub(super) fn is_majority(&self, number: u32, counts: impl Fn(ReplicaId) -> bool) -> bool {
        let voters = &self.replicas[&number].meta.descriptor.voters;
        2 * voters.iter().filter(|voter| counts(**voter)).count() > voters.len()
    }

    fn ask_members(&mut self, number: u32) {
        let Some(progress) = self.progress_of(number) else { return };
        for member in self.other_members(number) {
            let progress = progress.clone();
            self.send(
                member.node,
                Note::Progress { from: number, to: member.number, wants_reply: true, progress },
            );
        }
        self.conclude(number);
    }

    /// Applies the rules in the table above. A replica that runs only compares fingerprints.
    fn conclude(&mut self, number: u32) {
        let Some(halt) = self.halt_of(number).cloned() else {
            return self.compare_fingerprints(number);
        };
        if self.stall().is_some() {
            // The work below would only pile up.
            return;
        }
        let members = &self.inquiries[&number].members;

        let mut skips = members.values().flat_map(|progress| &progress.skips);
        if halt.cause != Cause::Diverged
            && let Some(&skip) = skips.find(|skip| skip.at == halt.at)
        {
            return self.queue_work(Work::Skip { number, skip });
        }

        // A silent voter may have skipped the write with the consent of this replica.
        let meta = &self.replicas[&number].meta;
        let is_silent = |voter: &ReplicaId| {
            voter.node != self.setup.node
                && !members.contains_key(voter)
                && !self.catalog.is_lost(*voter)
        };
        let may_be_skipped =
            halt.consent == Some(Consent::Operator) && meta.descriptor.voters.iter().any(is_silent);

        let is_ahead = |progress: &ReplicaProgress| match halt.cause {
            Cause::Diverged => {
                progress.next >= halt.at && self.is_valid_repair_source(number, progress)
            }
            _ if may_be_skipped && progress.skip_count <= meta.skip_count => false,
            _ => progress.next > halt.at,
        };
        let mut sources =
            members.iter().filter(|(_, progress)| !progress.has_diverged && is_ahead(progress));
        if let Some((&source, _)) = sources.find(|(member, _)| self.is_running(**member)) {
            return self.repair(number, source);
        }

        if halt.cause != Cause::Diverged {
            self.seek_agreement(number, &halt);
        }
    }

    fn seek_agreement(&mut self, number: u32, halt: &Halt) {
        let at = halt.at;
        let own = self.id_of(number);
        let mut progress = self.inquiries[&number].members.clone();
        progress.extend(self.progress_of(number).map(|it| (own, it)));
        let consent_of =
            |member: ReplicaId| progress.get(&member).filter(|it| it.next == at)?.consent;

        let mut members = self.other_members(number);
        members.insert(own);
        if members.iter().all(|member| consent_of(*member) == Some(Consent::Automatic)) {
            return self.queue_work(Work::Skip { number, skip: Skip { at, is_refusal: true } });
        }

        if members.iter().all(|member| consent_of(*member) != Some(Consent::Operator)) {
            return;
        }
        if halt.consent != Some(Consent::Operator) {
            // The order of the operator has not reached this node.
            return self.queue_work(Work::Consent { number, at });
        }

        // A running member may still apply the write, unless it was removed or waits for a copy.
        let has_listened =
            self.now >= self.listens_since() + self.setup.config.election_timeout.end;
        let is_excused = |member: ReplicaId| {
            let is_away = !self.is_reachable(member.node)
                || self.catalog.is_lost(member)
                || (progress.contains_key(&member) && self.has_left_log(number, member));
            (is_away && has_listened) || progress.get(&member).is_some_and(|it| it.has_diverged)
        };
        let consents = |member| consent_of(member).is_some();
        if self.is_majority(number, consents)
            && members.iter().all(|it| consents(*it) || is_excused(*it))
        {
            self.queue_work(Work::Skip { number, skip: Skip { at, is_refusal: false } });
        }
    }

    /// Returns whether an entry after the halt has removed `member`. No leader then tells it of
    /// further commits, so it may never reach the write.
    fn has_left_log(&self, number: u32, member: ReplicaId) -> bool {
        self.raft(number).is_some_and(|raft| !raft.membership().contains(member.member()))
    }

    /// The next write may fail again, so the pauses between the copies grow.
    fn repair(&mut self, number: u32, source: ReplicaId) {
        let first_pause = self.election_timeout();
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        let failures = replica.failures.get_or_insert_default();
        if self.now < failures.next_repair_at || !self.copies.has_room_for(number) {
            return;
        }

        if self.now > failures.next_repair_at + REPAIR_PAUSE_MAX {
            failures.repairs = 0;
        }
        failures.next_repair_at =
            self.now + exponential_backoff(first_pause, REPAIR_PAUSE_MAX, failures.repairs);
        failures.repairs += 1;
        failures.appended_bytes = 0;
        self.begin_repair(number, source);
    }

    fn progress_of(&self, number: u32) -> Option<ReplicaProgress> {
        let replica = self.replicas.get(&number)?;
        Some(ReplicaProgress {
            program: self.setup.program(),
            next: replica.stored_next,
            consent: replica.stored_consent,
            has_diverged: replica.meta.has_diverged(),
            skips: replica.meta.skips.clone(),
            skip_count: replica.meta.skip_count,
            fingerprint: replica.check.fingerprint,
        })
    }

    /// Returns the write, and its key, in which the thread of the state is stuck.
    fn hanging_write(&self) -> Option<(ReplicaWrite, Bytes)> {
        if self.is_state_blocked() { self.running_write.lock().clone() } else { None }
    }
}

const HANG_REMEDY: &str = "skip the command, and then kill and start the node";
const REPAIR_PAUSE_MAX: Duration = Duration::from_secs(60);
/// A halt has a key of up to 4 KiB, and goes to all nodes in each round.
const REPORTED_HALTS_MAX: usize = 32;
