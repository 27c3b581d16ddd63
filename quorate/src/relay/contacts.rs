//! The peers that this node refuses or cannot reach, and the reasons in its status.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::{Instant, NodeId};

use super::{Event, Relay};
use crate::identity::{Credentials, Identity};
use crate::status::{PeerProblem, Reason};

/// A handshake or a reply that has not made its sender a peer. `is_dialed` says whether this node
/// has asked, at the address of `node`.
#[derive(Clone, Debug)]
pub(crate) enum Contact {
    /// The node has an identity that this node does not have.
    Cluster {
        node: NodeId,
        is_dialed: bool,
        identity: Identity,
    },
    Refused {
        node: NodeId,
        is_dialed: bool,
        reason: Reason,
    },
}

/// The recent contacts. A caller may have the number of one of this node's peers.
#[derive(Clone, Debug, Default)]
pub(super) struct Contacts {
    dialed: BTreeMap<NodeId, Failure>,
    callers: BTreeMap<NodeId, Failure>,
}

#[derive(Clone, Debug)]
struct Failure {
    at: Instant,
    reason: Reason,
}

impl Contacts {
    /// Returns whether a dial to `node` has failed after `time`.
    pub(super) fn has_failed_since(&self, node: NodeId, time: Instant) -> bool {
        self.dialed.get(&node).is_some_and(|failure| failure.at > time)
    }

    /// Forgets the failures that an admitted reply of `node` outdates. A caller of another cluster
    /// may have the same number, and stays.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.dialed.remove(&node);
        if self.callers.get(&node).is_some_and(|it| it.reason == Reason::EmptyCaller) {
            self.callers.remove(&node);
        }
    }

    fn insert(&mut self, node: NodeId, is_dialed: bool, failure: Failure) {
        let failures = if is_dialed { &mut self.dialed } else { &mut self.callers };
        failures.retain(|_, earlier| earlier.is_recent(failure.at));
        if failures.len() < FAILURES_MAX || failures.contains_key(&node) {
            failures.insert(node, failure);
        }
    }
}

impl Failure {
    fn is_recent(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.at) < REMEMBERED_FOR
    }
}

impl Relay {
    /// Handles a report of the transport.
    pub(crate) fn handle_contact(&mut self, now: Instant, contact: Contact) {
        self.observe(now);
        self.note_contact(contact);
        self.vet_all();
    }

    pub(super) fn note_contact(&mut self, contact: Contact) {
        let (node, is_dialed, reason) = match contact {
            Contact::Refused { node, is_dialed, reason } => (node, is_dialed, reason),
            // The handshake began before this node got its identity.
            Contact::Cluster { identity, .. } if identity.id == self.cluster() => return,
            Contact::Cluster { node, is_dialed, identity } => {
                (node, is_dialed, self.meet_cluster(node, is_dialed, &identity))
            }
        };
        self.contacts.insert(node, is_dialed, Failure { at: self.now, reason });
    }

    /// Checks whether a reply with `credentials` is from a peer of this node. The credentials of an
    /// older node without entries are unknown.
    pub(super) fn admit_reply(
        &self,
        node: NodeId,
        credentials: Option<&Credentials>,
    ) -> Result<(), Contact> {
        let is_dialed =
            self.members.addresses.contains_key(&node) || self.raft.membership().contains(node);
        // An empty node without other peers can only learn of its cluster from a caller.
        let is_alone = self.config.peers.keys().all(|peer| *peer == self.config.node);
        let is_caller = self.bootstrap.as_ref().is_some_and(|it| it.callers.contains(&node));
        let is_asked = is_dialed || (is_alone && is_caller);
        let refused = |reason| Err(Contact::Refused { node, is_dialed, reason });
        match (credentials, &self.identity) {
            (Some(Credentials::Member(identity)), own) => {
                let fits = match own {
                    Some(own) => own.id == identity.id,
                    // Only a node without records can store a random identity.
                    None if self.bootstrap.is_none() && identity.is_random() => false,
                    None => identity.is_allowed_by(self.config.cluster),
                };
                if fits && is_asked {
                    return Ok(());
                }
                Err(Contact::Cluster { node, is_dialed, identity: identity.clone() })
            }
            _ if !is_dialed => refused(Reason::EmptyCaller),
            (Some(Credentials::Empty { name }), Some(own)) if !own.is_allowed_by(*name) => {
                refused(Reason::OtherName { name: *name })
            }
            (None, Some(own)) if own.is_random() => refused(Reason::OldVersion),
            _ => Ok(()),
        }
    }

