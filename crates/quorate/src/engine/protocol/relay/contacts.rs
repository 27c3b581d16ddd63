//! The peers that this node refuses or cannot reach, and the status that names them.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::{Instant, NodeId};

use super::{Relay, Rival};
use crate::ClusterId;
use crate::engine::admin::status::{PeerProblem, Reason, Status};
use crate::engine::protocol::identity::Credentials;

/// A handshake or a probe reply that shows a problem with `node`. `is_dialed` is true if this node
/// has contacted the address of `node`, and false if `node` has called.
#[derive(Clone, Debug)]
pub(crate) enum Contact {
    /// The node has an identity that this node does not have.
    Cluster(Rival),
    /// The node is refused, or cannot be reached.
    Refused { node: NodeId, is_dialed: bool, reason: Reason },
}

/// The recent failures. Callers are kept apart, because a caller from another cluster may have the
/// same id as a peer.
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

    /// Forgets the failures of `node` after a valid reply. The failure of a caller from another
    /// cluster stays, because that caller is another machine with the same id.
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
    /// Returns the status of the node. The caller adds the figures of the disk and the network.
    #[must_use]
    pub fn status(&self) -> Status {
        let warnings = [
            self.bootstrap_warning(),
            self.lost_majority_warning(),
            self.copy_warning(),
            self.stall_warning(),
        ];
        Status {
            identity: self.identity.as_ref().map(|identity| ClusterId(identity.id)),
            membership: self.raft.membership().clone(),
            followers: self.raft.peers().collect(),
            addresses: self.members.addresses.clone(),
            applied: self.applied,
            leader_changes: self.leader_changes,
            waits_for: self.waits_for(),
            peer_problems: self.peer_problems(),
            other_programs: self.other_programs().collect(),
            warnings: warnings.into_iter().flatten().collect(),
            is_disk_full: self.is_disk_full,
            failed_snapshots: self.saving.failures,
            snapshot_error: self.saving.error.clone(),
            bad_frames: self.foreign_messages,
            ..crate::engine::admin::status::blank_status(self.raft.status())
        }
    }

    /// Handles a report of the transport.
    pub(crate) fn handle_contact(&mut self, now: Instant, contact: Contact) {
        self.observe(now);
        self.note_contact(contact);
        self.vet_all();
    }

    pub(super) fn note_contact(&mut self, contact: Contact) {
        match contact {
            Contact::Refused { node, is_dialed, reason } => {
                self.contacts.insert(node, is_dialed, Failure { at: self.now, reason });
            }
            // The node is from this cluster: the handshake began before this node had its identity.
            Contact::Cluster(rival) if rival.identity.id == self.cluster() => {}
            Contact::Cluster(rival) => {
                self.check_rival(&rival);
                let reason = self.handle_other_cluster(&rival);
                self.contacts.insert(rival.node, rival.is_dialed, Failure { at: self.now, reason });
            }
        }
    }

    /// Checks whether a reply with `credentials` is from a peer of this node.
    pub(super) fn admit_reply(
        &self,
        node: NodeId,
        credentials: &Credentials,
    ) -> Result<(), Contact> {
        let is_dialed =
            self.members.addresses.contains_key(&node) || self.raft.membership().contains(node);
        // An empty node without other peers can only learn of its cluster from a caller.
        let is_alone = self.config.peers.keys().all(|peer| *peer == self.config.node);
        let is_caller = self.bootstrap.as_ref().is_some_and(|it| it.callers.contains(&node));
        let is_expected = is_dialed || (is_alone && is_caller);
        let refused = |reason| Err(Contact::Refused { node, is_dialed, reason });
        match (credentials, &self.identity) {
            // The sender belongs to a cluster, which must be one that this node may belong to.
            (Credentials::Member(identity), own) => {
                let fits = match own {
                    Some(own) => own.id == identity.id,
                    // Only a node without records can store a random identity.
                    None if self.bootstrap.is_none() && identity.is_random() => false,
                    None => identity.is_allowed_by(self.config.cluster),
                };
                if fits && is_expected {
                    return Ok(());
                }
                // Only a hello says whether a cluster has a leader.
                let identity = identity.clone();
                Err(Contact::Cluster(Rival { node, is_dialed, identity, claims_this_node: false }))
            }
            // The sender is empty, and unknown to this node.
            _ if !is_dialed => refused(Reason::EmptyCaller),
            // The sender is empty, and configured for a cluster with another name.
            (Credentials::Empty { name }, Some(own)) if !own.is_allowed_by(*name) => {
                refused(Reason::OtherName { name: *name })
            }
            _ => Ok(()),
        }
    }

    /// Returns whether `node` was refused because its cluster has another name.
    pub(super) fn is_refused(&self, node: NodeId) -> bool {
        let failure = self.contacts.dialed.get(&node).or_else(|| self.contacts.callers.get(&node));
        failure.is_some_and(|it| matches!(it.reason, Reason::OtherName { .. }))
    }

    /// Returns the peers without which this node cannot take part.
    fn waits_for(&self) -> Vec<NodeId> {
        if self.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.waits_to_be_added) {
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
    fn peer_problems(&self) -> Vec<PeerProblem> {
        let mut reasons = self.reasons_from_probes();
        // A failed dial says more than silence, and replaces the other reason.
        for (node, failure) in &self.contacts.dialed {
            // Configurations list machines that join later, and need not run yet.
            let is_down = matches!(failure.reason, Reason::Unreachable { .. });
            let may_be_down = !reasons.contains_key(node);
            if is_down && may_be_down {
                continue;
            }
            let was_added =
                matches!(failure.reason, Reason::NotAdded { .. }) && self.identity.is_some();
            if failure.is_recent(self.now) && !self.is_responsive(*node) && !was_added {
                reasons.insert(*node, failure.reason.clone());
            }
        }
        let mut problems: Vec<PeerProblem> =
            reasons.into_iter().map(|(node, reason)| PeerProblem { node, reason }).collect();

        // Refused callers are listed in addition, because they may have the id of a peer.
        for (node, failure) in &self.contacts.callers {
            let problem = PeerProblem { node: *node, reason: failure.reason.clone() };
            let is_resolved = match failure.reason {
                // A new or emptied member is refused until this node has dialed it. If it is
                // silent, that is reported instead.
                Reason::EmptyCaller if self.raft.membership().contains(*node) => {
                    *node != self.config.node
                }
                Reason::EmptyCaller => self.is_responsive(*node),
                // An empty node is called by the cluster that it is about to join.
                Reason::OtherCluster { identity } => self.is_own_cluster(identity.0),
                _ => false,
            };
            if failure.is_recent(self.now) && !is_resolved && !problems.contains(&problem) {
                problems.push(problem);
            }
        }
        problems
    }

    /// Returns the problems that replies, or their absence, show. The first one of a peer counts.
    fn reasons_from_probes(&self) -> BTreeMap<NodeId, Reason> {
        let mut reasons = BTreeMap::new();
        for node in self.other_members().filter(|node| self.is_silent(*node)) {
            reasons.insert(node, Reason::Silent);
        }
        for (node, _) in self.probes.peers().filter(|(_, peer)| peer.has_lost_entries) {
            reasons.entry(node).or_insert(Reason::LogWentBack);
        }
        let lists = [self.awaited(), self.state_problems(), self.skip_problems()];
        for problems in lists {
            for PeerProblem { node, reason } in problems {
                reasons.entry(node).or_insert(reason);
            }
        }
        reasons
    }

    /// Returns whether this node has the identity `id`, or is empty and has peers with it.
    fn is_own_cluster(&self, id: u64) -> bool {
        let mut identities = self.probes.peers().filter_map(|(_, peer)| peer.identity.as_ref());
        id == self.cluster() || identities.any(|identity| identity.id == id)
    }

    /// Handles a node of a cluster that this node does not belong to, and returns the reason.
    fn handle_other_cluster(&mut self, rival: &Rival) -> Reason {
        let Rival { node, is_dialed, ref identity, .. } = *rival;
        match &mut self.bootstrap {
            // This node is empty, and configured for a cluster with another name.
            Some(_) if !identity.is_allowed_by(self.config.cluster) => {
                Reason::OtherName { name: identity.name }
            }
            // This node is empty, and may be a member of that cluster that has lost its data.
            Some(bootstrap) => {
                bootstrap.note_cluster(node, identity.id);
                if is_dialed {
                    Reason::NotAdded { identity: ClusterId(identity.id) }
                } else {
                    Reason::OtherCluster { identity: ClusterId(identity.id) }
                }
            }
            // This node belongs to a cluster already.
            None => Reason::OtherCluster { identity: ClusterId(identity.id) },
        }
    }
}

/// A node that still fails is dialed, or calls, again within this time.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

const FAILURES_MAX: usize = 256;
