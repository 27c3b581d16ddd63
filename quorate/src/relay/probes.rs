//! Probes, with which each node learns the state of its peers, also without a leader.
//!
//! A node probes the other members three times in an election timeout, and at every heartbeat while
//! it waits for their replies. A reply leaves when all earlier writes of its sender are durable.
//!
//! The numbers of probes rise from a random start, so a reply to an earlier start is recognized,
//! and a peer notices a restart. Their highest bit is set. Nodes with version 1 of the formats
//! never set it, so each side gets a reply that it can read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_consensus::{Index, LogId, Membership};
use quorate_core::{Instant, NodeId, Output, WriteId};

use super::message::{Body, Details, Message, ProbeReply};
use super::{Contact, Relay};
use crate::entry::Member;
use crate::identity::{Credentials, Identity};
use crate::status::Reason;

/// The probes of this node and of its peers.
#[derive(Clone, Debug)]
pub(super) struct Probes {
    first_number: u64,
    /// The number of the last probe. A reply with a greater number describes a later time.
    pub(super) number: u64,
    sent_at: Instant,
    /// Whether to probe before the next message is handled.
    pub(super) is_due: bool,
    peers: BTreeMap<NodeId, Peer>,
    /// The last entry that each follower had acknowledged when the last probe was sent.
    acknowledged: BTreeMap<NodeId, Index>,
    /// The probes of other nodes.
    unanswered: Vec<(NodeId, u64)>,
    held: VecDeque<HeldReply>,
}

/// The newest reply of a peer that is empty or belongs to the cluster of this node.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) reply: ProbeReply,
    /// `None` if the peer is empty.
    pub(super) identity: Option<Identity>,
    /// When the peer last replied, or showed that it has restarted.
    pub(super) heard_at: Instant,
    /// Whether the peer lacks entries that it had acknowledged before the probe.
    pub(super) has_gone_back: bool,
    /// The number of its last probe.
    last_probe: Option<u64>,
    /// Replies up to this number may be from an earlier start of the peer.
    outdated_to: u64,
}

#[derive(Clone, Debug)]
struct HeldReply {
    after: WriteId,
    to: NodeId,
    message: Message,
}

impl Probes {
    pub(super) const fn new(random: u64, now: Instant) -> Self {
        // The second bit is clear, so that the number never overflows.
        let number = WANTS_DETAILS | (random >> 2);
        Self {
            first_number: number,
            number,
            sent_at: now,
            is_due: true,
            peers: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            unanswered: Vec::new(),
            held: VecDeque::new(),
        }
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = (NodeId, &Peer)> {
        self.peers.iter().map(|(node, peer)| (*node, peer))
    }

    /// Drops the replies of peers that have another identity than this node has got.
    pub(super) fn keep_cluster(&mut self, cluster: u64) {
        self.peers.retain(|_, peer| peer.identity.as_ref().is_none_or(|it| it.id == cluster));
    }
}

impl Peer {
    pub(super) fn has_entries(&self) -> bool {
        self.identity.is_some() && self.reply.last_index > Index::ZERO
    }

    /// Returns whether the reply is from the present start of the peer, as far as this node knows.
    pub(super) const fn is_current(&self) -> bool {
        self.reply.number > self.outdated_to
    }

    /// Returns whether the peer has `node` among its members.
    pub(super) fn lists(&self, node: NodeId) -> bool {
        self.reply.members.iter().any(|member| member.node == node)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.reply.members.iter().filter(|member| member.is_added).map(|member| member.node)
    }

    pub(super) fn membership(&self) -> Membership {
        let mut membership = Membership::of(self.voters());
        let learners = self.reply.members.iter().filter(|member| !member.is_added);
        membership.learners.extend(learners.map(|member| member.node));
        membership
    }

    /// Returns the last entry. An older node names only its current term, which is no less.
    pub(super) fn last(&self) -> LogId {
        let term = self.reply.details.as_ref().map_or(self.reply.term, |it| it.last_term);
        LogId { term, index: self.reply.last_index }
    }

    /// Returns `None` for an older node.
    pub(super) fn program(&self) -> Option<u64> {
        self.reply.details.as_ref().map(|details| details.program)
    }
}

impl Relay {
    /// Returns the newest reply of `node`.
    pub(super) fn peer(&self, node: NodeId) -> Option<&Peer> {
        self.probes.peers.get(&node)
    }

