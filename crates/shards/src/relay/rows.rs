//! The conditions under which the state may answer a read of transactions.

use quorate_consensus::raft::Role;

use super::Relay;
use crate::request::{Extent, Outcome, Read};

impl Relay {
    /// Returns the outcome of a confirmed read that must not reach the state.
    pub(super) fn refuse_row_read(&self, number: u32, read: &Read) -> Option<Outcome> {
        let is_for_leader = matches!(read.extent, Extent::Key | Extent::Scan { .. });
        if !self.setup.layout.has_transactions || !is_for_leader {
            return None;
        }

        // A current state is not enough: only the leader has the reservations and the timestamps.
        // A read that begins just after a step-down is confirmed for the follower.
        if !self.leads_applied_term(number) {
            return Some(Outcome::Again);
        }
        None
    }

    fn leads_applied_term(&self, number: u32) -> bool {
        self.replicas.get(&number).zip(self.raft(number)).is_some_and(|(replica, raft)| {
            let status = raft.status();
            status.role == Role::Leader && status.term == replica.meta.applied.term
        })
    }
}
