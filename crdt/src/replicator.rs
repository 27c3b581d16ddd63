//! Keeps the copies of a value equal, over any transport and storage.
//!
//! ```text
//! Ask       a report, and a question for one      at the start, and after silence
//! Have      a report                              after each merge, and as an answer
//! Changes   all that the receiver lacks           after a write, or a report that shows a lack
//! Next      confirms a part                       if a difference is long
//! Spread    the peers that have some changes      after they have confirmed them
//! ```
//!
//! A report names the changes that its sender has, and the fingerprint of its content. Every
//! message waits until the changes that it names are durable, so peers never hear of a change that
//! a crash takes back.
//!
//! | task | file |
//! |---|---|
//! | writes, and the log | `write.rs`, `log.rs`, `record.rs`, `identity.rs` |
//! | what each peer has | `reports.rs`, `view.rs`, `peer.rs`, `spread.rs` |
//! | transfers | `send.rs`, `receive.rs`, `recent.rs`, `message.rs`, `codec.rs` |
//! | divergence and garbage | `compare.rs`, `collect.rs`, `round.rs` |
//!
//! Source: Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018), which describes
//! the intervals of changes that are sent to each peer.

mod codec;
mod collect;
mod compare;
mod config;
mod identity;
mod log;
mod message;
mod peer;
mod receive;
mod recent;
mod record;
mod reports;
mod round;
mod send;
mod spread;
mod view;
mod write;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;

use quorate_clocks::Dot;
use quorate_core::{
    FetchId, Instant, NodeId, Output, OutputOf, Outputs, Protocol, SplitMix64, Wire, WriteId,
};

pub use self::config::{Config, Event, Stats, WriteError};
pub use self::message::Message;
pub use self::record::Record;

use self::collect::Collector;
use self::identity::Identity;
use self::log::{Log, Replayed};
use self::message::{Body, Run};
use self::peer::Peer;
use self::recent::Recent;
use self::spread::Spreading;
use crate::crdt::Crdt;
use crate::encoding::hash_of;
use crate::{Delta, ReplicaId};

/// Keeps the copies of a value equal. Each node of a group has one, and may write while all others
/// are down.
///
/// Its deliveries describe what has changed, at this node or another, in causal order and once it
/// is durable. An application builds its view from [`value`](Self::value) when it starts, and then
/// follows the deliveries.
///
/// # Invariants
///
/// - Nothing that is not durable is sent.
/// - A peer gets all changes that it lacks, or none.
/// - No two nodes write under the same id.
/// - The value is the one that its log restores.
/// - Copies that differ under the same ids are reported by [`Event::Diverged`].
#[doc(alias = "anti-entropy")]
pub struct Replicator<T: Crdt> {
    config: Config,
    value: T,
    /// The [`Crdt::fingerprint`] of the value.
    fingerprint: u64,
    identity: Identity,
    peers: BTreeMap<NodeId, Peer>,
    recent: Recent,
    log: Log,
    outputs: Outputs<OutputFor<T>>,
    random: SplitMix64,
    run: Run,
    last_change: Option<Dot<ReplicaId>>,
    spreading: Spreading,
    /// The last delta of each peer, while it waits for the changes that it builds on.
    waiting: BTreeMap<NodeId, Delta<T>>,
    collector: Collector<T::Key>,
    /// The next deadline.
    wake_at: Option<Instant>,
    stats: Stats,
    now: Instant,
}

