//! The participant's side of two-phase commit. It passes the work to the application, logs a yes
//! vote, and retransmits that vote until it learns the decision.
//!
//! A *branch* is the part that this participant has in one transaction. Normally it goes from
//! `Working` to `Prepared` to `Decided`. If an operator decides instead, it becomes `Resolved`, and
//! later `Forgotten` if the coordinator agrees, or `Mixed` if it does not.

use bytes::Bytes;
use quorate_core::{Instant, WriteId};

use super::lost_log::{LostVote, Origin};
use super::wire::Phase::{self, Decided, Forgotten, Mixed, Prepared, Resolved, Working};
use super::wire::{ANY_BRANCH, Body, Branch, Entry, Message, NO_FINGERPRINT};
use super::{CommandError, Delivery, Event, Handled, Key, Status};
use crate::Decision::{self, Abort, Commit};
use crate::fingerprint::fingerprint;
use crate::{TransactionId, TwoPhaseCommit, Vote};

/// A branch with its volatile state. A finished branch is kept until its last record is durable.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct OpenBranch {
    pub(super) branch: Branch,
    /// The write that logs the current phase.
    write: WriteId,
    /// The number of backoff periods since the vote.
    attempts: u32,
    /// Whether the coordinator has retransmitted `Prepare`, which shows that it lacks the vote.
    is_asked_again: bool,
    /// Whether the coordinator has lost the log that began the transaction.
    is_orphaned: bool,
}

impl TwoPhaseCommit {
    /// Answers a [`Delivery::Prepare`]. Work without a vote is aborted after `vote_timeout`.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if no vote is due, or the redo is too long. The first is normal, because an
    /// abort may overtake the vote: ignore it, and wait for the next delivery.
    pub fn vote(
        &mut self,
        now: Instant,
        id: TransactionId,
        vote: Vote,
    ) -> Result<(), CommandError> {
        let branch = self.require_branch(id, |open| open.branch.phase == Working)?;
        let fingerprint = branch.fingerprint;
        // The redo replaces the work, so the length of the work counts as free.
        let room = self.config.max_bytes.saturating_sub(self.redo_bytes - branch.redo.len());
        let room = room.min(self.config.max_work_bytes);
        self.now = self.now.max(now);

        match vote {
            Vote::Yes(redo) if redo.len() > room => return Err(CommandError::TooLarge(room)),
            Vote::Yes(redo) => {
                let number = self.counters.branch.saturating_add(1);
                let branch = Branch { number, phase: Prepared, redo, fingerprint };
                self.write(Entry::Branch { id, branch, commit: 0 });
                self.remember_vote(id, number);
                self.send_plain_vote(id);
                self.schedule_vote_resend(id);
            }
            Vote::No => self.end_with_vote(id, Body::No),
            Vote::ReadOnly => self.end_with_vote(id, Body::ReadOnly),
        }
        Ok(())
    }

    /// Decides a transaction at this participant, without its coordinator. The delivery follows
    /// once the decision is durable.
    ///
    /// This can break atomicity. Use it only if the coordinator is gone for good, and decide by the
    /// data of the applications: [`status`](Self::status) is `Unknown` at a node that has
    /// committed. Abort if this node has already applied the transaction, because a late `Prepare`
    /// has then made a second branch. Otherwise commit if any participant has applied it, and abort
    /// if none has.
    ///
    /// The node keeps the decision until the coordinator confirms it. Note the id, because only
    /// [`forget`](Self::forget) frees its place otherwise.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if the transaction is not [`in_doubt`](Self::in_doubt).
    pub fn resolve(
        &mut self,
        now: Instant,
        id: TransactionId,
        to: Decision,
    ) -> Result<(), CommandError> {
        self.require_branch(id, |open| self.is_in_doubt(open))?;
        self.now = self.now.max(now);
        self.enter_phase(id, Resolved(to));
        if to == Abort {
            self.outputs.deliver_when_durable(Delivery::Abort { id });
        }
        Ok(())
    }

