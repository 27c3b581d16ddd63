//! Checks that nodes with the same version have the same state.
//!
//! The documentation of `Tuning::check_interval` shows the steps. A check is an `Entry::Cluster`.

use bytes::BytesMut;
use quorate_consensus::Index;
use quorate_core::{Instant, NodeId, Wire as _};

use super::message::Check;
use super::{Delivery, Event, Relay, Stopping};
use crate::engine::admin::status::{PeerProblem, Reason};
use crate::engine::protocol::entry::Entry;

/// The checks of one node.
#[derive(Clone, Debug)]
pub(super) struct Checks {
    pub(super) own: Check,
    /// The last check in the log, or 0 if this node has seen none.
    last_index: Index,
    /// When this node last saw a check.
    seen_at: Instant,
    /// The last check that this node has proposed. It may have been lost.
    proposed: Index,
    /// The last check after which this node has written a snapshot for a node that differs.
    repaired: Index,
    /// Set once the state of this node has differed from that of a majority.
    diverged: Option<Divergence>,
}

#[derive(Clone, Copy, Debug)]
struct Divergence {
    /// The check that has found it.
    index: Index,
    /// When to report [`Event::Diverged`]. `None` once it is reported.
    report_at: Option<Instant>,
}

impl Checks {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            own: Check::Replaying,
            last_index: Index::ZERO,
            seen_at: now,
            proposed: Index::ZERO,
            repaired: Index::ZERO,
            diverged: None,
        }
    }

    /// Notes that the node has all entries that were committed before its start.
    pub(super) fn note_current(&mut self) {
        if self.own == Check::Replaying {
            self.own = Check::Wanted;
        }
    }
}

impl Relay {
    /// Handles the answer of the state to [`Delivery::CheckDue`]. A state without a stable encoding
    /// has no fingerprint.
    pub(crate) fn handle_fingerprint(&mut self, index: Index, fingerprint: Option<u64>) {
        if self.checks.own == (Check::Running { index }) {
            self.checks.own = Check::Done { index, fingerprint };
        }
    }

    /// Begins the check at `index`. Call it before that entry is delivered.
    pub(super) fn begin_check(&mut self, index: Index) {
        self.checks.last_index = index;
        self.checks.seen_at = self.now;
        if self.checks.own == Check::Replaying || self.checks.diverged.is_some() {
            return;
        }
        // A single node has no peer to compare with, and saves the clone.
        if self.other_members().next().is_none() {
            self.checks.own = Check::Done { index, fingerprint: None };
        } else {
            self.checks.own = Check::Running { index };
            self.deliver(Delivery::CheckDue { at: index });
        }
    }

    /// Proposes a check if one is due, and acts on the results of the last one.
    pub(super) fn check_states(&mut self) {
        if let Some(Divergence { index, report_at }) = self.checks.diverged {
            if report_at.is_some_and(|at| self.now >= at) {
                self.checks.diverged = Some(Divergence { index, report_at: None });
                self.notify(Event::Diverged { index });
            }
            return;
        }
        if self.is_check_due() {
            let mut entry = BytesMut::new();
            Entry::Cluster(self.cluster()).encode(&mut entry);
            if let Ok(id) = self.raft.propose(self.now, entry.freeze()) {
                self.checks.proposed = id.index;
            }
        }
        self.compare_states();
    }

    /// Returns the members whose state differed from that of this node in the last check.
    pub(super) fn state_problems(&self) -> Vec<PeerProblem> {
        let Check::Done { index, fingerprint: Some(own) } = self.checks.own else {
            return Vec::new();
        };
        let differs = |node: &NodeId| self.fingerprint_of(*node, index).is_some_and(|it| it != own);
        let problem = |node| PeerProblem { node, reason: Reason::OtherState { index } };
        self.other_members().filter(differs).map(problem).collect()
    }

    fn is_check_due(&self) -> bool {
        let Checks { own, last_index, seen_at, proposed, .. } = self.checks;
        // A proposal of an earlier term may have been replaced by a shorter log.
        let is_pending = proposed.min(self.raft.status().last_index) > self.delivered;
        if !self.is_leader() || self.cluster() == 0 || is_pending {
            return false;
        }
        let mut is_wanted = match own {
            Check::Replaying | Check::Running { .. } => return false,
            Check::Wanted => true,
            // The periodic check is needless if nothing was written since the last one.
            Check::Done { .. } => {
                let waited = self.now.saturating_duration_since(seen_at);
                self.delivered > last_index && waited >= self.config.check_interval
            }
        };
        let heard = self.other_members().filter(|node| !self.is_silent(*node));
        for peer in heard.filter_map(|node| self.peer(node)) {
            match peer.reply.check {
                // Each check costs a clone of the state, so only one runs at a time.
                Check::Running { .. } => return false,
                // A member that has not reached the last check can still take part in that one.
                Check::Wanted if peer.reply.applied < last_index => {}
                Check::Wanted => is_wanted = true,
                Check::Replaying | Check::Done { .. } => {}
            }
        }
        is_wanted
    }

    fn compare_states(&mut self) {
        let Check::Done { index, fingerprint: Some(own) } = self.checks.own else { return };
        let different = self.state_problems();
        let has_majority = |fingerprint: u64| {
            self.is_majority(|node| self.fingerprint_of(node, index) == Some(fingerprint))
        };
        let mut others = different.iter().filter_map(|it| self.fingerprint_of(it.node, index));
        if others.any(has_majority) {
            // A majority has another state. This node refuses requests at once, but answers probes
            // for a while, so that its peers notice the difference too.
            let report_at = Some(self.now + self.config.election_timeout.start);
            self.checks.diverged = Some(Divergence { index, report_at });
            self.stopping = Stopping::Ended;
            self.hand_over();
        } else if !different.is_empty() && has_majority(own) && self.checks.repaired < index {
            // This node is in the majority. Without the log, an emptied node gets a snapshot, and
            // does not apply the same entries again.
            self.checks.repaired = index;
            self.saving.drop_log_to(index);
        }
    }

    /// Returns the fingerprint of `node` at `index`, if it runs the binary of this node.
    fn fingerprint_of(&self, node: NodeId, index: Index) -> Option<u64> {
        let check = if node == self.config.node {
            self.checks.own
        } else {
            self.peer(node).filter(|peer| peer.reply.program == self.program)?.reply.check
        };
        match check {
            Check::Done { index: checked, fingerprint } if checked == index => fingerprint,
            _ => None,
        }
    }
}