    /// Returns whether `node` has shown that it is no peer of this node.
    pub(super) fn is_refused(&self, node: NodeId) -> bool {
        let failure = self.contacts.dialed.get(&node).or_else(|| self.contacts.callers.get(&node));
        failure.is_some_and(|it| matches!(it.reason, Reason::OtherName { .. }))
    }

    /// Returns the peers without which this node cannot take part.
    pub(super) fn waits_for(&self) -> Vec<NodeId> {
        if self.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.is_uncalled) {
            return Vec::new();
        }
        self.awaited().iter().map(|problem| problem.node).collect()
    }

    fn awaited(&self) -> Vec<PeerProblem> {
        match &self.bootstrap {
            Some(bootstrap) => bootstrap.awaited.clone(),
            None => {
                let silent = |node| PeerProblem { node, reason: Reason::Silent };
                self.awaited_for_floor().into_iter().map(silent).collect()
            }
        }
    }

    /// Returns each peer that is awaited, silent or refused, with the most specific reason.
    pub(super) fn peer_problems(&self) -> Vec<PeerProblem> {
        let mut reasons: BTreeMap<NodeId, Reason> = BTreeMap::new();
        for node in self.other_members().filter(|node| self.is_silent(*node)) {
            reasons.insert(node, Reason::Silent);
        }
        for (node, _) in self.probes.peers().filter(|(_, peer)| peer.has_gone_back) {
            reasons.entry(node).or_insert(Reason::LogWentBack);
        }
        let known = self.awaited().into_iter().chain(self.state_problems());
        for PeerProblem { node, reason } in known.chain(self.skip_problems()) {
            reasons.entry(node).or_insert(reason);
        }
        let is_heard = |node| self.peer(node).is_some() && !self.is_silent(node);
        for (node, failure) in &self.contacts.dialed {
            // Programs list machines that join later, and need not run yet.
            let is_needed = reasons.contains_key(node);
            let is_down = matches!(failure.reason, Reason::Unreachable { .. });
            let is_outdated =
                matches!(failure.reason, Reason::NotAdded { .. }) && self.identity.is_some();
            let is_current = failure.is_recent(self.now) && !is_heard(*node) && !is_outdated;
            if is_current && (is_needed || !is_down) {
                reasons.insert(*node, failure.reason.clone());
            }
        }
        let mut problems: Vec<PeerProblem> =
            reasons.into_iter().map(|(node, reason)| PeerProblem { node, reason }).collect();
        for (node, failure) in &self.contacts.callers {
            let problem = PeerProblem { node: *node, reason: failure.reason.clone() };
            let is_settled = match failure.reason {
                // An emptied member calls before it is called.
                Reason::EmptyCaller => is_heard(*node),
                // An empty node is called by the cluster that it is about to join.
                Reason::OtherCluster { identity } => self.is_own_cluster(identity),
                _ => false,
            };
            if failure.is_recent(self.now) && !is_settled && !problems.contains(&problem) {
                problems.push(problem);
            }
        }
        problems
    }

    /// Returns whether this node has the identity `id`, or is empty and has peers with it.
    fn is_own_cluster(&self, id: u64) -> bool {
        let mut identities = self.probes.peers().filter_map(|(_, peer)| peer.identity.as_ref());
        id == self.cluster() || identities.any(|identity| identity.id == id)
    }

    /// Handles a node of a cluster that this node does not belong to, and returns the reason.
    fn meet_cluster(&mut self, node: NodeId, is_dialed: bool, identity: &Identity) -> Reason {
        let is_member = is_dialed && self.raft.membership().contains(node);
        if is_member && self.identity.as_ref().is_some_and(|own| identity.replaces(own)) {
            self.notify(Event::Replaced);
        }
        match &mut self.bootstrap {
            Some(_) if !identity.is_allowed_by(self.config.cluster) => {
                Reason::OtherName { name: identity.name }
            }
            Some(bootstrap) => {
                bootstrap.note_cluster(node, identity.id);
                if is_dialed {
                    Reason::NotAdded { identity: identity.id }
                } else {
                    Reason::OtherCluster { identity: identity.id }
                }
            }
            None => Reason::OtherCluster { identity: identity.id },
        }
    }
}

/// A node that still fails is dialed, or calls, again within this time.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

const FAILURES_MAX: usize = 256;
