//! Judges nodes and replicas by their progress, from the vitals of all nodes.

use std::collections::BTreeMap;

use quorate_consensus::groups::ReplicaId;
use quorate_core::Instant;

use super::Relay;
use crate::vitals::{Condition, RangeUsage, Vitals};

#[derive(Debug, Default)]
pub(super) struct Health {
    pub(super) own: Vitals,
    /// Whether `own` must be sent at the next heartbeat.
    pub(super) is_news: bool,
    /// The last replica whose usage was sent.
    pub(super) last_reported: u32,
    /// The last vitals of each member, including this one.
    pub(super) received: BTreeMap<u32, Received>,
    /// By the id of the range.
    pub(super) usage: BTreeMap<u32, Usage>,
    /// The last time at which the state has finished work, or had none.
    pub(super) progress_at: Instant,
    pub(super) commit_began_at: Option<Instant>,
    /// Whether the node has been ready since its start.
    pub(super) has_caught_up: bool,
    /// The time at which an orderly stop gives up its hand-over.
    pub(super) stops_by: Option<Instant>,
    pub(super) is_flushing: bool,
}

#[derive(Debug)]
pub(super) struct Received {
    pub(super) at: Instant,
    pub(super) vitals: Vitals,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) leader: u32,
    pub(super) report: RangeUsage,
}

/// The replicas that some node has reported as behind, with the entries that they lack.
pub(super) type Lags = BTreeMap<ReplicaId, u64>;

impl Relay {
    /// Returns the vitals of `node`, unless they are old.
    pub(super) fn vitals_of(&self, node: u32) -> Option<&Vitals> {
        let received = self.health.received.get(&node)?;
        (self.now < received.at + self.round().saturating_mul(VITALS_ROUNDS))
            .then_some(&received.vitals)
    }

    pub(super) fn all_vitals(&self) -> impl Iterator<Item = (u32, &Vitals)> {
        self.health.received.keys().filter_map(|node| Some((*node, self.vitals_of(*node)?)))
    }

    pub(super) fn lags(&self) -> Lags {
        let mut lags = Lags::new();
        // The lists of a dead leader would outlast the progress under its successor.
        for (_, vitals) in self.all_vitals().filter(|(node, _)| self.is_reachable(*node)) {
            for lag in &vitals.lags {
                let entries = lags.entry(lag.replica).or_default();
                *entries = lag.entries.max(*entries);
            }
        }
        lags
    }

    /// Returns whether `replica` could keep its range working right now.
    pub(super) fn is_healthy(&self, replica: ReplicaId, lags: &Lags) -> bool {
        self.is_running(replica) && self.is_fit(replica.node) && !lags.contains_key(&replica)
    }

    /// Returns whether the log and the state of `node` work, and it does not stop.
    pub(super) fn is_fit(&self, node: u32) -> bool {
        self.is_working(node) && self.condition_of(node) == Condition::Working
    }

    /// Returns whether this node has the vitals of all running members.
    pub(super) fn has_all_vitals(&self) -> bool {
        let mut senders = self.catalog.joined().filter(|node| self.is_heard(*node));
        senders.all(|node| self.has_current_vitals(node))
    }

    /// Returns whether `node` has sent vitals since the start of this node.
    pub(super) fn has_current_vitals(&self, node: u32) -> bool {
        self.vitals_of(node).is_some_and(|vitals| vitals.receiver_start == self.health.own.start)
    }

    /// Returns whether a member that this node has not heard may still be connecting.
    pub(super) fn awaits_members(&self) -> bool {
        !self.has_lasted(self.listens_since(), 2)
            && self.catalog.joined().any(|node| !self.is_heard(node))
    }

    pub(super) fn condition_of(&self, node: u32) -> Condition {
        if node == self.setup.node {
            return self.own_condition();
        }
        self.vitals_of(node).map_or(Condition::Working, |vitals| vitals.condition)
    }

    pub(super) fn own_condition(&self) -> Condition {
        if self.is_stopping() {
            Condition::Stopping
        } else if self.stall().is_some() {
            Condition::Stalled
        } else {
            Condition::Working
        }
    }

    pub(super) const fn is_stopping(&self) -> bool {
        self.health.stops_by.is_some()
    }

    /// Returns why the state makes no progress, if it makes none.
    pub(super) fn stall(&self) -> Option<&'static str> {
        let is_blocked = self.is_state_blocked();
        match self.health.commit_began_at {
            Some(since) if !is_blocked && self.has_lasted(since, COMMIT_TIMEOUTS) => {
                Some(STORE_HANGS)
            }
            _ if !is_blocked => None,
            _ if self.running_write.lock().is_some() => Some("`apply` does not return"),
            Some(_) => Some(STORE_HANGS),
            None => Some("the store or a query hangs"),
        }
    }

    pub(super) fn is_state_blocked(&self) -> bool {
        self.work_bytes > 0 && self.has_lasted(self.health.progress_at, BLOCKED_TIMEOUTS)
    }

    fn has_lasted(&self, since: Instant, timeouts: u32) -> bool {
        self.now >= since + self.election_timeout().saturating_mul(timeouts)
    }
}

const STORE_HANGS: &str = "a commit of the store hangs";
/// Vitals count for so many rounds, so that a lost note changes nothing.
const VITALS_ROUNDS: u32 = 4;
/// The election timeouts for which the state may answer nothing. Requests wait meanwhile.
const BLOCKED_TIMEOUTS: u32 = 4;
/// The election timeouts that a commit in the background may take.
const COMMIT_TIMEOUTS: u32 = 10;
