//! Carries the claims of nodes about their directories, as the TCP transport does.
//!
//! Once a system has called `Boot::set_guard`, messages pass only within sessions. A session begins
//! when two running nodes have checked what each remembers of the other. Two laws hold:
//!
//! - A node with an old copy of its disk gets no session with a peer that has seen a later state.
//! - No other node is ever refused, unless an old copy has taken part.
//!
//! # Invariants
//!
//! A loss of data is excused only after a rolled-back node has met a peer that had not seen its
//! later state, and so could not have refused it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use quorate_core::NodeId;
use quorate_core::witness::{Claim, RollbackKind, Verdict, Witness};

use super::deletions::Deletions;
use super::restores::RESTORE_NANOS;
use super::site::Event;
use super::{Kind, World};
use crate::law::Broken;
use crate::system::System;
use crate::trace::TraceEvent;

/// The defense of one run of a node against an old copy of its disk.
#[expect(clippy::exhaustive_structs, reason = "each system must choose each value")]
pub struct Guard {
    /// Makes, remembers and checks the claims.
    pub witness: Arc<dyn Witness>,
    /// Runs once a second. Returns whether the remembered claims are durable.
    pub upkeep: Box<dyn Fn() -> bool + Send + Sync>,
    /// The way in which an old copy continues.
    pub remedy: Remedy,
}

/// The way in which a node continues after a peer has found its disk to be an old copy.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "the world carries out each one")]
pub enum Remedy {
    /// The node restarts with an empty disk, once it reaches a majority of healthy nodes.
    Rebuild,
    /// The node restarts with `Boot::accepts_loss`.
    AcceptLoss,
}

#[derive(Default)]
pub(super) struct Sessions {
    /// Whether any node has had a guard.
    pub(super) is_on: bool,
    /// Each direction of each open session, by its sender and its receiver.
    open: BTreeMap<(usize, usize), Direction>,
    pub(super) refusals: u64,
    pub(super) remedies: u64,
    pub(super) deletions: Deletions,
}

#[derive(Default)]
struct Direction {
    /// The claim in front of each message that was sent in this session, by the id of the message.
    claims: BTreeMap<u64, Option<Claim>>,
    last_received: Option<Claim>,
}

impl<S: System> World<S> {
    pub(super) fn witness(&self, node: usize) -> Option<Arc<dyn Witness>> {
        self.sites[node].guard.as_ref().map(|guard| Arc::clone(&guard.witness))
    }

    /// Lets a node that has just started ask all peers that it reaches, before any session.
    pub(super) fn start_guard(&mut self, node: usize, guard: Guard) -> Result<(), Broken> {
        // With a new timeline, the node knows of its loss, and its protocol must cope with it.
        let timeline = guard.witness.claim().map(|claim| claim.timeline);
        let timeline_of_copy = self.restores.old_copies.get(&node).map(|it| it.copied.timeline);
        if timeline > timeline_of_copy {
            self.restores.old_copies.remove(&node);
            self.sites[node].accepts_loss = false;
        }

        self.sessions.is_on = true;
        self.sites[node].guard = Some(guard);
        self.schedule_upkeep(node);
        for peer in self.reachable_peers(node) {
            self.check_memory(node, peer)?;
            self.check_memory(peer, node)?;
        }
        Ok(())
    }

    pub(super) fn run_upkeep(&mut self, node: usize) -> Result<(), Broken> {
        self.check_deletion(node)?;
        let Some(guard) = &self.sites[node].guard else { return Ok(()) };
        let remedy = guard.remedy;
        if (guard.upkeep)() {
            self.restores.note_save(node);
        }
        self.schedule_upkeep(node);

        for peer in self.reachable_peers(node) {
            self.connect(node, peer)?;
        }
        self.follow_remedy(node, remedy);
        Ok(())
    }

    /// Begins a session, unless the nodes have one, cannot reach each other, or refuse it.
    pub(super) fn connect(&mut self, node: usize, peer: usize) -> Result<(), Broken> {
        if self.sessions.open.contains_key(&(node, peer)) || !self.reaches(node, peer) {
            return Ok(());
        }
        self.check_memory(node, peer)?;
        self.check_memory(peer, node)?;
        if self.is_refused(node) || self.is_refused(peer) {
            return Ok(());
        }

        for (from, to) in [(node, peer), (peer, node)] {
            if self.restores.old_copies.contains_key(&from) {
                self.excuse_fork(from);
            }
            let witness = self.witness(from).expect("a reachable node has a guard");
            witness.note_session();
            self.sessions.open.insert((from, to), Direction::default());
            self.receive_claim(from, to, witness.claim());
        }
        Ok(())
    }

    /// Puts the present claim of the sender in front of its message `id`.
    pub(super) fn send_claim(&mut self, from: usize, to: usize, id: u64) {
        let claim = self.witness(from).and_then(|witness| witness.claim());
        if let Some(direction) = self.sessions.open.get_mut(&(from, to)) {
            direction.claims.insert(id, claim);
        }
    }

