//! Adopts new layouts, and copies the keys of a move.
//!
//! Sessions exist only between nodes with the same layout, so each adoption replaces all links. The
//! section "Moves" in `../manual.md` explains why this is safe.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::{Instant, NodeId};

use super::Store;
use super::peer::{Peer, Stage};
use super::pruning::Pruned;
use super::quarantine::Quarantine;
use crate::leaderless::link::Link;
use crate::leaderless::message::Kind;
use crate::leaderless::{Layout, Message};

impl Store {
    /// Adopts and persists `layout`, unless the store has this version or a later one. Pass only
    /// layouts that their authority has committed. Members spread them to each other.
    ///
    /// On an empty log, pass the newest layout first. Under an old layout in which this node was
    /// the only member, it would serve requests without its data.
    ///
    /// The replica drops the keys that it no longer holds. Open requests continue after a new
    /// handshake with the peers. A change of replicas visits every key once. While the disk is
    /// full, the node keeps its layout, and so blocks moves.
    pub fn set_layout(&mut self, now: Instant, layout: Layout) {
        self.update_clock(now);
        self.adopt(Arc::new(layout));
    }

    /// Returns the newest layout that this node knows.
    #[must_use]
    pub fn layout(&self) -> &Layout {
        &self.local.layout
    }

    /// Returns the argument for [`Layout::finish_move`], once all members have copied their keys.
    #[must_use]
    pub fn copied_version(&self) -> Option<u64> {
        if self.local.has_copied() && self.uncopied().is_empty() {
            return Some(self.local.layout.version());
        }
        None
    }

    /// Handles the messages that need no session. Returns `false` for all others.
    pub(super) fn handle_layout_message(&mut self, from: NodeId, message: &Message) -> bool {
        let own_hash = self.local.replicas_hash;
        match &message.kind {
            Kind::Open { replicas_hash, layout } if *replicas_hash == own_hash => {
                match layout.version.cmp(&self.local.layout.version()) {
                    Ordering::Equal => {
                        self.rejoin_founders(from);
                        return false;
                    }
                    Ordering::Less => self.send_layout(from),
                    // Showing the older version makes the peer send its layout.
                    Ordering::Greater => {
                        let layout = self.local.layout_id;
                        let open = Kind::Open { replicas_hash: own_hash, layout };
                        self.local.outputs.send(from, Message::without_session(open));
                    }
                }
            }
            Kind::Layout { replicas_hash, layout } if *replicas_hash == own_hash => {
                if self.trusts_layouts_of(from) {
                    self.adopt(Arc::clone(layout));
                }
            }
            _ => return false,
        }
        true
    }

    /// Ends the session of a node that is not a peer. Its next `Open` reveals which of the two
    /// nodes has the older layout.
    pub(super) fn reject_unknown_node(&mut self, from: NodeId, message: &Message) {
        // After a change of members, late messages from former peers are normal.
        let has_fixed_peers = self.local.layout.version() == 0 && !self.local.config.is_joining;
        let is_foreign = matches!(
            message.kind,
            Kind::Open { replicas_hash, .. } if replicas_hash != self.local.replicas_hash
        );
        if has_fixed_peers || is_foreign {
            self.local.stats.ignored_messages += 1;
        }
        if let Some(rejection) = message.rejection() {
            self.local.outputs.send(from, rejection);
        }
    }

    /// Creates a peer with a new link for each other member.
    pub(super) fn connect_peers(&mut self) {
        let local = &self.local;
        let connect = |(index, id): (usize, &NodeId)| {
            let link = Link::new(&local.config, local.layout_id, self.random.next_u64(), local.now);
            Peer::new(*id, index, link)
        };
        self.peers = local.peer_ids.iter().enumerate().map(connect).collect();
    }

    /// Copies from the next peer, or reports that this node has copied from all.
    pub(super) fn continue_move(&mut self) {
        if !self.must_copy() {
            return;
        }
        if self.peers.iter().all(|peer| peer.is_copied_for_move) {
            self.local.identity.copied_version = self.local.layout.version();
            // `Copied` is sent with the next `Epoch`, which waits until this write is durable.
            self.raise_epoch();
            self.copied_write = self.epoch.write;
            return;
        }

        // Concurrent exchanges would fetch each key from all its replicas.
        if self.is_copying() {
            return;
        }
        let is_source = |peer: &&mut Peer| !peer.is_copied_for_move && peer.may_begin_walk();
        if let Some(peer) = self.peers.iter_mut().find(is_source) {
            peer.begin_walk(&self.local);
        }
    }

