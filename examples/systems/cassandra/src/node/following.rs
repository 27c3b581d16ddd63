//! Keeps the metadata of this node current.
//!
//! Raft only orders the versions. A committed version also spreads from peer to peer, and each node
//! stores its own, so reads and writes need no leader.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use quorate_core::NodeId;
use quorate_replication::leaderless::Layout;
use quorate_systems::Failure;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::{Node, RETRY_PAUSE, TICK};
use crate::call::Call;
use crate::catalog::Catalog;
use crate::consensus::Register;
use crate::directory::save_metadata;
use crate::error::{Error, Result};
use crate::metadata::{Metadata, Phase, Version};
use crate::protocol::Event;

/// One version of the metadata, with the parts that requests use.
#[derive(Clone)]
pub(super) struct View {
    metadata: Arc<Metadata>,
    catalog: Arc<Catalog>,
    layout: Arc<Layout>,
}

impl View {
    pub(super) fn new(metadata: Arc<Metadata>) -> Self {
        let catalog = Arc::new(Catalog::new(metadata.schema.clone()));
        Self { catalog, layout: Arc::new(metadata.layout.clone()), metadata }
    }
}

impl Node {
    pub(crate) fn metadata(&self) -> Result<Arc<Metadata>> {
        self.read_view(|view| &view.metadata)
    }

    pub(crate) fn catalog(&self) -> Result<Arc<Catalog>> {
        self.read_view(|view| &view.catalog)
    }

    pub(crate) fn layout(&self) -> Arc<Layout> {
        let layout = self.read_view(|view| &view.layout);
        layout.unwrap_or_else(|_| Arc::new(Layout::new(self.identity.founders.clone())))
    }

    /// Returns whether a majority has recently shown that the metadata is current.
    pub(crate) fn is_confirmed(&self) -> bool {
        Instant::now() < *self.confirmed_until.lock()
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.metadata().is_ok_and(|metadata| metadata.is_gone(self.id))
    }

    /// Ends only if Raft has committed another history than the one of this directory.
    pub(super) async fn follow_raft(&self) -> Result<(), Failure> {
        let election = self.consensus.config.election_timeout.clone();
        loop {
            sleep(TICK).await;
            let asked_at = Instant::now();
            // Changes skip the nodes that seem down. Without a majority, this may be one of them.
            if self.metadata().is_ok_and(|metadata| self.require_majority(&metadata).is_err()) {
                let mut until = self.confirmed_until.lock();
                *until = asked_at.min(*until);
                continue;
            }

            let raft = self.consensus.raft();
            if let Ok(Some(metadata)) = raft.read_stale(election.end, Register::metadata).await {
                self.adopt(metadata).await?;
                *self.confirmed_until.lock() = asked_at + election.start;
            }
        }
    }

    pub(super) async fn follow_peers(&self) {
        loop {
            self.fetch_newer().await;
            sleep(TICK).await;
        }
    }

