//! The other nodes: heartbeats find them, and a phi-accrual detector judges their answers.
//!
//! A node calls the addresses in `--peers`, in the metadata and in Raft. It also calls back every
//! node of its cluster that calls it, so that joining, moved and removed nodes are heard too.
//!
//! Liveness is advice: no quorum depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_core::{NodeId, Timer as _};
use quorate_membership::{FailureDetector, PhiAccrual};
use quorate_transport::{Tokio, rpc};
use tokio::time::{Instant, sleep, timeout};

use super::{Node, TICK};
use crate::call::{Call, Card, Heartbeat, Miss, Outcome};
use crate::message::tune_calls;
use crate::metadata::{Metadata, Phase};
use crate::protocol::Event;

/// One run of another node, which need not be a member.
pub(super) struct Peer {
    /// `None` until the node has called or answered.
    pub(super) run: Option<u64>,
    address: String,
    /// The time since which this node calls `address`.
    tried_since: Instant,
    /// The time of its last heartbeat to this node.
    called_at: Option<Instant>,
    pub(super) client: rpc::Client,
    card: Option<Card>,
    detector: FailureDetector,
    /// The last verdict of the detector.
    is_heard: bool,
    /// Whether the two stores may exchange messages.
    is_linked: bool,
    /// Whether the peer's metadata has another history. Its table ids mean other tables.
    pub(super) has_conflict: bool,
}

impl Node {
    /// A closed connection shows a crash sooner than the detector does.
    pub(crate) fn is_up(&self, id: NodeId) -> bool {
        id == self.id || (self.is_heard(id) && self.links.tcp.is_connected(id))
    }

    /// Returns whether the node is up, and its store counts for consistency levels.
    pub(crate) fn is_available(&self, id: NodeId) -> bool {
        if id == self.id {
            return self.replica.is_complete();
        }
        self.is_up(id) && self.read_card(id, |card| card.is_complete) == Some(true)
    }

    pub(crate) fn has_full_disk(&self, id: NodeId) -> bool {
        if id == self.id {
            return self.replica.log.is_full();
        }
        self.read_card(id, |card| card.has_full_disk) == Some(true)
    }

    pub(crate) fn live_peers(&self) -> Vec<NodeId> {
        self.heard_peers().into_iter().filter(|id| self.links.tcp.is_connected(*id)).collect()
    }

    /// Returns the members that are down, and for which a move would wait.
    pub(crate) fn down_members(&self, metadata: &Metadata) -> Vec<NodeId> {
        metadata.members_that(Phase::is_alive).into_iter().filter(|id| !self.is_up(*id)).collect()
    }

    pub(crate) fn read_card<T>(&self, id: NodeId, read: impl FnOnce(&Card) -> T) -> Option<T> {
        self.peers.read().get(&id)?.card.as_ref().map(read)
    }

    /// Returns whether the node answers heartbeats. It may be no member, or lack the metadata.
    pub(super) fn is_heard(&self, id: NodeId) -> bool {
        id == self.id || self.peers.read().get(&id).is_some_and(|peer| peer.is_heard)
    }

    pub(super) fn heard_peers(&self) -> Vec<NodeId> {
        let peers = self.peers.read();
        peers.iter().filter(|(_, it)| it.is_heard && !it.has_conflict).map(|(id, _)| *id).collect()
    }

    pub(super) fn conflicting_peers(&self) -> Vec<NodeId> {
        let peers = self.peers.read();
        peers.iter().filter(|(_, it)| it.is_heard && it.has_conflict).map(|(id, _)| *id).collect()
    }

    /// Sends a heartbeat in each interval, and at once if the own card has changed.
    pub(super) async fn send_heartbeats(&self) {
        let mut calls = FuturesUnordered::new();
        let mut due_at = Instant::now();
        let mut sent_sequence = 0;
        loop {
            self.refresh_peers();
            self.update_links();

            let sequence = self.own_card().sequence;
            let is_due = Instant::now() >= due_at || sequence != sent_sequence;
            if is_due {
                due_at = Instant::now() + self.options.gossip_interval;
                sent_sequence = sequence;
            }
            for (id, peer) in self.peers.read().iter() {
                // A node that has just called is called back at once.
                let has_never_answered = peer.detector.suspect_at().is_none();
                if is_due || (peer.run.is_some() && has_never_answered) {
                    calls.push(self.exchange_cards(*id));
                }
            }

            let answering = async {
                while calls.next().await.is_some() {}
                std::future::pending::<()>().await;
            };
            _ = timeout(TICK, answering).await;
        }
    }

