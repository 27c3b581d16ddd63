//! The problems of a coordinator, and the commands that end them.

use quorate_core::Instant;

use super::record::Change;
use super::transaction::{Branch, Step};
use super::{Core, Delivery, Refusal};
use crate::Decision;
use crate::xa::{Problem, Xid};

impl Core {
    /// Decides an orphan, or a recovered transaction. A `Delivery::Confirmed` follows.
    pub fn resolve(&mut self, now: Instant, xid: Xid, decision: Decision) -> Result<(), Refusal> {
        self.check_log()?;
        let id = xid.transaction();
        let mut orphans = self.scans.values().flat_map(|scans| &scans.orphans);

        if let Some(former) = self.decision_of(id) {
            if former != decision {
                return Err(Refusal::Invalid("the transaction has the opposite decision"));
            }
        } else if self.open.get(&id).is_some_and(|open| open.is_recovered) {
            self.decide(id, decision);
            self.wait_for_log(now, id);
        } else if orphans.any(|orphan| orphan.transaction() == id) {
            self.write(Change::Ended { id, remembered: Some(decision) });
        } else {
            return Err(Refusal::Invalid("the transaction is not among the problems"));
        }
        self.outputs.deliver_when_durable(Delivery::Confirmed);
        Ok(())
    }

    /// Stops waiting for the branches of a decided transaction. A `Delivery::Confirmed` follows.
    pub fn forget(&mut self, xid: Xid) -> Result<(), Refusal> {
        self.check_log()?;
        let id = xid.transaction();
        if self.open.get(&id).is_some_and(|open| open.has_caller) {
            return Err(Refusal::Invalid("the transaction is still being committed"));
        }
        let Some(decision) = self.decision_of(id) else {
            return Err(Refusal::Invalid("the log has no decision for it: see `resolve`"));
        };

        self.write(Change::Ended { id, remembered: Some(decision) });
        self.outputs.deliver_when_durable(Delivery::Confirmed);
        Ok(())
    }

    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (resource, scans) in &self.scans {
            if scans.error.is_some() || !scans.has_succeeded {
                let reason = scans.error.as_deref().unwrap_or(NO_ANSWER).to_owned();
                problems.push(Problem::Unreachable { resource: resource.clone(), reason });
            }
            for xid in &scans.orphans {
                problems.push(Problem::Orphan { xid: *xid, resource: resource.clone() });
            }
            problems.extend(scans.failed_sweeps.values().cloned());
        }

        for (id, open) in &self.open {
            if open.is_in_doubt && open.decision.is_none() {
                problems.push(Problem::InDoubt { xid: *id });
            }
            for (xid, branch) in id.branches().zip(&open.branches) {
                problems.extend(self.problem_of(xid, branch, open.decision));
            }
        }
        problems
    }

    fn problem_of(&self, xid: Xid, branch: &Branch, decision: Option<Decision>) -> Option<Problem> {
        let resource = branch.enlisted.resource.clone();
        let reason = match branch.step {
            Step::Finished => return None,
            Step::Mixed => return Some(Problem::Mixed { xid, resource, decision: decision? }),
            Step::Unscanned if self.scans.contains_key(&resource) => NO_ANSWER,
            Step::Unscanned => "no resource has this name: add it to the `Config`",
            _ if branch.failures == 0 => return None,
            _ if decision.is_none() => branch.error.as_deref()?,
            _ => branch.error.as_deref().unwrap_or("the work is still open: end its session"),
        };
        Some(Problem::Delayed { xid, resource, decision, reason: reason.to_owned() })
    }

    fn decision_of(&self, id: Xid) -> Option<Decision> {
        match self.open.get(&id) {
            Some(open) => open.decision,
            None => self.remembered.iter().find(|known| known.id == id).map(|it| it.decision),
        }
    }
}

const NO_ANSWER: &str = "it has not answered since the start";