    /// Returns whether an exchange for a move is making progress.
    pub(super) fn is_copying(&self) -> bool {
        self.must_copy() && self.peers.iter().any(|peer| peer.has_active_walk(&self.local))
    }

    /// Returns the members that are not known to have copied their keys of the move.
    pub(super) fn uncopied(&self) -> BTreeSet<NodeId> {
        if self.local.layout.target().is_none() {
            return BTreeSet::new();
        }

        let mut members: BTreeSet<_> = self.local.layout.members().collect();
        for peer in &self.peers {
            if peer.session.has_copied && peer.session.stage == Stage::Complete {
                members.remove(&peer.id);
            }
        }
        if self.local.has_copied() && self.local.outputs.is_durable(self.copied_write) {
            members.remove(&self.local.config.id);
        }
        members
    }

    pub(super) fn must_copy(&self) -> bool {
        self.local.layout.target().is_some() && self.local.is_complete() && !self.local.has_copied()
    }

    pub(super) fn adopt(&mut self, layout: Arc<Layout>) {
        // If the layout's record was lost, the identity still has its version.
        let is_old = layout.version() <= self.local.layout.version()
            || layout.version() < self.local.identity.layout_version;
        if is_old || self.is_outdated() {
            return;
        }

        // New sessions would wait for the disk, whereas the present ones still serve reads.
        if self.local.is_disk_full {
            let layouts = self.deferred_layout.take().into_iter().chain([layout]);
            self.deferred_layout = layouts.max_by_key(|layout| layout.version());
            return;
        }

        self.close_sessions();
        let former_condition = self.local.identity.condition;
        let former_items = self.local.table.items;
        let was_quarantined = self.local.is_quarantined();
        self.set_aside_stranded(&layout);
        let former_version = self.local.write_layout(layout);

        // Dropping a key forgets its version counters. If a later move brings the key back, the old
        // writer id could repeat a counter, so take a new id.
        if self.local.table.items < former_items {
            self.derive_writer();
        }
        // Peers count this node only after this write, which makes the layout durable too.
        self.epoch.write = self.local.write_identity();
        if self.local.identity.condition != former_condition {
            self.local.outputs.event(self.local.identity.condition);
        }

        self.replace_peers();
        self.pruned = Pruned::default();
        self.quarantine = Quarantine::default();
        self.relocate_requests(former_version);
        self.restart_scans();

        if self.local.is_quarantined() {
            if !was_quarantined {
                self.local.stats.rollbacks += 1;
            }
            self.begin_quarantine();
        }
        self.end_rebuild_if_copied();
        self.continue_move();
    }

    /// Returns whether to adopt layouts from `sender`. A complete replica of a hosted store trusts
    /// only members, because another sender may belong to a second store with the same founders.
    fn trusts_layouts_of(&self, sender: NodeId) -> bool {
        let orders_own_layouts = self.local.config.reserved_key.is_some();
        !orders_own_layouts || !self.local.is_complete() || self.local.layout.is_member(sender)
    }

    /// Starts the rebuild of a founder that has lost its log and waits to join. The caller has
    /// checked that `sender` has the same layout version, so the store has never changed.
    fn rejoin_founders(&mut self, sender: NodeId) {
        if self.local.is_waiting_founder() && self.local.layout.is_member(sender) {
            self.local.rejoin_founders();
            self.local.outputs.event(self.local.identity.condition);
            self.connect_peers();
        }
    }

    fn replace_peers(&mut self) {
        let mut hints: BTreeMap<_, _> =
            self.peers.drain(..).map(|peer| (peer.id, peer.hints)).collect();
        self.connect_peers();
        for peer in &mut self.peers {
            peer.hints = hints.remove(&peer.id).unwrap_or_default();
        }

        // Former peers get no `Open`, so send them the layout.
        for former_peer in hints.into_keys() {
            self.send_layout(former_peer);
        }
    }

    fn send_layout(&mut self, to: NodeId) {
        let layout = Arc::clone(&self.local.layout);
        let kind = Kind::Layout { replicas_hash: self.local.replicas_hash, layout };
        self.local.outputs.send(to, Message::without_session(kind));
    }
}
