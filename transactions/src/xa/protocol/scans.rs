//! Compares the prepared branches of each resource with the log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::Instant;

use super::transaction::Step;
use super::{Call, Core, Delivery, Timer, Verb};
use crate::Decision;
use crate::xa::{Problem, Xid};

/// The results of the scans of one resource.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Scans {
    pub(super) has_succeeded: bool,
    pub(super) error: Option<String>,
    failures: u32,
    /// The branches of the last scan that the log does not know. Most are about to end.
    unknown: BTreeSet<Xid>,
    /// The unknown branches that the previous scan has listed too.
    pub(super) orphans: BTreeSet<Xid>,
    sweeping: BTreeSet<Xid>,
    pub(super) failed_sweeps: BTreeMap<Xid, Problem>,
}

impl Core {
    /// Handles the list of the branches that were prepared at some time during the scan.
    pub fn handle_scan(&mut self, now: Instant, resource: &str, listed: Result<Vec<Xid>, String>) {
        let scans = self.scans_of(resource);
        scans.error = listed.as_ref().err().cloned();
        let Ok(listed) = listed else {
            scans.failures = scans.failures.saturating_add(1);
            let failures = scans.failures;
            self.timers.set(Timer::Scan(resource.to_owned()), now + self.pause(0, failures));
            return;
        };
        let listed = BTreeSet::from_iter(listed);
        let is_first = !scans.has_succeeded;
        scans.has_succeeded = true;
        scans.failures = 0;
        scans.failed_sweeps.retain(|xid, _| listed.contains(xid));
        self.timers.set(Timer::Scan(resource.to_owned()), now + self.config.scan_interval);

        let (known, mut unknown): (Vec<_>, Vec<_>) =
            listed.into_iter().partition(|xid| self.knows(xid.transaction()));
        // Only a later state of this log can have begun such a branch. After the first scan, it
        // could also be a recovered one that has just ended.
        if is_first && unknown.iter().any(|xid| xid.log == self.log && xid.start != self.start) {
            self.doubt_undecided();
        }

        unknown.truncate(self.config.max_branches);
        let scans = self.scans_of(resource);
        scans.orphans = unknown.iter().copied().filter(|xid| scans.unknown.contains(xid)).collect();
        scans.unknown = unknown.into_iter().collect();

        for xid in known {
            self.handle_listed(now, resource, xid);
        }
        if is_first {
            self.recover_branches(now, resource);
        }
    }

    pub(super) fn handle_sweep(&mut self, call: &Call, decision: Decision, error: Option<String>) {
        let xid = call.xid;
        let scans = self.scans_of(&call.resource);
        scans.sweeping.remove(&xid);
        if let Some(reason) = error {
            let resource = call.resource.clone();
            let problem = Problem::Delayed { xid, resource, decision: Some(decision), reason };
            scans.failed_sweeps.insert(xid, problem);
        }
    }

    fn handle_listed(&mut self, now: Instant, resource: &str, xid: Xid) {
        let id = xid.transaction();
        let Some(open) = self.open.get_mut(&id) else {
            if let Some(known) = self.remembered.iter().find(|known| known.id == id)
                && known.write <= self.journal.durable
            {
                self.sweep(resource, xid, known.decision);
            }
            return;
        };

        let branch = &mut open.branches[usize::from(xid.index)];
        if let (Step::Finished | Step::Mixed, Some(decision)) = (branch.step, open.decision) {
            // The prepare has arrived after its abort, or the list is stale.
            self.sweep(resource, xid, decision);
        } else if open.is_recovered {
            // The resource may have another name than in the former run.
            resource.clone_into(&mut branch.enlisted.resource);
            if branch.step == Step::Unscanned {
                self.retry(now, xid);
            }
        }
    }

    fn sweep(&mut self, resource: &str, xid: Xid, decision: Decision) {
        let is_new = self.scans_of(resource).sweeping.insert(xid);
        if is_new {
            let verb = Verb::Sweep(decision);
            let call = Call { verb, xid, resource: resource.to_owned(), receipt: Bytes::new() };
            self.outputs.deliver(Delivery::Call(call));
        }
    }

    fn recover_branches(&mut self, now: Instant, resource: &str) {
        let branches = self.open.iter().flat_map(|(id, open)| id.branches().zip(&open.branches));
        let waiting: Vec<Xid> = branches
            .filter(|(_, it)| it.step == Step::Unscanned && it.enlisted.resource == resource)
            .map(|(xid, _)| xid)
            .collect();
        for xid in waiting {
            self.retry(now, xid);
        }
    }

    fn scans_of(&mut self, resource: &str) -> &mut Scans {
        self.scans.get_mut(resource).expect("only configured resources are called")
    }

    fn knows(&self, id: Xid) -> bool {
        self.open.contains_key(&id) || self.remembered.iter().any(|known| known.id == id)
    }
}