    /// Returns the reply of `node` if it answers a probe after the one with `number`.
    pub(super) fn peer_after(&self, node: NodeId, number: u64) -> Option<&Peer> {
        self.peer(node).filter(|peer| peer.reply.number > number)
    }

    /// Returns whether `node` has not been heard for an election timeout, or cannot be dialed.
    pub(super) fn is_silent(&self, node: NodeId) -> bool {
        let heard_at = self.peer(node).map_or(self.started_at, |peer| peer.heard_at);
        self.now.saturating_duration_since(heard_at) >= self.config.election_timeout.end
            || self.contacts.has_failed_since(node, heard_at)
    }

    /// Returns the members that last ran another program.
    pub(super) fn other_programs(&self) -> impl Iterator<Item = NodeId> {
        let differs = |peer: &Peer| peer.program() != Some(self.program);
        self.other_members().filter(move |node| self.peer(*node).is_some_and(differs))
    }

    /// Returns the nodes with a known address, except this one.
    pub(super) fn other_addresses(&self) -> impl Iterator<Item = NodeId> {
        self.members.addresses.keys().copied().filter(|node| *node != self.config.node)
    }

    /// Plans the next probe if it cannot wait for another heartbeat.
    pub(super) fn check_probes(&mut self) {
        let next_check = self.check_at.saturating_duration_since(self.probes.sent_at);
        let is_late = next_check > self.config.election_timeout.start / PROBES_IN_TIMEOUT;
        if is_late || self.is_searching() || self.open.is_vetting() {
            self.probes.is_due = true;
        }
    }

    pub(super) fn handle_probe(&mut self, from: NodeId, number: u64) {
        let wants_details = number & WANTS_DETAILS != 0;
        if !wants_details && self.identity.as_ref().is_some_and(Identity::is_random) {
            let reason = Reason::OldVersion;
            self.note_contact(Contact::Refused { node: from, is_dialed: false, reason });
            return;
        }
        let probes = &mut self.probes;
        // The nodes repeat probes that are dropped.
        if probes.unanswered.len() + probes.held.len() < UNANSWERED_MAX {
            probes.unanswered.push((from, number));
        }
        let Some(peer) = probes.peers.get_mut(&from).filter(|_| wants_details) else { return };
        if peer.last_probe.is_some_and(|last| last.abs_diff(number) > PROBES_OF_START_MAX) {
            // The peer has restarted, perhaps with another program.
            peer.outdated_to = probes.number;
            peer.heard_at = self.now;
            probes.is_due = true;
        }
        peer.last_probe = Some(number);
    }

    pub(super) fn handle_probe_reply(&mut self, from: NodeId, cluster: u64, reply: ProbeReply) {
        let is_own = (self.probes.first_number..=self.probes.number).contains(&reply.number);
        if !is_own || self.peer(from).is_some_and(|peer| peer.reply.number >= reply.number) {
            return;
        }
        let credentials = match &reply.details {
            Some(details) => Some(details.credentials.clone()),
            // Without entries, an older node knows the cluster only from its configuration.
            None if cluster == 0 || reply.last_index == Index::ZERO => None,
            None => Some(Credentials::Member(Identity::computed(cluster))),
        };
        if let Err(contact) = self.admit_reply(from, credentials.as_ref()) {
            self.foreign_messages += 1;
            self.probes.peers.remove(&from);
            self.note_contact(contact);
            return;
        }
        let identity = match credentials {
            Some(Credentials::Member(identity)) => Some(identity),
            Some(Credentials::Empty { .. }) | None => None,
        };
        let earlier = self.probes.peers.remove(&from);
        let acknowledged = self.probes.acknowledged.get(&from).copied().unwrap_or_default();
        // A node that cannot vote knows of its loss, and is being filled.
        let has_gone_back = reply.number == self.probes.number
            && reply.last_index < acknowledged
            && reply.details.as_ref().is_some_and(|details| details.can_vote);
        self.contacts.forget(from);
        let peer = Peer {
            has_gone_back,
            reply,
            identity,
            heard_at: self.now,
            last_probe: earlier.as_ref().and_then(|it| it.last_probe),
            outdated_to: earlier.map_or(0, |it| it.outdated_to),
        };
        self.learn_from(from, &peer);
        self.probes.peers.insert(from, peer);
        self.review_peers();
    }

