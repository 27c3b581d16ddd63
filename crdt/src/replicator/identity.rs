//! The id under which a node writes.
//!
//! A node cannot know at its start whether its log is complete: it may be an old copy. Then peers
//! have changes that the node has forgotten, and new ones would get the same dots. So the first
//! writes after a start have a new id. The node returns to its old one when all peers have
//! answered, and none of them had more of its changes than the log. This assumes that no message of
//! the former start arrives after the answers: a connection keeps the order of its messages.

use std::collections::BTreeMap;

use quorate_core::{NodeId, Wire};

use super::{Event, Replicator};
use crate::store::{Context, last};
use crate::{Crdt, Delta, ReplicaId};

pub(super) enum Identity {
    /// No other process has used the present id.
    Confirmed,
    Unconfirmed(Check),
    /// A second process uses the present id.
    Lost,
}

pub(super) struct Check {
    /// The id in the log.
    home: ReplicaId,
    /// The id for writes before the check has ended.
    fresh: ReplicaId,
    /// The last change of `home` in the log.
    last: u64,
    /// The first answer of each peer.
    answers: BTreeMap<NodeId, Context>,
}

impl Identity {
    pub(super) const fn is_lost(&self) -> bool {
        matches!(self, Self::Lost)
    }

    pub(super) const fn is_confirmed(&self) -> bool {
        matches!(self, Self::Confirmed)
    }

    /// Returns the id for the next write of a node that writes as `id`.
    pub(super) fn writer(&self, id: ReplicaId) -> ReplicaId {
        match self {
            Self::Unconfirmed(check) if check.home == id => check.fresh,
            _ => id,
        }
    }
}

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    /// Begins with the id in the log, or with a new one.
    pub(super) fn begin_identity(&mut self, home: Option<ReplicaId>) {
        let fresh = ReplicaId(self.random.next_u64());
        match home {
            Some(home) => {
                let last = last(self.value.store().seen(), home);
                let answers = BTreeMap::new();
                self.identity = Identity::Unconfirmed(Check { home, fresh, last, answers });
                self.check_identity();
            }
            // The log is empty, or a copy of that of another node.
            None => {
                self.value.store_mut().set_ids(vec![fresh]);
                self.write_as(fresh);
            }
        }
    }

    /// Writes as `id` from now on.
    pub(super) fn write_as(&mut self, id: ReplicaId) {
        self.value.store_mut().set_id(id);
        self.persist_ids();
        self.outputs.event(Event::Renewed { id });
        let report_at = self.now + self.config.sync_interval;
        // The others learn of it with the first question.
        let peers = self.peers.values_mut().filter(|peer| peer.seen.is_some());
        peers.for_each(|peer| _ = peer.report_at.get_or_insert(report_at));
    }

    /// Checks what a peer has seen of the changes of this node. Returns `false` if a second process
    /// writes under its id. `run` is that of the question which the peer answers.
    pub(super) fn check_report(&mut self, from: NodeId, run: u64, seen: &Context) -> bool {
        let store = self.value.store();
        let id = store.id();
        let is_more = store.next_dot().counter <= last(seen, id);
        match &mut self.identity {
            Identity::Unconfirmed(check) => {
                if run == self.run {
                    check.answers.entry(from).or_insert_with(|| seen.clone());
                }
                if check.home == id || !is_more {
                    return true;
                }
            }
            Identity::Confirmed if !is_more => return true,
            Identity::Confirmed | Identity::Lost => {}
        }
        self.identity = Identity::Lost;
        self.outputs.event(Event::IdentityLost);
        false
    }

    /// Asks a peer again that was restarted, because it may have lost what it had.
    pub(super) fn forget_answer(&mut self, peer: NodeId) {
        if let Identity::Unconfirmed(check) = &mut self.identity {
            check.answers.remove(&peer);
        }
    }

    /// Ends the check of the log, once this node has everything that its peers had.
    pub(super) fn check_identity(&mut self) {
        let Identity::Unconfirmed(check) = &self.identity else { return };
        let seen = self.value.store().seen();
        let has_merged = |peer| {
            let answer = check.answers.get(peer);
            answer.is_some_and(|answer| answer.difference(seen).is_empty())
        };
        // Without peers, nobody can say whether the log is complete.
        if self.peers.is_empty() || !self.peers.keys().all(has_merged) {
            return;
        }
        let is_complete =
            check.answers.values().all(|answer| last(answer, check.home) <= check.last);
        let id = if is_complete { check.home } else { check.fresh };
        self.identity = Identity::Confirmed;
        self.plan_collection();
        if id != self.value.store().id() {
            self.write_as(id);
        }
    }
}
