//! The steps of one transaction.

use std::time::Duration;

use quorate_core::Instant;

use super::record::Change;
use super::transaction::Step;
use super::{Call, Core, Delivery, Outcome, Timer, Verb};
use crate::xa::{BranchState, Xid};
use crate::{Decision, retry};

impl Core {
    /// Handles the result of a call. After an error, its effect is unknown.
    pub fn handle_answer(
        &mut self,
        now: Instant,
        call: &Call,
        answer: Result<BranchState, String>,
    ) {
        if let Verb::Sweep(decision) = call.verb {
            return self.handle_sweep(call, decision, answer.err());
        }
        let id = call.xid.transaction();
        // An operator may have made the log forget it.
        let Some(open) = self.open.get_mut(&id) else { return };
        let branch = &mut open.branches[usize::from(call.xid.index)];
        assert_eq!(branch.step, Step::Calling, "{} has two answers to one call", call.xid);
        branch.state = answer.as_ref().ok().copied();
        branch.error = answer.err();

        let is_first_try = !open.is_recovered && branch.failures == 0;
        branch.step = match call.verb {
            Verb::Finish(decision) => match (decision, branch.state) {
                (_, None | Some(BranchState::Pending)) => Step::Waiting,
                (Decision::Commit, Some(BranchState::Aborted)) => Step::Mixed,
                (Decision::Abort, Some(BranchState::Committed)) => Step::Mixed,
                // No earlier commit with a lost answer explains why the branch is gone.
                (Decision::Commit, Some(BranchState::Unknown)) if is_first_try => Step::Mixed,
                _ => Step::Finished,
            },
            // The decision was made during this call.
            _ if open.decision.is_some() => Step::Ready,
            _ => Step::Waiting,
        };

        if branch.step == Step::Waiting && call.verb != Verb::Prepare {
            branch.failures = branch.failures.saturating_add(1);
            let failures = branch.failures;
            self.timers.set(Timer::Retry(call.xid), now + self.pause(id.number, failures));
        }
        self.advance(now, id);
    }

    /// Takes all steps that the transaction can take.
    pub(super) fn advance(&mut self, now: Instant, id: Xid) {
        if let Some(open) = self.open.get(&id)
            && open.decision.is_none()
            && let Some(decision) = open.conclusion()
        {
            self.decide(id, decision);
            // A restart without the record aborts too, so an abort frees its locks on a full disk.
            if decision == Decision::Commit {
                self.wait_for_log(now, id);
            }
        }

        let Some(open) = self.open.get_mut(&id) else { return };
        if open.awaited_write > self.journal.durable {
            return;
        }
        self.timers.remove(&Timer::Write(id));

        let verb = match open.decision {
            Some(decision) => Verb::Finish(decision),
            None if open.is_recovered => Verb::Inquire,
            None => Verb::Prepare,
        };
        for (xid, branch) in id.branches().zip(&mut open.branches) {
            if branch.step == Step::Ready {
                branch.step = Step::Calling;
                let resource = branch.enlisted.resource.clone();
                let receipt = branch.enlisted.receipt.clone();
                self.outputs.deliver(Delivery::Call(Call { verb, xid, resource, receipt }));
            }
        }

        if open.has_caller
            && let Some(outcome) = open.outcome(id)
        {
            open.has_caller = false;
            self.outputs.deliver(Delivery::Answer { id, outcome });
        }

        if open.branches.iter().all(|branch| branch.step == Step::Finished) {
            // Without proof of its end, a branch may be prepared late, or be in another store.
            let may_appear = open.has_state(BranchState::Unknown);
            let remembered = if may_appear { open.decision } else { None };
            self.write(Change::Ended { id, remembered });
        }
    }

    pub(super) fn decide(&mut self, id: Xid, decision: Decision) {
        self.write(Change::Decided { id, decision });
        let open = self.open.get_mut(&id).expect("only open transactions are decided");
        for (xid, branch) in id.branches().zip(&mut open.branches) {
            branch.failures = 0;
            if branch.step == Step::Waiting {
                branch.step = Step::Ready;
                self.timers.remove(&Timer::Retry(xid));
            }
        }
    }

    /// Holds the transaction back until all writes so far are durable.
    pub(super) fn wait_for_log(&mut self, now: Instant, id: Xid) {
        let open = self.open.get_mut(&id).expect("only open transactions wait");
        open.awaited_write = self.journal.last_write;
        self.journal.after_write(id);
        if open.has_caller {
            self.timers.set(Timer::Write(id), now + self.config.timeout);
        }
    }

    pub(super) fn stop_waiting_for_log(&mut self, id: Xid) {
        let Some(open) = self.open.get_mut(&id) else { return };
        open.has_caller = false;
        if open.decision.is_some() {
            // The record may still become durable, so the branches must stay prepared.
            self.outputs.deliver(Delivery::Answer { id, outcome: Outcome::Unknown });
        } else {
            self.outputs.deliver(Delivery::Answer { id, outcome: Outcome::NotLogged });
            self.write(Change::Ended { id, remembered: None });
        }
    }

    pub(super) fn retry(&mut self, now: Instant, xid: Xid) {
        let Some(open) = self.open.get_mut(&xid.transaction()) else { return };
        open.branches[usize::from(xid.index)].step = Step::Ready;
        self.advance(now, xid.transaction());
    }

    pub(super) fn pause(&self, seed: u64, failures: u32) -> Duration {
        let max = self.config.scan_interval;
        retry::pause(PAUSE_MIN.min(max), max, self.start ^ seed, failures)
    }
}

/// Short, because a prepared branch holds locks.
const PAUSE_MIN: Duration = Duration::from_millis(20);