    /// Drops the decision of an operator. A different decision of the coordinator is no longer
    /// noticed.
    ///
    /// After [`Event::LostVote`], it tells the coordinator to end the transaction, which that node
    /// reports as [`Event::Mixed`]. If the message is lost, `LostVote` is reported again.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if no operator has resolved the transaction here, and its vote is not lost.
    pub fn forget(&mut self, now: Instant, id: TransactionId) -> Result<(), CommandError> {
        if self.lost_votes.get(&id) == Some(&LostVote::Reported) {
            self.lost_votes.remove(&id);
            self.send(id.coordinator, Message { id, body: Body::Mixed }, self.generation_write);
            return Ok(());
        }

        self.require_branch(id, |open| matches!(open.branch.phase, Resolved(_) | Mixed(_)))?;
        self.now = self.now.max(now);
        self.enter_phase(id, Forgotten(Abort));
        Ok(())
    }

    /// Returns the transactions for which this node has voted yes, and knows no decision.
    pub fn in_doubt(&self) -> impl Iterator<Item = TransactionId> {
        self.branches.iter().filter(|(_, open)| self.is_in_doubt(open)).map(|(id, _)| *id)
    }

    /// Delivers new work to the application, or handles a duplicate request for a vote.
    pub(super) fn handle_prepare(&mut self, id: TransactionId, work: Bytes) -> Handled {
        let fingerprint = fingerprint(0, &work);
        if let Some(open) = self.branches.get_mut(&id) {
            let known = open.branch.fingerprint;
            if known != fingerprint && known != NO_FINGERPRINT {
                // The same id with other work: the coordinator has lost its log. The fingerprint
                // in the repeated vote lets the coordinator detect that, too.
                self.resend_vote(id);
                return self.handle_orphaned(id);
            }
            if open.is_waiting() && self.outputs.is_durable(open.write) {
                // The coordinator lacks the vote. Answer at the next deadline, so that a burst of
                // duplicates causes only one retransmission.
                open.is_asked_again = true;
                self.bring_deadline_forward(Key::participant(id), self.now);
            }
            return Handled::Ignored;
        }

        // Backpressure: drop the request. The coordinator retransmits it, or times out.
        let room = self.config.max_bytes.saturating_sub(self.redo_bytes);
        let has_room = work.len() <= room.min(self.config.max_work_bytes);
        if !has_room || self.branches.len() >= self.config.max_transactions {
            self.stats.dropped_over_limit += 1;
            return Handled::Accepted;
        }

        self.put_branch(id, Branch { number: 0, phase: Working, redo: work.clone(), fingerprint });
        self.deadlines.set(Key::participant(id), self.now + self.config.vote_timeout);
        self.outputs.deliver(Delivery::Prepare { id, work });
        Handled::Accepted
    }

    /// Applies the decision of the coordinator to the branch `number` of `id`.
    pub(super) fn handle_decide(
        &mut self,
        id: TransactionId,
        number: u64,
        decision: Decision,
    ) -> Handled {
        let open = self.branches.get(&id);
        let open = match number {
            // Invalid: a commit always names its branch.
            ANY_BRANCH if decision == Commit => return Handled::Ignored,
            // The coordinator's new log may reuse the id of an orphan, so this abort may not be
            // meant for it.
            ANY_BRANCH => open.filter(|open| !open.is_orphaned),
            _ => open.filter(|open| open.branch.number == number),
        };

        let last_write = self.journal.last_write;
        match (open.map(|open| open.branch.phase), decision) {
            // A commit for a branch that is not open here.
            (None, Commit) => match self.origin_of_branch(id, number) {
                // The branch is finished, and its acknowledgement was lost. Wait for the last
                // write: if another core has taken over the log, it never completes, and nothing is
                // sent.
                Origin::ThisLog => self.send_to_coordinator(id, Body::Acknowledge, last_write),
                // The vote and its redo data were in a lost log, so the commit cannot be applied.
                origin => return self.handle_lost_vote(id, origin),
            },
            // An abort has overtaken the vote. Nothing was written, so no record is needed.
            (Some(Working), _) => {
                self.remove_branch(id);
                self.outputs.deliver(Delivery::Abort { id });
            }
            // The commit is delivered and acknowledged once its record is durable.
            (Some(Prepared), Commit) => self.enter_phase(id, Decided(Commit)),
            // The abort is delivered at once. If a crash loses its record, the participant asks
            // again and gets the same answer.
            (Some(Prepared), Abort) => {
                self.enter_phase(id, Decided(Abort));
                self.outputs.deliver(Delivery::Abort { id });
            }
            // An operator has decided here, and the coordinator agrees.
            (Some(Resolved(own)), _) if own == decision => self.enter_phase(id, Forgotten(own)),
            // The coordinator disagrees. The operator's decision stays, because it is applied.
            (Some(Resolved(own)), _) => self.enter_phase(id, Mixed(own)),
            // The commit was retransmitted, so our report of the conflict was lost.
            (Some(Mixed(Abort)), Commit) => self.send_to_coordinator(id, Body::Mixed, last_write),
            // A duplicate decision, or the abort of an unknown branch.
            _ => return Handled::Ignored,
        }
        Handled::Accepted
    }

