//! The other nodes: gossip finds their ports, and a phi-accrual detector judges their heartbeats.
//!
//! Liveness is advice: no quorum depends on it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_core::{NodeId, Timer as _};
use quorate_membership::{FailureDetector, PhiAccrual};
use quorate_transport::{Tokio, rpc};
use tokio::time::{Instant, sleep, timeout};

use super::{Node, TICK};
use crate::call::{Call, Card, Contact, Miss, Outcome};
use crate::metadata::{Metadata, Phase};
use crate::packed::unpack;
use crate::protocol::Event;

/// One run of another node, which need not be a member.
pub(super) struct Peer {
    run: u64,
    forward_address: SocketAddr,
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
            self.read_gossip();
            self.update_links();

            let sequence = self.own_card().sequence;
            let is_due = Instant::now() >= due_at || sequence != sent_sequence;
            if is_due {
                due_at = Instant::now() + self.options.gossip_interval;
                sent_sequence = sequence;
            }
            for (id, peer) in self.peers.read().iter() {
                let is_new = peer.detector.suspect_at().is_none();
                if is_due || is_new {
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
                    self.report(format_args!("{id} is up"));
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
        let call = Call::Heartbeat(Box::new(self.own_card()));
        let card: Card = self.call_peer(id, call, self.acceptable_pause()).await?;
        self.note_card(id, card.clone())?;
        if let Some(peer) = self.peers.write().get_mut(&id) {
            peer.detector.heartbeat(Tokio.now());
            peer.is_heard = true;
        }
        Ok(card)
    }

    /// Fails for a run that gossip has not shown yet, because the link of the former one may exist.
    pub(super) fn note_card(&self, id: NodeId, card: Card) -> Outcome<()> {
        let mut peers = self.peers.write();
        let peer = peers.get_mut(&id).filter(|peer| peer.run == card.run).ok_or(Miss::Absent)?;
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
                self.links.tcp.set_peer(id, peer.forward_address);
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

    fn read_gossip(&self) {
        let members = self.gossip.members();
        let mut peers = self.peers.write();
        for member in members.iter().filter(|member| member.node != self.id) {
            let Some(contact) = unpack::<Contact>(&member.metadata) else { continue };
            if peers.get(&member.node).is_none_or(|peer| peer.run != contact.run) {
                self.links.tcp.remove_peer(member.node);
                let address = SocketAddr::new(member.address.ip(), contact.forward_port);
                peers.insert(member.node, self.new_peer(address, contact.run));
            }
        }

        let now = Tokio.now();
        peers.retain(|id, peer| {
            peer.is_heard &= peer.detector.is_available(now);
            let stays = peer.is_heard || members.iter().any(|member| member.node == *id);
            if !stays {
                self.links.tcp.remove_peer(*id);
            }
            stays
        });
    }

    fn new_peer(&self, forward_address: SocketAddr, run: u64) -> Peer {
        let settings = PhiAccrual {
            first_estimate: self.options.gossip_interval,
            acceptable_pause: self.acceptable_pause(),
            ..PhiAccrual::default()
        };
        Peer {
            run,
            forward_address,
            client: rpc::Client::with_config(self.dialer.clone(), forward_address, rpc_config(run)),
            card: None,
            detector: FailureDetector::phi(settings).expect("the interval is at most an hour"),
            is_heard: false,
            is_linked: false,
            has_conflict: false,
        }
    }
}

pub(super) fn rpc_config(run: u64) -> rpc::Config {
    let mut config = rpc::Config::default();
    config.cluster = run;
    config.max_body_bytes = CALL_BYTES_MAX;
    config.max_requests = CALLS_MAX;
    config.max_backoff = REDIAL_PAUSE_MAX;
    config
}

pub(super) const REDIAL_PAUSE_MAX: Duration = Duration::from_millis(200);

/// 3 s by default, which covers the pauses of a busy machine.
const TOLERATED_HEARTBEATS: u32 = 12;

/// Room for the largest write.
const CALL_BYTES_MAX: usize = 32 << 20;
const CALLS_MAX: usize = 8192;