type OutputFor<T> = Output<Message, Record<T>, Infallible, <T as Crdt>::Change, Event>;

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    /// Makes a replicator that continues from its `records`.
    ///
    /// Pass a new random `seed` at each start. The ids of new writers follow from it, from the node
    /// and from the log. With a fixed seed, a node that loses its log can draw an id again, which
    /// leads to [`Event::Diverged`] or loses the writes before its first contact with a peer.
    #[must_use]
    pub fn new(
        config: Config,
        records: impl IntoIterator<Item = Record<T>>,
        seed: u64,
        now: Instant,
    ) -> Self {
        let mut log = Log::default();
        let Replayed { value, home, other_node } = log.replay(config.node, records.into_iter());
        let fingerprint = value.fingerprint();
        let start = [seed, config.node.0, log.length(), fingerprint, now.as_nanos()];
        let mut random = SplitMix64::new(hash_of(&start));
        let run = Run::of_version_2(Run(random.next_u64()).random_half());
        let peers = config.others().into_iter().map(|peer| (peer, Peer::new(now, &config)));
        let mut replicator = Self {
            peers: peers.collect(),
            collector: Collector::new(&value),
            config,
            value,
            fingerprint,
            identity: Identity::Confirmed,
            recent: Recent::default(),
            log,
            outputs: Outputs::default(),
            random,
            run,
            last_change: None,
            spreading: Spreading::default(),
            waiting: BTreeMap::new(),
            wake_at: None,
            stats: Stats::default(),
            now,
        };
        if let Some(node) = other_node {
            replicator.outputs.event(Event::OtherLog { node });
        }
        replicator.begin_identity(home);
        replicator.plan();
        replicator
    }

    /// Changes the value. This succeeds while all peers are down, and the peers learn of it later.
    /// If `change` panics, the value is as before.
    ///
    /// The change is not durable yet, so a crash can take it back. Before you confirm it to a
    /// client, wait for [`is_durable`](Self::is_durable).
    ///
    /// # Errors
    ///
    /// [`WriteError`]. Nothing has changed.
    ///
    /// # Panics
    ///
    /// If `change` replaces the whole value by another one.
    pub fn write<R>(
        &mut self,
        now: Instant,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<R, WriteError> {
        self.observe(now);
        if self.identity.is_lost() {
            return Err(WriteError::IdentityLost);
        }
        if self.is_full() {
            return Err(WriteError::Full { limit: self.config.max_outputs });
        }
        let seen_before = self.value.store().seen_count();
        let result = self.record(change)?;
        if self.value.store().seen_count() > seen_before {
            self.last_change = self.value.store().last_write();
        }
        self.plan();
        Ok(result)
    }

    /// Changes the nodes that write. Name a new member at all others before it starts.
    pub fn set_members(&mut self, now: Instant, members: impl IntoIterator<Item = NodeId>) {
        self.observe(now);
        let node = self.config.node;
        self.config.members = members.into_iter().filter(|member| *member != node).collect();
        let peers = self.config.others();
        self.peers.retain(|peer, _| peers.contains(peer));
        self.waiting.retain(|peer, _| peers.contains(peer));
        for peer in peers {
            self.peers.entry(peer).or_insert_with(|| Peer::new(now, &self.config));
        }
        self.collector.cancel_round();
        self.plan_collection();
        self.advance();
    }

    /// Writes under a new id from now on. Call it before the first write if the logs of several
    /// nodes were restored from backups: each of them may hide what the others have lost.
    pub fn renew(&mut self, now: Instant) {
        self.observe(now);
        if !self.identity.is_lost() {
            self.identity = Identity::Confirmed;
            self.leave_id();
            self.plan_collection();
        }
        self.plan();
    }

    /// Returns the value.
    #[must_use]
    pub const fn value(&self) -> &T {
        &self.value
    }

    /// Returns the last change that [`write`](Self::write) has made since the start.
    #[must_use]
    pub const fn last_change(&self) -> Option<Dot<ReplicaId>> {
        self.last_change
    }

    /// Returns the write of the log that the last visible change of the value waits for.
    #[must_use]
    pub const fn last_write(&self) -> WriteId {
        self.log.last_visible_write
    }

    /// Returns whether `write`, a result of [`last_write`](Self::last_write), survives a crash.
    ///
    /// If it does not, a delivery follows once it does. So a service keeps each caller with the
    /// `last_write` after its change, and asks again at each delivery. While the disk is full, no
    /// write becomes durable.
    #[must_use]
    pub fn is_durable(&self, write: WriteId) -> bool {
        self.outputs.is_durable(write)
    }

    /// Returns the peers that are known to have this change.
    pub fn holders(&self, change: Dot<ReplicaId>) -> impl Iterator<Item = NodeId> {
        let is_seen = self.value.store().seen().contains(&change);
        let has = move |peer: &Peer| match &peer.view {
            Some(view) if is_seen => !view.pending.contains(&change),
            Some(view) => view.extra.contains(&change),
            None => false,
        };
        self.peers.iter().filter(move |(_, peer)| has(peer)).map(|(node, _)| *node)
    }

    /// Returns the id under which `node` writes, as far as it is known. A
    /// [`BoundedCounter`](crate::BoundedCounter) needs it for a transfer.
    #[must_use]
    pub fn replica_of(&self, node: NodeId) -> Option<ReplicaId> {
        if node == self.config.node {
            return Some(self.value.store().id());
        }
        self.peers.get(&node)?.replica
    }

    /// Returns the numbers of ignored messages.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.stats
    }

    fn observe(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    fn is_full(&self) -> bool {
        self.outputs.len() >= self.config.max_outputs
    }

    fn peer_ids(&self) -> Vec<NodeId> {
        self.peers.keys().copied().collect()
    }

    /// Continues every task that a message or the time may have brought forward.
    fn advance(&mut self) {
        if !self.identity.is_lost() {
            self.check_identity();
            self.continue_spreading();
            self.continue_collection();
            self.recent.forget(self.now, |dots| self.peers.values().all(|peer| peer.has(dots)));
        }
        self.plan();
    }

    /// Plans the next deadline.
    fn plan(&mut self) {
        let audit_interval = self.config.audit_interval;
        let due = self.peers.values().map(|peer| peer.due(audit_interval));
        let due = due.chain(self.spreading.due()).chain(self.collector.at).min();
        self.wake_at = due.filter(|_| !self.identity.is_lost());
    }
}