    /// Reports, once, that the coordinator has lost the log that began `id`.
    pub(super) fn handle_orphaned(&mut self, id: TransactionId) -> Handled {
        let Some(open) = self.branches.get_mut(&id) else { return Handled::Ignored };
        if !open.is_waiting() || open.is_orphaned {
            return Handled::Ignored;
        }
        open.is_orphaned = true;
        self.stats.lost_logs += 1;
        self.outputs.event(Event::Orphaned { id, participant: self.config.node });
        Handled::Accepted
    }

    /// Aborts work on which the application has not voted in time, or asks for an overdue decision.
    pub(super) fn handle_branch_deadline(&mut self, id: TransactionId) {
        let Some(open) = self.branches.get_mut(&id) else { return };
        if open.branch.phase == Working {
            self.outputs.deliver(Delivery::Abort { id });
            self.end_with_vote(id, Body::No);
            return;
        }

        let is_asked_again = std::mem::take(&mut open.is_asked_again);
        let OpenBranch { write, is_orphaned, .. } = *open;
        let key = Key::participant(id);
        if is_asked_again && !is_orphaned {
            self.send_plain_vote(id);
        } else if self.may_send(write) && self.may_resend(id.coordinator, key, 0) {
            self.resend_vote(id);
        }
        self.schedule_vote_resend(id);
    }

    /// Tells the coordinator the phase of a branch after its vote, once that phase is durable.
    pub(super) fn report_phase(&mut self, id: TransactionId) {
        let Some(open) = self.branches.get(&id) else { return };
        let write = open.write;
        match open.branch.phase {
            // The decision of the coordinator is missing. Resending the vote asks for it.
            Prepared | Resolved(_) => {
                self.resend_vote(id);
                self.schedule_vote_resend(id);
            }
            // Both nodes must report the conflict to their operators.
            Mixed(_) => {
                self.outputs.event(Event::Mixed(id, self.config.node));
                self.send_to_coordinator(id, Body::Mixed, write);
            }
            // The coordinator keeps a commit until it is acknowledged.
            Decided(Commit) | Forgotten(Commit) => {
                self.send_to_coordinator(id, Body::Acknowledge, write);
            }
            // No vote yet, or an abort, which the coordinator has already forgotten.
            Working | Decided(Abort) | Forgotten(Abort) => {}
        }
    }

    /// Sends the yes vote again, with the fingerprint of its work, if the decision is missing.
    pub(super) fn resend_vote(&mut self, id: TransactionId) {
        let Some(open) = self.branches.get(&id).filter(|open| open.is_waiting()) else { return };
        let Branch { number, fingerprint, .. } = open.branch;
        self.send_to_coordinator(id, Body::RepeatedYes { branch: number, fingerprint }, open.write);
    }

    /// Sends the yes vote without the fingerprint, the hash of its work.
    ///
    /// A coordinator with a new log could mistake such a vote for one on different work. It is
    /// therefore sent only in answer to a `Prepare`.
    fn send_plain_vote(&mut self, id: TransactionId) {
        let open = self.branches.get(&id).filter(|open| open.is_waiting() && !open.is_orphaned);
        let Some(open) = open else { return };
        self.send_to_coordinator(id, Body::Yes(open.branch.number), open.write);
    }

