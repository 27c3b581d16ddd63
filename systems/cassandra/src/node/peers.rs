//! The other nodes, as gossip shows them. This view is advice: no quorum depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::NodeId;
use quorate_membership::Member;
use quorate_replication::Copies;
use quorate_transport::{Tokio, rpc};
use tokio::time::sleep;

use super::{Node, TICK};
use crate::call::Card;
use crate::packed::{pack, unpack};
use crate::protocol::Event;
use crate::ring::StoreId;

pub(super) struct Peer {
    card: Card,
    pub(super) client: rpc::Client,
}

impl Node {
    /// A closed connection shows a crash sooner than gossip does.
    pub(crate) fn is_up(&self, id: NodeId) -> bool {
        id == self.id || (self.peers.read().contains_key(&id) && self.links().tcp.is_connected(id))
    }

    pub(crate) fn has_full_disk(&self, id: NodeId) -> bool {
        if id == self.id {
            return self.replicas.values().any(|replica| replica.log.is_full());
        }
        self.peers.read().get(&id).is_some_and(|peer| peer.card.has_full_disk)
    }

    pub(crate) fn address_of(&self, id: NodeId) -> Option<SocketAddr> {
        self.addresses.read().get(&id).copied()
    }

    pub(crate) fn live_peers(&self) -> Vec<NodeId> {
        self.ring.nodes().filter(|id| *id != self.id && self.is_up(*id)).collect()
    }

    /// Returns the replicas that are up and complete.
    pub(super) fn available_replicas(&self, store: StoreId) -> Vec<NodeId> {
        let is_complete = |id| {
            if id == self.id {
                return self.replicas[&store].is_complete();
            }
            self.peers.read().get(&id).is_some_and(|peer| !peer.card.refilling.contains(&store))
        };
        let mut replicas = self.ring.replicas(store);
        replicas.retain(|id| self.is_up(*id) && is_complete(*id));
        replicas
    }

    pub(super) fn knows(&self, id: NodeId, card: &Card) -> bool {
        self.is_up(id) && self.peers.read().get(&id).is_some_and(|peer| peer.card == *card)
    }

    pub(super) async fn follow_gossip(&self) {
        let mut known_members = Vec::new();
        let mut were_up = BTreeSet::new();
        let mut have_failed = BTreeSet::new();
        loop {
            self.publish_card();
            let members = self.gossip.members();
            if members != known_members {
                self.read_cards(&members);
                known_members = members;
            }
            let are_up: BTreeSet<NodeId> = self.live_peers().into_iter().collect();
            for &id in are_up.symmetric_difference(&were_up) {
                let is_up = are_up.contains(&id);
                if !is_up {
                    have_failed.insert(id);
                    self.report(format_args!("{id} is down"));
                } else if have_failed.contains(&id) {
                    self.report(format_args!("{id} is up"));
                }
                if let Some(address) = self.address_of(id) {
                    self.announce(Event::Status { address, is_up });
                }
            }
            were_up = are_up;
            sleep(TICK).await;
        }
    }

    /// Keeps the own address beside the schema. Drivers need all nodes to compute the ring, and
    /// gossip tells a restarted node nothing about those that are down.
    pub(super) async fn store_address(&self) {
        let address = self.address;
        let value = move |_: &[Bytes]| Ok(Some(pack(&address)));
        while self.schema_replica().update(address_key(self.id), Copies::One, value).await.is_err()
        {
            sleep(TICK).await;
        }
    }

    pub(super) async fn load_addresses(&self) {
        for id in self.ring.nodes() {
            if self.address_of(id).is_some() {
                continue;
            }
            let stored = self.schema_replica().inspect(move |store| store.peek(&address_key(id)));
            let address = stored.await.ok().and_then(|found| unpack(found.value()?));
            // Gossip may have brought a newer address meanwhile.
            if let Some(address) = address.filter(|_| self.address_of(id).is_none()) {
                self.learn_address(id, address);
            }
        }
    }

    /// Returns the present card of this node.
    pub(super) fn publish_card(&self) -> Card {
        let mut card = self.card.lock();
        let former = card.clone();
        card.has_full_disk = self.has_full_disk(self.id);
        // A complete store refills again if it turns out to be an old copy.
        let refilling = self.replicas.iter().filter(|(_, replica)| !replica.is_complete());
        card.refilling = refilling.map(|(store, _)| *store).collect();
        if *card != former {
            self.gossip.set_metadata(pack(&*card)).expect("a new node has a larger card");
        }
        card.clone()
    }

    fn read_cards(&self, members: &[Member]) {
        let mut peers = BTreeMap::new();
        for member in members.iter().filter(|member| member.node != self.id) {
            let Some(card) = unpack::<Card>(&member.metadata) else { continue };
            self.learn_address(member.node, card.address);
            let client = match self.peers.read().get(&member.node) {
                Some(known) if known.card.run == card.run => known.client.clone(),
                _ => {
                    let address = SocketAddr::new(member.address.ip(), card.forward_port);
                    rpc::Client::with_config(Tokio, address, rpc_config(card.run))
                }
            };
            peers.insert(member.node, Peer { card, client });
        }
        *self.peers.write() = peers;
    }

    fn learn_address(&self, id: NodeId, address: SocketAddr) {
        let former = self.addresses.write().insert(id, address);
        if former == Some(address) {
            return;
        }
        if address.port() != self.address.port() || address.ip() == self.address.ip() {
            let rule = "--listen needs the same port and another IP address at each node";
            self.report(format_args!("drivers will not find {id} at {address}: {rule}"));
        }
        self.announce(Event::NewNode(address));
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

fn address_key(id: NodeId) -> Bytes {
    format!("address of {id}").into()
}

pub(super) const REDIAL_PAUSE_MAX: Duration = Duration::from_millis(200);

/// Room for the rows of a partition that each node has filled on its own.
const CALL_BYTES_MAX: usize = 32 << 20;
const CALLS_MAX: usize = 8192;