impl<T: Crdt> Protocol for Replicator<T>
where
    Delta<T>: Wire,
{
    type Message = Message;
    type Record = Record<T>;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = T::Change;
    type Event = Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.observe(now);
        if self.identity.is_lost() {
            return;
        }
        let is_full = self.is_full();
        if !self.peers.contains_key(&from) {
            self.stats.strangers += 1;
            if !is_full {
                self.outputs.event(Event::Ignored { from });
            }
            return;
        }
        if is_full {
            self.stats.dropped += 1;
            return;
        }
        match self.admit(from, message) {
            Some(Body::Ask(ask)) => self.handle_ask(from, &ask),
            Some(Body::Have(have)) => self.handle_have(from, have),
            Some(Body::Changes { report, part }) => {
                if let Some(report) = report {
                    self.handle_report(from, &report);
                }
                if !self.identity.is_lost() {
                    self.handle_part(from, &part);
                }
            }
            Some(Body::Next { transfer, part }) => self.handle_next(from, transfer, part),
            Some(Body::Spread(spread)) => self.handle_spread(&spread),
            None => self.stats.outdated += 1,
        }
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.end_probes(&self.config);
        }
        self.advance();
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.observe(now);
        self.outputs.handle_persisted(write);
        self.log.handle_persisted(write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn first_needed(&self) -> WriteId {
        self.log.first_needed
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.observe(now);
        if self.wake_at.is_none_or(|at| self.now < at) || self.identity.is_lost() {
            return;
        }
        for node in self.peer_ids() {
            self.serve(node);
        }
        self.advance();
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.wake_at
    }
}

impl<T: Crdt + fmt::Debug> fmt::Debug for Replicator<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { config, value, stats, .. } = self;
        f.debug_struct("Replicator")
            .field("node", &config.node)
            .field("value", value)
            .field("stats", stats)
            .finish_non_exhaustive()
    }
}
