//! Pauses one replica, while the others of the node continue. `relay/halts.rs` decides how a halt
//! ends.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use quorate::internal::{KeyError, TrialResult, run_trial};
use quorate::{Data, Machine, StopError};
use quorate_consensus::{Entry, Index};

use super::apply::Applied;
use super::{Report, State, keys};
use crate::halt::{Cause, Consent, Halt, Position, Skip, unreadable_state};

/// The entries that a paused replica has received. Its core holds all later ones back.
#[derive(Default)]
pub(super) struct Backlog {
    entries: VecDeque<Entry>,
    is_leader: bool,
}

impl<S: Machine> State<S> {
    /// Applies the backlog and then `entries`, as far as possible, and keeps the rest.
    pub(super) fn apply_all(
        &mut self,
        number: u32,
        entries: Vec<Entry>,
        is_leader: bool,
    ) -> Result<(), StopError> {
        let mut entries = VecDeque::from(entries);
        let was_paused = self.backlogs.contains_key(&number);
        if let Some(mut backlog) = self.backlogs.remove(&number) {
            backlog.entries.append(&mut entries);
            entries = backlog.entries;
        }

        self.is_leader = is_leader;
        while let Some(entry) = entries.front() {
            if self.apply(number, entry)? == Applied::NotYet {
                self.backlogs.insert(number, Backlog { entries, is_leader });
                if !was_paused {
                    self.reports.push(Report::Paused { number });
                }
                return Ok(());
            }
            self.applied_bytes += entry.cost_bytes();
            entries.pop_front();
            self.make_room();
        }

        if was_paused {
            self.reports.push(Report::Resumed { number });
        }
        Ok(())
    }

    pub(super) fn resume(&mut self, number: u32) -> Result<(), StopError> {
        let Some(backlog) = self.backlogs.get(&number) else { return Ok(()) };
        self.apply_all(number, Vec::new(), backlog.is_leader)
    }

    pub(super) fn resume_waiting(&mut self) -> Result<(), StopError> {
        for number in Vec::from_iter(self.waiting_replicas()) {
            self.resume(number)?;
        }
        Ok(())
    }

    pub(super) fn set_halt(&mut self, number: u32, halt: Option<Halt>) {
        let Some(meta) = self.metas.get_mut(&number) else { return };
        meta.halt = halt;
        self.may_retry.remove(&number);

        self.save_extension(number);
        self.is_commit_due = true;
        self.report_change(number);
    }

    pub(super) fn consent_to_skip(&mut self, number: u32, at: Position) {
        let Some(mut halt) = self.halt_at(number, at).cloned() else { return };
        if halt.consent != Some(Consent::Operator) && !self.has_skipped(number, at) {
            halt.consent = Some(Consent::Operator);
            self.set_halt(number, Some(halt));
        }
    }

    pub(super) fn note_first_attempt(&mut self, number: u32, at: Position) {
        let Some(halt) = self.halt_at(number, at).cloned() else { return };
        if self.has_skipped(number, at) {
            return;
        }
        let automatic = (halt.cause == Cause::UnreadableState).then_some(Consent::Automatic);
        self.set_halt(
            number,
            Some(Halt { is_unanswered: true, consent: halt.consent.or(automatic), ..halt }),
        );
    }

    /// Reads a command, and the state of its key if this node has it, without applying anything.
    pub(super) fn try_write(&mut self, key: &Bytes, command: &[u8]) -> TrialResult {
        let nearest = self.starts.range::<Bytes, _>(..=key).next_back();
        if let Some(meta) = nearest.map(|(_, number)| &self.metas[number])
            && meta.serves(key)
        {
            let read =
                |data: &mut Data| catch_unwind(AssertUnwindSafe(|| S::read_key(data, |_| ())));
            if let Ok(Err(KeyError::Unreadable(message))) =
                self.store.scoped(keys::scope(meta.space, key), read)
            {
                self.reports.push(Report::UnreadableState);
                return TrialResult::Refused(unreadable_state(&message));
            }
        }
        run_trial::<S>(command)
    }

    pub(super) fn skip(&mut self, number: u32, skip: Skip) -> Result<(), StopError> {
        if self.halt_at(number, skip.at).is_none() {
            return Ok(());
        }
        if !self.has_skipped(number, skip.at)
            && let Some(meta) = self.metas.get_mut(&number)
        {
            if meta.skips.len() >= SKIPS_MAX {
                meta.skips.remove(0);
            }
            meta.skips.push(skip);
            if !skip.is_refusal {
                meta.skip_count = meta.skip_count.saturating_add(1);
            }
        }

        self.may_retry.insert(number);
        self.resume(number)
    }

    /// Halts a replica that had wrong data at the entry `check`.
    pub(super) fn handle_divergence(&mut self, number: u32, check: Index) {
        let Some(meta) = self.metas.get(&number) else { return };
        if meta.copied_until.index > check {
            // A copy has replaced these data since.
            return;
        }
        let halt = Halt::new(meta.next_write(), &[], Cause::Diverged, "");
        self.set_halt(number, Some(halt));
    }

    /// Lets a halted replica try its write again, unless it has promised not to.
    pub(super) fn reset_retry(&mut self, number: u32) {
        let halt = self.metas[&number].halt.as_ref();
        if halt.is_some_and(|halt| halt.consent.is_none() && halt.cause != Cause::Diverged) {
            self.may_retry.insert(number);
        } else {
            self.may_retry.remove(&number);
        }
    }

    pub(super) fn is_paused(&self, number: u32) -> bool {
        self.backlogs.contains_key(&number) || self.has_halted(number)
    }

    /// Returns the paused replicas that continue by themselves.
    pub(super) fn waiting_replicas(&self) -> impl Iterator<Item = u32> {
        self.backlogs.keys().copied().filter(|number| !self.has_halted(*number))
    }

    fn has_halted(&self, number: u32) -> bool {
        self.metas.get(&number).is_some_and(|meta| meta.halt.is_some())
    }

    fn has_skipped(&self, number: u32, at: Position) -> bool {
        self.metas[&number].skips.iter().any(|skip| skip.at == at)
    }

    /// Returns the halt of a replica for which the write `at` has failed.
    fn halt_at(&self, number: u32, at: Position) -> Option<&Halt> {
        let halt = self.metas.get(&number)?.halt.as_ref()?;
        (halt.at == at && halt.cause != Cause::Diverged).then_some(halt)
    }
}

/// A member that has missed an older skip gets a copy instead.
const SKIPS_MAX: usize = 16;