    /// Tells the operator and the drivers about members that go down or come back.
    pub(super) async fn announce_liveness(&self) {
        let mut were_up = BTreeSet::new();
        let mut have_failed = BTreeSet::new();
        loop {
            sleep(TICK).await;
            let Ok(metadata) = self.metadata() else { continue };
            let are_up: BTreeSet<NodeId> = self.live_peers().into_iter().collect();
            for &id in are_up.symmetric_difference(&were_up) {
                let Some(member) = metadata.members.get(&id) else { continue };
                let is_up = are_up.contains(&id);
                if !is_up {
                    have_failed.insert(id);
                    self.report(format_args!("{id} is down"));
                } else if have_failed.contains(&id) {
                    self.inform(format_args!("{id} is up"));
                }
                if member.phase.is_in_ring() {
                    self.announce(Event::Status { address: member.addresses.clients, is_up });
                }
            }
            were_up = are_up;
        }
    }

    /// Returns the card of `id`. Only answers count as heartbeats, as they prove both directions.
    pub(super) async fn exchange_cards(&self, id: NodeId) -> Outcome<Card> {
        let heartbeat = Heartbeat {
            to: id,
            cluster: self.identity.key(),
            address: self.own.addresses.peers.clone(),
            card: self.own_card(),
        };
        let former_run = self.peers.read().get(&id).and_then(|peer| peer.run);
        let call = Call::Heartbeat(Box::new(heartbeat));
        let card: Card = self.call_peer(id, call, self.acceptable_pause()).await?;

        // An answer from another run shows a restart, so the peer begins anew. But if a newer run
        // has called meanwhile, this answer may come from the older process.
        if let Some(peer) = self.peers.write().get_mut(&id)
            && peer.run == former_run
            && peer.run != Some(card.run)
        {
            self.links.tcp.remove_peer(id);
            *peer = self.new_peer(&peer.address, Some(card.run));
        }

        self.note_card(id, card.clone())?;
        if let Some(peer) = self.peers.write().get_mut(&id) {
            peer.detector.heartbeat(Tokio.now());
            peer.is_heard = true;
        }
        Ok(card)
    }

    /// Makes the sender of `heartbeat` a peer, in place of its former run.
    pub(super) fn note_caller(&self, id: NodeId, heartbeat: &Heartbeat) -> Outcome<()> {
        if id == self.id || heartbeat.to != self.id || heartbeat.cluster != self.identity.key() {
            return Err(Miss::Absent);
        }

        let run = Some(heartbeat.card.run);
        let mut peers = self.peers.write();
        match peers.get(&id) {
            // The usual case: this run is known.
            Some(peer) if peer.run == run => {}
            // A second process with this id must not displace one that answers.
            Some(peer) if peer.is_heard && peer.address != heartbeat.address => {
                return Err(Miss::Absent);
            }
            _ => {
                self.links.tcp.remove_peer(id);
                peers.insert(id, self.new_peer(&heartbeat.address, run));
            }
        }
        if let Some(peer) = peers.get_mut(&id) {
            peer.called_at = Some(Instant::now());
        }
        Ok(())
    }

    /// Keeps the newest card of a peer, which lets `update_links` connect the two stores. Fails for
    /// an unknown run, because the link of the former one may still exist.
    pub(super) fn note_card(&self, id: NodeId, card: Card) -> Outcome<()> {
        let mut peers = self.peers.write();
        let peer =
            peers.get_mut(&id).filter(|peer| peer.run == Some(card.run)).ok_or(Miss::Absent)?;
        if peer.card.as_ref().is_none_or(|known| card.sequence > known.sequence) {
            peer.card = Some(card);
        }
        Ok(())
    }

    pub(super) fn own_card(&self) -> Card {
        let mut card = self.card.lock();
        let present = Card {
            version: self.metadata().ok().map(|metadata| metadata.lineage.head),
            schema_version: self.catalog().ok().map(|catalog| catalog.version),
            live_peers: self.live_peers().into_iter().collect(),
            is_complete: self.replica.is_complete(),
            has_full_disk: self.has_full_disk(self.id),
            ..*card
        };
        if present != *card {
            *card = Card { sequence: card.sequence + 1, ..present };
        }
        card.clone()
    }

