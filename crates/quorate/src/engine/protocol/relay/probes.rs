//! Probes, with which each node learns the state of its peers, also without a leader.
//!
//! A node probes the other members three times in an election timeout, and at every heartbeat while
//! it waits for their replies. A reply leaves when all earlier writes of its sender are durable.
//!
//! The numbers of probes rise from a random value in each generation. A node therefore recognizes
//! replies to its earlier generations, and notices that a peer has restarted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_consensus::{Index, LogId, Membership};
use quorate_core::{Instant, NodeId, Output, WriteId};

use super::message::{Body, Message, ProbeReply};
use super::{Contact, Relay};
use crate::engine::admin::status::Reason;
use crate::engine::protocol::entry::Member;
use crate::engine::protocol::identity::{Credentials, Identity};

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
    /// Since when every probe has been sent to each node.
    probed_since: BTreeMap<NodeId, Instant>,
    /// The last entry that each follower had acknowledged when the last probe was sent.
    acknowledged: BTreeMap<NodeId, Index>,
    /// The probes of other nodes, until the driver has taken all other outputs.
    unanswered: Vec<ReceivedProbe>,
    /// The replies that wait for a write.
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
    pub(super) has_lost_entries: bool,
    /// The number of its last probe.
    last_probe: Option<u64>,
    /// Replies up to this number may be from an earlier generation of the peer.
    last_outdated_reply: u64,
}

#[derive(Clone, Copy, Debug)]
struct ReceivedProbe {
    from: NodeId,
    number: u64,
}

#[derive(Clone, Debug)]
struct HeldReply {
    /// The write that must be durable first.
    after: WriteId,
    to: NodeId,
    message: Message,
}

impl Probes {
    pub(super) const fn new(random: u64, now: Instant) -> Self {
        // The highest bit is clear, so that the number never overflows.
        let number = random >> 1;
        Self {
            first_number: number,
            number,
            sent_at: now,
            is_due: true,
            peers: BTreeMap::new(),
            probed_since: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            unanswered: Vec::new(),
            held: VecDeque::new(),
        }
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = (NodeId, &Peer)> {
        self.peers.iter().map(|(node, peer)| (*node, peer))
    }

    /// Drops the replies of peers that belong to a cluster other than `cluster`.
    pub(super) fn keep_cluster(&mut self, cluster: u64) {
        self.peers.retain(|_, peer| peer.identity.as_ref().is_none_or(|it| it.id == cluster));
    }
}

impl Peer {
    pub(super) fn has_entries(&self) -> bool {
        self.identity.is_some() && self.reply.last_index > Index::ZERO
    }

    /// Returns whether the reply is from the newest known generation of the peer.
    pub(super) const fn is_current(&self) -> bool {
        self.reply.number > self.last_outdated_reply
    }

