//! Measures the time during which the cluster can commit, without writing anything. Leases age by
//! this time, so that an outage does not expire them.
//!
//! A successful read is no proof, because reads also work on full disks. A probe reply is, because
//! it waits for the writes of its sender. Time is therefore counted in rounds. A round ends once
//! the leader and a majority have replied, and the entries from before the round are committed.

use std::time::Duration;

use quorate_consensus::Index;
use quorate_core::{Instant, NodeId};

use super::Relay;

/// The time that has counted so far, and the present round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Working {
    total: Duration,
    round_began_at: Instant,
    /// The end of the log when the round began.
    last_index: Index,
    /// When this node last lacked a leader, or ended a round.
    stall_counts_from: Instant,
}

impl Working {
    pub(super) const fn new(now: Instant) -> Self {
        let last_index = Index::ZERO;
        Self { total: Duration::ZERO, round_began_at: now, last_index, stall_counts_from: now }
    }
}

impl Relay {
    /// Returns for how long the cluster could commit since the start of this node. The result lags
    /// by up to a round, which is a third of an election timeout.
    pub(crate) const fn working_time(&self) -> Duration {
        self.working.total
    }

    /// Ends the present round, if the cluster has shown that it can commit.
    pub(super) fn check_working(&mut self) {
        if self.leader.is_none() {
            self.working.stall_counts_from = self.now;
            return;
        }
        if self.is_disk_full || self.obstacle().is_some() {
            return;
        }

        // A long round was an outage. It counts as half an election timeout, so that time also
        // passes on disks that are always slow.
        let length = self.now.saturating_duration_since(self.working.round_began_at);
        let timeout = self.config.election_timeout.start;
        let counted = if length <= timeout { length } else { timeout / 2 };
        self.working = Working {
            total: self.working.total + counted,
            last_index: self.raft.status().last_index,
            ..Working::new(self.now)
        };
    }

    /// Returns a warning if writes cannot succeed although there is a leader. The status names a
    /// missing leader and a full disk of this node in other fields.
    pub(super) fn stall_warning(&self) -> Option<String> {
        let stalled_for = self.now.saturating_duration_since(self.working.stall_counts_from);
        if stalled_for < 2 * self.config.election_timeout.end || self.is_disk_full {
            return None;
        }
        Some(format!("{STALL_WARNING}: {}", self.obstacle()?))
    }

    /// Returns why the present round cannot end yet.
    fn obstacle(&self) -> Option<&'static str> {
        let Working { round_began_at, last_index, .. } = self.working;
        let has_replied = |node: NodeId| {
            node == self.config.node
                || self.peer(node).is_some_and(|peer| peer.heard_at >= round_began_at)
        };
        let has_room = |node: NodeId| {
            if node == self.config.node {
                return !self.must_hold_entries();
            }
            has_replied(node) && self.peer(node).is_some_and(|peer| !peer.reply.holds_entries)
        };
        let status = self.raft.status();
        // Another leader may have cut the log.
        let is_committed = status.commit_index >= last_index.min(status.last_index);

        if !self.leader.is_some_and(has_replied) || !self.is_majority(has_replied) {
            Some("the leader or a majority is silent, so check whether their disks are full")
        } else if !self.leader.is_some_and(has_room) || !self.is_majority(has_room) {
            Some("the logs have no room until the state is saved, so check the size of the disks")
        } else if !is_committed {
            Some("entries are not committed, so check the disks and links of the members")
        } else {
            None
        }
    }
}

/// The beginning of the warning, by which the check of health finds it.
pub(crate) const STALL_WARNING: &str = "writes are stalled";
