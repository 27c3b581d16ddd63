//! The participant: keeps the vote of the application, and asks until it knows the decision.

use bytes::Bytes;
use quorate_core::{Instant, WriteId};

use super::wire::Phase::{self, Decided, Forgotten, Mixed, Prepared, Resolved, Working};
use super::wire::{ANY_BRANCH, Body, Branch, Entry, Message};
use super::{CommandError, Delivery, Event, Role, STARTED, Status};
use crate::Decision::{self, Abort, Commit};
use crate::{TransactionId as Id, TwoPhaseCommit, Vote};

/// A branch, with the write of its phase. A finished branch stays until that write is durable.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Open {
    pub(super) branch: Branch,
    write: WriteId,
    /// How often the vote was sent.
    attempts: u32,
}

impl TwoPhaseCommit {
    /// Answers a [`Delivery::Prepare`]. Work without a vote is aborted after `vote_timeout`.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if no vote is due, or the redo is too long.
    pub fn vote(&mut self, now: Instant, id: Id, vote: Vote) -> Result<(), CommandError> {
        let work_bytes = self.branch(id, |it| it.branch.phase == Working)?.redo.len();
        let room = self.config.max_bytes.saturating_sub(self.redo_bytes - work_bytes);
        let room = room.min(self.config.max_work_bytes);
        self.now = self.now.max(now);
        match vote {
            Vote::Yes(redo) if room < redo.len() => return Err(CommandError::TooLarge(room)),
            Vote::Yes(redo) => {
                let number = self.counters.branch.saturating_add(1);
                self.write(Entry::Branch(id, Branch { number, phase: Prepared, redo }, 0));
                self.report(id);
            }
            Vote::No => self.leave(id, Body::No),
            Vote::ReadOnly => self.leave(id, Body::ReadOnly),
        }
        Ok(())
    }

    /// Decides a transaction at this participant, without its coordinator. The delivery follows
    /// once the decision is durable.
    ///
    /// This can break atomicity. Use it only if the coordinator is gone for good. Commit if another
    /// participant has committed, and otherwise abort at all of them. The node keeps the decision
    /// until the coordinator confirms it, or until [`forget`](Self::forget).
    ///
    /// # Errors
    ///
    /// [`CommandError`] if the transaction is not [`in_doubt`](Self::in_doubt).
    pub fn resolve(&mut self, now: Instant, id: Id, to: Decision) -> Result<(), CommandError> {
        self.branch(id, |open| self.is_in_doubt(open))?;
        self.now = self.now.max(now);
        self.enter(id, Resolved(to));
        if to == Abort {
            self.outputs.deliver_when_durable(Delivery::Abort { id });
        }
        Ok(())
    }

    /// Drops the decision of an operator. A different decision of the coordinator is no longer
    /// noticed.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if no operator has resolved the transaction here.
    pub fn forget(&mut self, now: Instant, id: Id) -> Result<(), CommandError> {
        self.branch(id, |it| matches!(it.branch.phase, Resolved(_) | Mixed(_)))?;
        self.now = self.now.max(now);
        self.enter(id, Forgotten(Abort));
        Ok(())
    }

    /// Returns the transactions for which this node has voted yes, and knows no decision.
    pub fn in_doubt(&self) -> impl Iterator<Item = Id> {
        self.branches.iter().filter(|(_, open)| self.is_in_doubt(open)).map(|(id, _)| *id)
    }

    pub(super) fn handle_prepare(&mut self, id: Id, work: Bytes) -> Option<()> {
        (!self.branches.contains_key(&id)).then_some(())?;
        let room = self.config.max_bytes.saturating_sub(self.redo_bytes);
        let has_room = work.len() <= room.min(self.config.max_work_bytes);
        if !has_room || self.config.max_transactions <= self.branches.len() {
            self.stats.dropped_over_limit += 1;
            return Some(());
        }
        self.put_branch(id, Branch { number: 0, phase: Working, redo: work.clone() });
        self.deadlines.set((id, Role::Participant), self.now + self.config.vote_timeout);
        self.outputs.deliver(Delivery::Prepare { id, work });
        Some(())
    }

