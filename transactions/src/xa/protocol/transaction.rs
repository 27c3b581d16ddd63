//! The state of an unfinished transaction, and the rule for its decision.

use quorate_core::WriteId;

use super::record::Change;
use super::{Enlisted, Outcome};
use crate::Decision;
use crate::xa::{BranchState, Xid};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Transaction {
    pub(super) branches: Vec<Branch>,
    pub(super) decision: Option<Decision>,
    /// Whether the log may have lost a decision.
    pub(super) is_in_doubt: bool,
    /// Whether a former run has begun it.
    pub(super) is_recovered: bool,
    pub(super) has_caller: bool,
    /// No call is made until this write is durable.
    pub(super) awaited_write: WriteId,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Branch {
    pub(super) enlisted: Enlisted,
    pub(super) step: Step,
    /// The last answer of the resource.
    pub(super) state: Option<BranchState>,
    pub(super) error: Option<String>,
    /// The calls of the present phase that must be repeated.
    pub(super) failures: u32,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Step {
    /// Recovered, and waits for the first scan of its resource.
    Unscanned,
    Ready,
    Calling,
    /// Waits for a retry, or for the decision.
    Waiting,
    Finished,
    Mixed,
}

impl Transaction {
    pub(super) fn recovered(branches: &[Enlisted]) -> Self {
        let branch = |enlisted: &Enlisted| Branch {
            enlisted: enlisted.clone(),
            step: Step::Unscanned,
            state: None,
            error: None,
            failures: 0,
        };
        Self {
            branches: branches.iter().map(branch).collect(),
            decision: None,
            is_in_doubt: false,
            is_recovered: true,
            has_caller: false,
            awaited_write: WriteId(0),
        }
    }

    pub(super) fn attach_caller(&mut self) {
        self.is_recovered = false;
        self.has_caller = true;
        for branch in &mut self.branches {
            branch.step = Step::Ready;
        }
    }

    /// Returns the decision that the answers so far allow.
    pub(super) fn conclusion(&self) -> Option<Decision> {
        let has_all_answers = self.branches.iter().all(|branch| branch.state.is_some());
        if !self.is_recovered {
            if self.branches.iter().any(|branch| branch.error.is_some()) {
                return Some(Decision::Abort);
            }
            return has_all_answers.then_some(Decision::Commit);
        }

        // The log is an old copy, and its later state has decided.
        if self.has_state(BranchState::Committed) {
            return Some(Decision::Commit);
        }
        if self.has_state(BranchState::Aborted) {
            return Some(Decision::Abort);
        }
        // A resource that has not answered may be the one that has committed.
        (has_all_answers && !self.is_in_doubt).then_some(Decision::Abort)
    }

    /// Returns the answer for the caller, once each branch has had one try of the second phase.
    pub(super) fn outcome(&self, id: Xid) -> Option<Outcome> {
        let mut outcome = Outcome::Decided(self.decision?);
        for (xid, branch) in id.branches().zip(&self.branches) {
            if branch.step == Step::Mixed {
                outcome = Outcome::Mixed { xid, resource: branch.enlisted.resource.clone() };
            } else if branch.step != Step::Finished && branch.failures == 0 {
                return None;
            }
        }
        Some(outcome)
    }

    pub(super) fn has_state(&self, state: BranchState) -> bool {
        self.branches.iter().any(|branch| branch.state == Some(state))
    }

    pub(super) fn waits_for(&self, resource: &str) -> bool {
        self.branches.iter().any(|it| it.step != Step::Finished && it.enlisted.resource == resource)
    }

    pub(super) fn to_change(&self, id: Xid) -> Change {
        let branches = self.branches.iter().map(|branch| branch.enlisted.clone()).collect();
        Change::Open { id, branches, decision: self.decision, is_in_doubt: self.is_in_doubt }
    }
}