    /// Returns whether the peer can vote.
    pub(super) fn can_vote(&self) -> bool {
        self.has_entries() && self.reply.can_vote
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

    /// Returns the last entry.
    pub(super) const fn last(&self) -> LogId {
        LogId { term: self.reply.last_term, index: self.reply.last_index }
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
        let heard_at = self.peer(node).map(|peer| peer.heard_at);
        let since = heard_at.unwrap_or_else(|| self.first_probed_at(node));
        self.now.saturating_duration_since(since) >= self.config.election_timeout.end
            || self.contacts.has_failed_since(node, heard_at.unwrap_or(self.started_at))
    }

    /// Returns the time from which `node` could have replied.
    fn first_probed_at(&self, node: NodeId) -> Instant {
        match self.probes.probed_since.get(&node) {
            Some(since) => *since,
            // The member is new, and gets the next probe.
            None if self.other_members().any(|member| member == node) => self.now,
            None => self.started_at,
        }
    }

    /// Returns whether `node` has replied, and is not silent.
    pub(super) fn is_responsive(&self, node: NodeId) -> bool {
        self.peer(node).is_some() && !self.is_silent(node)
    }

    /// Returns the members that last ran another binary.
    pub(super) fn other_programs(&self) -> impl Iterator<Item = NodeId> {
        let differs = |peer: &Peer| peer.reply.program != self.program;
        self.other_members().filter(move |node| self.peer(*node).is_some_and(differs))
    }

    /// Returns the nodes with a known address, except this one.
    pub(super) fn other_addresses(&self) -> impl Iterator<Item = NodeId> {
        self.members.addresses.keys().copied().filter(|node| *node != self.config.node)
    }

    /// Schedules a probe if the next tick would be too late for it, or if replies are needed.
    pub(super) fn check_probes(&mut self) {
        let age_at_next_tick = self.tick_at.saturating_duration_since(self.probes.sent_at);
        let is_late = age_at_next_tick > self.config.election_timeout.start / PROBES_IN_TIMEOUT;
        if is_late || self.needs_replies() || self.open.is_vetting() {
            self.probes.is_due = true;
        }
    }

    pub(super) fn handle_probe(&mut self, from: NodeId, number: u64) {
        let probes = &mut self.probes;
        // A probe above the limit is dropped. Its sender probes again.
        if probes.unanswered.len() + probes.held.len() < UNANSWERED_MAX {
            probes.unanswered.push(ReceivedProbe { from, number });
        }
        let Some(peer) = probes.peers.get_mut(&from) else { return };
        if peer.last_probe.is_some_and(|last| last.abs_diff(number) > PROBES_IN_GENERATION_MAX) {
            // The peer has restarted, perhaps with another binary.
            peer.last_outdated_reply = probes.number;
            peer.heard_at = self.now;
            probes.is_due = true;
        }
        peer.last_probe = Some(number);
    }

    pub(super) fn handle_probe_reply(&mut self, from: NodeId, reply: ProbeReply) {
        let is_own = (self.probes.first_number..=self.probes.number).contains(&reply.number);
        let is_outdated = self.peer(from).is_some_and(|peer| peer.reply.number >= reply.number);
        // The reply is for an earlier generation of this node, or a newer one has overtaken it.
        if !is_own || is_outdated {
            return;
        }
        if let Err(contact) = self.admit_reply(from, &reply.credentials) {
            self.foreign_messages += 1;
            self.probes.peers.remove(&from);
            self.note_contact(contact);
            return;
        }
        let identity = match &reply.credentials {
            Credentials::Member(identity) => Some(identity.clone()),
            Credentials::Empty { .. } => None,
        };
        let earlier = self.probes.peers.remove(&from);
        if identity.is_some() && self.is_reply_superseded(from, &reply) {
            let reason = Reason::LogWentBack;
            self.note_contact(Contact::Refused { node: from, is_dialed: true, reason });
            return;
        }
        self.learn_directories(&reply);
        let acknowledged = self.probes.acknowledged.get(&from).copied().unwrap_or_default();
        // A peer that cannot vote has noticed the loss itself, and is catching up.
        let has_lost_entries =
            reply.number == self.probes.number && reply.last_index < acknowledged && reply.can_vote;
        self.contacts.forget(from);
        let peer = Peer {
            has_lost_entries,
            reply,
            identity,
            heard_at: self.now,
            last_probe: earlier.as_ref().and_then(|it| it.last_probe),
            last_outdated_reply: earlier.map_or(0, |it| it.last_outdated_reply),
        };
        self.learn_from(from, &peer);
        self.probes.peers.insert(from, peer);
        self.review_peers();
    }

    /// Sends the probes that are due, and the replies whose writes are durable.
    pub(super) fn send_probes_and_replies(&mut self) {
        for ReceivedProbe { from: to, number } in std::mem::take(&mut self.probes.unanswered) {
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
            let nodes = self.probed_nodes();
            self.probes.probed_since.retain(|node, _| nodes.contains(node));
            for node in nodes {
                self.probes.probed_since.entry(node).or_insert(self.now);
                self.send(node, Body::Probe { number: self.probes.number });
            }
        }
    }

    /// Returns whether this node needs replies to take part, or to learn whether it is a member.
    fn needs_replies(&self) -> bool {
        self.identity.is_none()
            || self.is_asking_for_floor()
            || self.members.removal_suspected_after.is_some()
    }

    fn probed_nodes(&self) -> BTreeSet<NodeId> {
        let mut nodes: BTreeSet<NodeId> = self.other_members().collect();
        if self.needs_replies() || self.raft.membership().is_empty() {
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
            // This node is empty, and must not bootstrap a cluster while the peer has one.
            (Some(bootstrap), Some(identity)) => bootstrap.note_cluster(from, identity.id),
            // The directory of the peer was emptied, so its cluster may be gone.
            (Some(bootstrap), None) => {
                bootstrap.clusters_seen.remove(&from);
            }
            // The records of this node are from before release 0.1.0, and lack the identity.
            (None, Some(identity)) if self.identity.is_none() && peer.has_entries() => {
                self.identity = Some(identity.clone());
                self.announce_identity();
            }
            (None, _) => {}
        }
    }

    /// Returns the reply of this node to the probe `number`.
    fn describe(&self, number: u64) -> ProbeReply {
        let member = |node, is_added| {
            let address = self.members.addresses.get(&node).cloned().unwrap_or_default();
            Member::new(node, is_added, address)
        };
        let membership = self.raft.membership();
        let members = match self.bootstrap {
            Some(_) => self.config.founders.iter().map(|node| member(*node, true)).collect(),
            None => {
                membership.nodes().map(|node| member(node, membership.is_voter(node))).collect()
            }
        };
        let status = self.raft.status();
        ProbeReply {
            number,
            term: status.term,
            last_index: status.last_index,
            members,
            holds_entries: self.must_hold_entries(),
            credentials: self.credentials(),
            last_term: self.raft.term_at(status.last_index).unwrap_or(status.term),
            program: self.program,
            can_vote: self.can_vote(),
            applied: self.applied,
            check: self.checks.own,
            skips: self.valid_notes(),
            directories: self.directories.stored.clone(),
            wall: self.wall_time(),
        }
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

/// Two numbers that differ by more are from different generations.
const PROBES_IN_GENERATION_MAX: u64 = 1 << 32;

/// The number of probes, and of dials, in the shortest election timeout.
pub(crate) const PROBES_IN_TIMEOUT: u32 = 3;

/// The number of replies that may wait for a slow disk.
const UNANSWERED_MAX: usize = 1024;