    /// Delivers the claim that precedes the message `id`. Returns whether the message may be
    /// delivered, which needs the session in which it was sent. A node needs none with itself.
    pub(super) fn pass_session(&mut self, from: usize, to: usize, id: u64) -> bool {
        let Some(direction) = self.sessions.open.get(&(from, to)) else { return from == to };
        let Some(claim) = direction.claims.get(&id).copied() else { return false };
        self.receive_claim(from, to, claim);
        true
    }

    pub(super) fn end_sessions(&mut self, node: usize) {
        self.sessions.open.retain(|(from, to), _| *from != node && *to != node);
    }

    fn is_refused(&self, node: usize) -> bool {
        self.sites[node].is_old_copy_refused()
    }

    fn receive_claim(&mut self, from: usize, to: usize, claim: Option<Claim>) {
        let (Some(claim), Some(receiver)) = (claim, self.witness(to)) else { return };
        let Some(direction) = self.sessions.open.get_mut(&(from, to)) else { return };

        // Simulated links reorder messages, but a connection keeps the claims in order.
        if direction.last_received.is_none_or(|last| claim > last) {
            direction.last_received = Some(claim);
            receiver.remember(self.nodes.ids[from], claim);
            self.restores.note_claim(from, to, claim);
        }
    }

    /// Lets `node` check the claims that `peer` remembers of it, and judges the result.
    fn check_memory(&mut self, node: usize, peer: usize) -> Result<(), Broken> {
        let (Some(own), Some(other)) = (self.witness(node), self.witness(peer)) else {
            return Ok(());
        };
        let id = self.nodes.ids[node];
        let peer_id = self.nodes.ids[peer];
        let was_refused = self.is_refused(node);
        for claim in other.recall(id) {
            let falls_short = own.check(peer_id, claim) == Verdict::FallsShort;
            if falls_short && own.rollback().is_some_and(|it| it.kind == RollbackKind::Forked) {
                self.note_fork(peer, id);
            }
        }
        if let Some(forked) = own.find_fork(&other.first_claims()) {
            self.note_fork(node, forked);
        }

        if !self.is_refused(node) {
            let evidence = self.restores.old_copies.get(&node);
            let has_consent = self.sites[node].accepts_loss;
            if evidence.is_some_and(|it| it.witnesses.contains(&peer)) && !has_consent {
                let why = format!("{peer_id} has seen a later state of {id}, and accepts its copy");
                return Err(Broken::law("witnesses refuse old copies", why));
            }
            return Ok(());
        }
        let is_justified = match own.rollback().map(|rollback| rollback.kind) {
            Some(RollbackKind::PeerForked) => self.may_have_forked(),
            _ => self.restores.victims.contains(&node) || self.sites[node].is_spoiled,
        };
        if !is_justified {
            let why = format!("{peer_id} refuses {id}, whose disk has lost nothing");
            return Err(Broken::law("intact disks are accepted", why));
        }

        if !was_refused {
            self.sessions.refusals += 1;
            self.end_sessions(node);
            self.note(Kind::Fault, node, || TraceEvent::Note(format!("is refused by {peer_id}")));
        }
        Ok(())
    }

    /// Tells `node` that the node `forked` has taken part with an old copy.
    fn note_fork(&mut self, node: usize, forked: NodeId) {
        let Some(witness) = self.witness(node) else { return };
        let sessions = self.sessions.open.keys().filter(|(from, _)| *from == node).count();
        witness.note_fork(forked, 2 * (sessions + 1) > self.sites.len());
        if self.is_refused(node) {
            self.end_sessions(node);
        }
    }

    fn follow_remedy(&mut self, node: usize, remedy: Remedy) {
        let Some(rollback) = self.witness(node).and_then(|it| it.rollback()) else { return };
        let peers = self.reachable_peers(node);
        let healthy = peers.into_iter().filter(|peer| !self.is_refused(*peer)).count();
        let can_rebuild = rollback.kind == RollbackKind::OldCopy && 2 * healthy > self.sites.len();
        if remedy == Remedy::Rebuild && !can_rebuild {
            return;
        }

        self.sessions.remedies += 1;
        self.note(Kind::Fault, node, || TraceEvent::StaticNote("restarts for its repair"));
        self.crash_for(node, RESTORE_NANOS);
        match remedy {
            Remedy::Rebuild => self.wipe_node(node),
            Remedy::AcceptLoss => self.sites[node].accepts_loss = true,
        }
    }

    fn schedule_upkeep(&mut self, node: usize) {
        let epoch = self.sites[node].epoch;
        self.queue.push(self.now + UPKEEP_NANOS, Event::Upkeep { node, epoch });
    }

    fn reachable_peers(&self, node: usize) -> Vec<usize> {
        (0..self.sites.len()).filter(|peer| self.reaches(node, *peer)).collect()
    }

    fn reaches(&self, node: usize, peer: usize) -> bool {
        let is_awake = |at: usize| self.sites[at].guard.is_some() && self.sites[at].pauses == 0;
        let is_cut = self.links.is_cut(node, peer) || self.links.is_cut(peer, node);
        node != peer && is_awake(node) && is_awake(peer) && !is_cut
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guard").field("remedy", &self.remedy).finish_non_exhaustive()
    }
}

const UPKEEP_NANOS: u64 = 1_000_000_000;