    /// Repeats the steps of an adoption that a full disk or a busy store has refused.
    pub(super) async fn keep_installing(&self) {
        loop {
            let mut saved_version = self.saved_version.lock().await;
            if let Ok(metadata) = self.metadata() {
                self.install(&metadata, &mut saved_version).await;
            }
            drop(saved_version);
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) async fn fetch_newer(&self) {
        for id in self.heard_peers() {
            // The host of an empty node can join only the cluster of one of its peers.
            let is_usable =
                self.metadata().is_ok() || self.consensus.config.peers.contains_key(&id);
            if !is_usable || !self.has_newer_metadata(id) {
                continue;
            }
            let fetching = self.call_peer(id, Call::Fetch, self.acceptable_pause());
            let Ok::<Arc<Metadata>, _>(metadata) = fetching.await else { continue };
            // Take the first metadata only from a member. That of another node may date from when
            // this node was alone, and its empty store would then count as complete.
            if self.metadata().is_err() && !metadata.phase(id).is_some_and(Phase::is_alive) {
                continue;
            }
            if self.adopt(metadata).await.is_err()
                && let Some(peer) = self.peers.write().get_mut(&id)
            {
                peer.has_conflict = true;
            }
        }
    }

    /// Takes a committed version, unless it is older. Fails if it has another history.
    pub(super) async fn adopt(&self, metadata: Arc<Metadata>) -> Result<()> {
        let mut saved_version = self.saved_version.lock().await;
        let former = self.view.read().clone();
        if let Some(View { metadata: former, .. }) = &former {
            let head = metadata.lineage.head;
            if head == former.lineage.head || former.lineage.follows(head) {
                return Ok(());
            }
            if !metadata.lineage.follows(former.lineage.head) {
                return Err(Error::Server(format!("this node {CONFLICT}")));
            }
            // Two new nodes with one id may have applied together.
            if former.phase(self.id).is_none() && metadata.phase(self.id).is_some() {
                metadata.check_identity(&self.own)?;
            }
        }

        self.install(&metadata, &mut saved_version).await;
        let view = View::new(metadata);
        *self.view.write() = Some(view.clone());
        self.update_links();

        if former.as_ref().is_none_or(|it| it.metadata.members != view.metadata.members) {
            self.announce_ring(former.as_ref().map(|it| &*it.metadata), &view.metadata);
        }
        for notice in former.iter().flat_map(|it| view.catalog.changes_since(&it.catalog)) {
            self.announce(Event::Schema(notice));
        }
        Ok(())
    }

    fn has_newer_metadata(&self, id: NodeId) -> bool {
        let own = self.metadata().map_or(0, |metadata| metadata.lineage.head.number);
        self.read_card(id, |card| card.version).flatten().is_some_and(|it| it.number > own)
    }

    /// Gives `metadata` to the disk and to the store. A node with a full disk must still forward
    /// requests for new tables, so a failure stops nothing.
    async fn install(&self, metadata: &Arc<Metadata>, saved_version: &mut Option<Version>) {
        let head = Some(metadata.lineage.head);
        if *saved_version != head {
            let data = self.data.clone();
            let copy = Arc::clone(metadata);
            if let Ok(Ok(())) = spawn_blocking(move || save_metadata(&data, &copy)).await {
                *saved_version = head;
            }
        }
        if self.replica.status().layout < metadata.layout.version() {
            self.replica.set_layout(metadata.layout.clone());
        }
    }

    fn announce_ring(&self, former: Option<&Metadata>, present: &Metadata) {
        let hosts = |metadata: &Metadata| -> BTreeSet<(NodeId, SocketAddr)> {
            let ids = metadata.members_that(Phase::is_in_ring).into_iter();
            ids.map(|id| (id, metadata.members[&id].addresses.clients)).collect()
        };
        let before = former.map(hosts).unwrap_or_default();
        let after = hosts(present);

        // Removals come first, because a replacement may have the address of its dead node.
        for &(id, address) in before.difference(&after) {
            self.inform(format_args!("{id} at {address} has left the ring"));
            // The Python driver keeps its old token map if a node reports its own removal. It
            // rebuilds the map if it reconnects and then misses that node.
            if id != self.id {
                self.announce(Event::RemovedNode(address));
            }
        }
        for &(id, address) in after.difference(&before) {
            if former.is_some() {
                self.inform(format_args!("{id} at {address} has joined the ring"));
            }
            let is_discoverable = address.port() == self.address.port() && address != self.address;
            if id != self.id && !is_discoverable {
                let rule = "--listen needs the same port and another IP address at each node";
                self.report(format_args!("drivers will not find {id} at {address}: {rule}"));
            }
            self.announce(Event::NewNode(address));
        }
    }

    fn read_view<T>(&self, part: fn(&View) -> &Arc<T>) -> Result<Arc<T>> {
        let part = self.view.read().as_ref().map(part).cloned();
        part.ok_or_else(|| Error::Starting("it has no schema yet".to_owned()))
    }
}

pub(super) const CONFLICT: &str = "has a conflicting schema history: a directory is from another \
    cluster, or the schema was changed after a restore. Move the wrong directory away, and restart \
    its node";
