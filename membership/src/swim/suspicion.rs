//! Decides when a suspect is dead.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::Deadlines;

use super::Swim;
use super::formulas::Timeout;
use super::merge::Source;
use crate::{Config, Instant, Member, NodeId, State};

/// The suspicions of all members in the state `Suspect`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Suspicions {
    all: BTreeMap<NodeId, Suspicion>,
    deadlines: Deadlines<NodeId>,
}

#[derive(Clone, Debug, PartialEq)]
struct Suspicion {
    began_at: Instant,
    timeout: Timeout,
    /// The first accuser, and then the members that have confirmed.
    accusers: Vec<NodeId>,
}

impl Suspicions {
    /// Notes that a probe of `accuser` has failed. Returns whether other members need this news.
    pub(super) fn confirm(&mut self, node: NodeId, accuser: NodeId, now: Instant) -> bool {
        let Some(suspicion) = self.all.get_mut(&node) else { return false };
        let is_complete = suspicion.accusers.len() as u64 > suspicion.timeout.expected;
        if is_complete || suspicion.accusers.contains(&accuser) {
            return false;
        }
        suspicion.accusers.push(accuser);
        // A deadline in the past would look like a late call of `handle_timeout`.
        self.deadlines.set(node, suspicion.deadline().max(now));
        true
    }

    pub(super) fn end(&mut self, node: NodeId) {
        self.all.remove(&node);
        self.deadlines.remove(&node);
    }

    pub(super) fn postpone(&mut self, time: Duration, now: Instant) {
        for (node, suspicion) in &mut self.all {
            suspicion.began_at = now.min(suspicion.began_at + time);
            self.deadlines.set(*node, suspicion.deadline());
        }
    }

    /// Returns whether a refutation by `node` has had time to arrive.
    pub(super) fn is_old(&self, node: NodeId, now: Instant) -> bool {
        self.all.get(&node).is_some_and(|it| it.began_at + it.timeout.min / 2 <= now)
    }

    pub(super) fn last_accuser(&self, node: NodeId) -> Option<NodeId> {
        self.all.get(&node)?.accusers.last().copied()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.earliest()
    }
}

impl Suspicion {
    fn deadline(&self) -> Instant {
        // The first accuser is no confirmation.
        let confirmations = self.accusers.len().saturating_sub(1);
        self.began_at + self.timeout.after(confirmations as u64)
    }
}

impl Swim {
    pub(super) fn suspicion_timeout(&self) -> Timeout {
        let Config { suspicion_mult, probe_interval, max_suspicion_mult, .. } = self.config;
        let members = self.table.peers.len() as u64 + 1;
        Timeout::new(members, suspicion_mult, probe_interval, max_suspicion_mult)
    }

    pub(super) fn begin_suspicion(&mut self, node: NodeId, accuser: Option<NodeId>) {
        let timeout = self.suspicion_timeout();
        let suspicion =
            Suspicion { began_at: self.now, timeout, accusers: Vec::from_iter(accuser) };
        self.suspicions.deadlines.set(node, suspicion.deadline());
        self.suspicions.all.insert(node, suspicion);
    }

    pub(super) fn expire_suspicions(&mut self) {
        while let Some(node) = self.suspicions.deadlines.pop_due(self.now) {
            let suspect = self.table.get(node).expect("suspects are never forgotten");
            self.replace(Member { state: State::Dead, ..suspect.clone() }, Source::Gossip);
        }
    }
}