    pub(super) fn handle_decide(&mut self, id: Id, number: u64, decision: Decision) -> Option<()> {
        // A later branch belongs to a core that has replaced this one, and may still be open there.
        let is_valid = number <= self.counters.branch && (number, decision) != (ANY_BRANCH, Commit);
        is_valid.then_some(())?;
        let (to, last_write) = (id.coordinator, self.journal.last_write);
        let branch = self.branch(id, |it| [it.branch.number, ANY_BRANCH].contains(&number));
        match (branch.ok().map(|it| it.phase), decision) {
            // The branch is finished. A core that was replaced never completes its last write.
            (None, Commit) => self.send(to, Message(id, Body::Acknowledge), last_write),
            (Some(Working), _) => {
                self.remove_branch(id);
                self.outputs.deliver(Delivery::Abort { id });
            }
            (Some(Prepared), Commit) => self.enter(id, Decided(Commit)),
            // If a crash takes this record, the participant asks again and gets the same answer.
            (Some(Prepared), Abort) => {
                self.enter(id, Decided(Abort));
                self.outputs.deliver(Delivery::Abort { id });
            }
            (Some(Resolved(own)), _) if own == decision => self.enter(id, Forgotten(own)),
            (Some(Resolved(own)), _) => self.enter(id, Mixed(own)),
            (Some(Mixed(Abort)), Commit) => self.send(to, Message(id, Body::Mixed), last_write),
            _ => return None,
        }
        Some(())
    }

    /// Tells the coordinator the phase of a branch, once it is durable. Work without a vote is
    /// given up.
    pub(super) fn report(&mut self, id: Id) {
        let Some(open) = self.branches.get_mut(&id) else { return };
        open.attempts = open.attempts.saturating_add(1);
        let Open { branch: Branch { number, phase, .. }, write, attempts } = *open;
        let body = match phase {
            Working => {
                self.outputs.deliver(Delivery::Abort { id });
                return self.leave(id, Body::No);
            }
            Prepared | Resolved(_) => {
                self.deadlines.set((id, Role::Participant), self.repeat_at(id, attempts));
                Body::Yes(number)
            }
            Mixed(_) => {
                self.outputs.event(Event::Mixed(id, self.config.node));
                Body::Mixed
            }
            Decided(Commit) | Forgotten(Commit) => Body::Acknowledge,
            Decided(Abort) | Forgotten(Abort) => return,
        };
        self.send(id.coordinator, Message(id, body), write);
    }

    /// Stores `branch` with the last write, and returns the branch that it replaces.
    pub(super) fn put_branch(&mut self, id: Id, branch: Branch) -> Option<Branch> {
        let old = self.remove_branch(id);
        self.redo_bytes += branch.redo.len();
        self.branches.insert(id, Open { branch, write: self.journal.last_write, attempts: 0 });
        old
    }

    pub(super) fn remove_branch(&mut self, id: Id) -> Option<Branch> {
        let branch = self.branches.remove(&id)?.branch;
        self.deadlines.remove((id, Role::Participant));
        self.redo_bytes -= branch.redo.len();
        Some(branch)
    }

    pub(super) fn branch_status(&self, id: Id) -> Status {
        let Some(open) = self.branches.get(&id) else { return Status::Unknown };
        match (open.branch.phase, self.outputs.is_durable(open.write)) {
            (Working, _) | (Prepared, false) => Status::Working,
            (Prepared, _) | (Resolved(_) | Decided(Commit), false) => Status::Prepared,
            (Resolved(Commit) | Decided(Commit), _) => Status::Committed,
            (Resolved(Abort) | Decided(Abort), _) => Status::Aborted,
            (Mixed(_), _) => Status::Mixed,
            (Forgotten(_), _) => Status::Unknown,
        }
    }

    /// Writes a phase after the vote, and reports it.
    fn enter(&mut self, id: Id, phase: Phase) {
        let branch = Branch { number: self.branches[&id].branch.number, phase, redo: Bytes::new() };
        let is_commit = matches!(phase, Resolved(Commit) | Decided(Commit));
        let commit = if is_commit { self.counters.commit.saturating_add(1) } else { 0 };
        self.write(Entry::Branch(id, branch, commit));
        self.report(id);
    }

    /// Ends a branch with a vote that needs no record.
    fn leave(&mut self, id: Id, vote: Body) {
        self.remove_branch(id);
        self.send(id.coordinator, Message(id, vote), STARTED);
    }

    /// Returns the branch of `id`, if it `fits`.
    fn branch(&self, id: Id, fits: impl Fn(&Open) -> bool) -> Result<&Branch, CommandError> {
        let open = self.branches.get(&id).filter(|open| fits(open));
        open.map(|it| &it.branch).ok_or_else(|| CommandError::Status(id, self.branch_status(id)))
    }

    fn is_in_doubt(&self, open: &Open) -> bool {
        open.branch.phase == Prepared && self.outputs.is_durable(open.write)
    }
}