    /// Connects the store with exactly the members whose metadata has the same history.
    pub(super) fn update_links(&self) {
        let Ok(metadata) = self.metadata() else { return };
        let is_member = |id| metadata.phase(id).is_some_and(Phase::is_alive);
        for (&id, peer) in self.peers.write().iter_mut() {
            let Some(version) = peer.card.as_ref().and_then(|card| card.version) else { continue };
            peer.has_conflict |= metadata.lineage.conflicts_with(version);

            let may_link = is_member(self.id) && is_member(id) && !peer.has_conflict;
            if may_link && !peer.is_linked {
                // Not through the host, which would prefer the address in Raft. After a change of
                // address, Raft gets the new one only once this link works.
                self.links.tcp.set_peer(id, &peer.address);
            } else if !may_link && peer.is_linked {
                self.links.tcp.remove_peer(id);
            }
            peer.is_linked = may_link;
        }
    }

    /// Returns the silence that the detector tolerates, beyond the usual delays of heartbeats.
    pub(super) fn acceptable_pause(&self) -> Duration {
        self.options.gossip_interval * TOLERATED_HEARTBEATS
    }

    /// Updates the verdicts of the detectors, and the nodes that get heartbeats.
    fn refresh_peers(&self) {
        let known = self.known_addresses();
        let now = Tokio.now();
        let pause = self.acceptable_pause();
        let mut peers = self.peers.write();
        peers.retain(|id, peer| {
            peer.is_heard &= peer.detector.is_available(now);
            let has_called = peer.called_at.is_some_and(|at| at.elapsed() < pause);
            if peer.is_heard || has_called {
                return true;
            }

            let addresses = known.get(id).map_or(&[][..], Vec::as_slice);
            let address = peer.address_to_try(addresses, pause * 2);
            if address == Some(&peer.address) {
                return true;
            }
            self.links.tcp.remove_peer(*id);
            let Some(address) = address else { return false };
            *peer = self.new_peer(address, None);
            true
        });

        for (id, addresses) in known {
            peers.entry(id).or_insert_with(|| self.new_peer(&addresses[0], None));
        }
    }

    /// Returns the nodes to call even if they are silent, each with at least one address.
    ///
    /// Either source may be out of date: the settings if a node has moved since this one started,
    /// and the metadata if all nodes have moved at once.
    fn known_addresses(&self) -> BTreeMap<NodeId, Vec<String>> {
        let settings = self.consensus.config.peers.iter();
        let mut known: BTreeMap<_, _> = settings.map(|(id, it)| (*id, vec![it.clone()])).collect();
        if let Ok(metadata) = self.metadata() {
            for (id, member) in &metadata.members {
                let addresses = known.entry(*id).or_default();
                addresses.push(member.addresses.peers.clone());
                addresses.dedup();
            }
            known.retain(|id, _| !metadata.is_gone(*id));
        }

        // A node that has left the ring may still vote.
        for (id, address) in self.consensus.addresses() {
            known.entry(id).or_insert_with(|| vec![address]);
        }
        known.remove(&self.id);
        known
    }

    fn new_peer(&self, address: &str, run: Option<u64>) -> Peer {
        let settings = PhiAccrual {
            first_estimate: self.options.gossip_interval,
            acceptable_pause: self.acceptable_pause(),
            ..PhiAccrual::default()
        };
        Peer {
            run,
            address: address.to_owned(),
            tried_since: Instant::now(),
            called_at: None,
            client: self.part.client(address, tune_calls),
            card: None,
            detector: FailureDetector::phi(settings).expect("the interval is at most an hour"),
            is_heard: false,
            is_linked: false,
            has_conflict: false,
        }
    }
}

impl Peer {
    /// Returns the one of `addresses` at which to call a silent peer. Each is tried for one `turn`.
    fn address_to_try<'a>(&self, addresses: &'a [String], turn: Duration) -> Option<&'a String> {
        match addresses.iter().position(|address| *address == self.address) {
            None => addresses.first(),
            Some(present) if self.tried_since.elapsed() < turn => addresses.get(present),
            Some(present) => addresses.get((present + 1) % addresses.len()),
        }
    }
}

/// 3 s by default, which covers the pauses of a busy machine.
const TOLERATED_HEARTBEATS: u32 = 12;