    /// Stores `branch` with the last write, and returns the branch that it replaces.
    pub(super) fn put_branch(&mut self, id: TransactionId, branch: Branch) -> Option<Branch> {
        let is_orphaned = self.branches.get(&id).is_some_and(|old| old.is_orphaned);
        let old = self.remove_branch(id);
        self.redo_bytes += branch.redo.len();
        let write = self.journal.last_write;
        let open = OpenBranch { branch, write, attempts: 0, is_asked_again: false, is_orphaned };
        self.branches.insert(id, open);
        old
    }

    /// Removes the finished branches whose last record is at or before `durable`.
    pub(super) fn remove_finished_branches(&mut self, durable: WriteId) {
        for id in self.journal.take_ready(durable) {
            self.remove_branch(id);
        }
    }

    pub(super) fn branch_status(&self, id: TransactionId) -> Status {
        let Some(open) = self.branches.get(&id) else { return Status::Unknown };
        let is_durable = self.outputs.is_durable(open.write);
        match open.branch.phase {
            // A vote, a commit and the decision of an operator count only once they are durable.
            Prepared if !is_durable => Status::Working,
            Resolved(_) | Decided(Commit) if !is_durable => Status::Prepared,
            Working => Status::Working,
            Prepared => Status::Prepared,
            Resolved(Commit) | Decided(Commit) => Status::Committed,
            Resolved(Abort) | Decided(Abort) => Status::Aborted,
            Mixed(_) => Status::Mixed,
            Forgotten(_) => Status::Unknown,
        }
    }

    fn remove_branch(&mut self, id: TransactionId) -> Option<Branch> {
        let branch = self.branches.remove(&id)?.branch;
        self.deadlines.remove(&Key::participant(id));
        self.links.answered(id.coordinator, Key::participant(id));
        self.redo_bytes -= branch.redo.len();
        Some(branch)
    }

    fn schedule_vote_resend(&mut self, id: TransactionId) {
        let open = self.branches.get_mut(&id).expect("the caller has found the branch");
        open.attempts = open.attempts.saturating_add(1);
        let attempts = open.attempts;
        self.deadlines.set(Key::participant(id), self.resend_at(id, attempts));
    }

    /// Moves a branch that has voted to `phase`, logs that, and tells the coordinator.
    fn enter_phase(&mut self, id: TransactionId, phase: Phase) {
        let Branch { number, fingerprint, .. } = self.branches[&id].branch;
        debug_assert!(phase > self.branches[&id].branch.phase, "the phase of {id} goes back");
        let branch = Branch { number, phase, redo: Bytes::new(), fingerprint };
        let is_commit = matches!(phase, Resolved(Commit) | Decided(Commit));
        let commit = if is_commit { self.counters.commit.saturating_add(1) } else { 0 };
        self.write(Entry::Branch { id, branch, commit });
        self.report_phase(id);
    }

    /// Ends a branch with a vote that needs no record.
    fn end_with_vote(&mut self, id: TransactionId, vote: Body) {
        self.remove_branch(id);
        self.send_to_coordinator(id, vote, self.generation_write);
    }

    /// Sends a message to the coordinator of `id`, once `write` is durable.
    fn send_to_coordinator(&mut self, id: TransactionId, body: Body, write: WriteId) {
        self.send(id.coordinator, Message { id, body }, write);
    }

    /// Returns the branch of `id` if `fits` accepts it, and otherwise an error with its status.
    fn require_branch(
        &self,
        id: TransactionId,
        fits: impl Fn(&OpenBranch) -> bool,
    ) -> Result<&Branch, CommandError> {
        match self.branches.get(&id) {
            Some(open) if fits(open) => Ok(&open.branch),
            _ => Err(CommandError::Status(id, self.branch_status(id))),
        }
    }

    fn is_in_doubt(&self, open: &OpenBranch) -> bool {
        open.branch.phase == Prepared && self.outputs.is_durable(open.write)
    }
}

impl OpenBranch {
    /// Returns whether the branch has voted yes, and lacks the decision of the coordinator.
    const fn is_waiting(&self) -> bool {
        matches!(self.branch.phase, Prepared | Resolved(_))
    }
}