    /// Sends the probes that are due, and the replies whose writes are durable.
    pub(super) fn send_probes_and_replies(&mut self) {
        for (to, number) in std::mem::take(&mut self.probes.unanswered) {
            let body = Body::ProbeReply(Box::new(self.describe(number)));
            let message = Message { cluster: self.cluster(), body };
            self.probes.held.push_back(HeldReply { after: self.stored.last_write, to, message });
        }
        while self.probes.held.front().is_some_and(|held| held.after <= self.stored.durable)
            && let Some(HeldReply { to, message, .. }) = self.probes.held.pop_front()
        {
            self.outputs.push_back(Output::Send { to, message });
        }
        // No message may show an identity that is not durable.
        if self.probes.is_due && (self.identity.is_none() || self.is_identified()) {
            self.probes.is_due = false;
            self.probes.sent_at = self.now;
            self.probes.number += 1;
            self.probes.acknowledged =
                self.raft.peers().map(|it| (it.node, it.match_index)).collect();
            for node in self.probed_nodes() {
                self.send(node, Body::Probe { number: self.probes.number });
            }
        }
    }

    /// Returns whether this node needs replies to take part, or to learn whether it is a member.
    fn is_searching(&self) -> bool {
        self.identity.is_none()
            || self.is_asking_for_floor()
            || self.members.doubted_after.is_some()
    }

    fn probed_nodes(&self) -> BTreeSet<NodeId> {
        let mut nodes: BTreeSet<NodeId> = self.other_members().collect();
        if self.is_searching() || self.raft.membership().is_empty() {
            nodes.extend(self.other_addresses());
        }
        if let Some(bootstrap) = &self.bootstrap {
            nodes.extend(&bootstrap.callers);
        }
        nodes
    }

    /// Takes over the addresses and the identity in an admitted reply.
    fn learn_from(&mut self, from: NodeId, peer: &Peer) {
        if peer.has_entries() {
            for Member { node, address, .. } in &peer.reply.members {
                self.members.suggest_address(*node, address);
            }
        }
        match (&mut self.bootstrap, &peer.identity) {
            (Some(bootstrap), Some(identity)) => bootstrap.note_cluster(from, identity.id),
            // The directory of the peer was emptied, so its cluster may be gone.
            (Some(bootstrap), None) => _ = bootstrap.clusters_seen.remove(&from),
            // An older version has written the records of this node, which lack the identity.
            (None, Some(identity)) if self.identity.is_none() && peer.has_entries() => {
                self.identity = Some(identity.clone());
                self.announce_identity();
            }
            (None, _) => {}
        }
    }

    fn describe(&self, number: u64) -> ProbeReply {
        let member = |node, is_added| {
            let address = self.members.addresses.get(&node).cloned().unwrap_or_default();
            Member { node, is_added, address }
        };
        let membership = self.raft.membership();
        let members = match self.bootstrap {
            Some(_) => self.config.founders.iter().map(|node| member(*node, true)).collect(),
            None => {
                membership.nodes().map(|node| member(node, membership.is_voter(node))).collect()
            }
        };
        let status = self.raft.status();
        let details = (number & WANTS_DETAILS != 0).then(|| Details {
            credentials: self.credentials(),
            last_term: self.raft.term_at(status.last_index).unwrap_or(status.term),
            program: self.program,
            can_vote: self.can_vote(),
            applied: self.applied,
            check: self.checks.own,
            skips: self.skips.notes.clone(),
        });
        ProbeReply { number, term: status.term, last_index: status.last_index, members, details }
    }

    pub(crate) fn credentials(&self) -> Credentials {
        match &self.identity {
            Some(identity) => Credentials::Member(identity.clone()),
            None => Credentials::Empty { name: self.config.cluster },
        }
    }

    pub(super) fn can_vote(&self) -> bool {
        let status = self.raft.status();
        self.identity.is_some() && !status.is_log_lost && !status.is_in_doubt
    }
}

/// The bit of a probe's number that asks for the details of version 2.
const WANTS_DETAILS: u64 = 1 << 63;

/// Two numbers that differ by more are from different starts.
const PROBES_OF_START_MAX: u64 = 1 << 32;

/// The number of probes, and of dials, in the shortest election timeout.
pub(crate) const PROBES_IN_TIMEOUT: u32 = 3;

const UNANSWERED_MAX: usize = 1024;
