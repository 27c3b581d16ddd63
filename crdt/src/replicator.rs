//! Keeps the copies of a value equal, over any transport and storage. The documentation of
//! [`Replicator`] explains the protocol.
//!
//! | task | file |
//! |---|---|
//! | the calls of the driver | `protocol.rs` |
//! | writes, and the log | `write.rs`, `log.rs`, `record.rs`, `identity.rs` |
//! | the changes that each peer has | `reports.rs`, `view.rs`, `peer.rs`, `spread.rs` |
//! | transfers | `send.rs`, `receive.rs`, `recent.rs`, `message.rs`, `codec.rs` |
//! | divergence and garbage | `compare.rs`, `collect.rs`, `round.rs` |

mod codec;
mod collect;
mod compare;
mod config;
mod identity;
mod log;
mod message;
mod peer;
mod protocol;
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
use quorate_core::{Instant, NodeId, Output, Outputs, SplitMix64, Wire, WriteId};

pub use self::config::{Config, Event, Stats, WriteError};
pub use self::message::Message;
pub use self::record::Record;

use self::collect::Collector;
use self::identity::Identity;
use self::log::{Log, Replayed};
use self::message::Generation;
use self::peer::Peer;
use self::receive::WaitingDelta;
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
/// # Messages
///
/// ```text
/// Ask       a report, and a request for one       at the start, and after silence
/// Have      a report                              after each merge, and as an answer
/// Changes   all changes that the receiver lacks   after a write, or a report that shows a lack
/// Next      confirms a part                       if a difference is long
/// Spread    the peers that have some changes      after they have confirmed them
/// ```
///
/// A report names the changes that its sender has, by their dots (see [`Crdt`]), and has the
/// fingerprint of its content. Every message waits until the changes that it names are durable, so
/// peers never hear of a change that a crash takes back.
///
/// A change reaches all nodes with three messages for each of them:
///
/// ```text
/// author -> each peer   Changes
/// each peer -> author   Have
/// author -> each peer   Spread: all have it, or all but these
/// ```
///
/// Until the `Spread`, a change is in transit, and receivers leave it to its author. A receiver
/// that gets no `Spread`, or one with exceptions, asks the peers that may lack the change, and
/// relays it. So a change also passes a failed author, a broken link, or the center of a star.
///
/// Source: Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018), which describes
/// the intervals of changes that are sent to each peer.
///
/// # Restarts and backups
///
/// A restarted node cannot know whether its log is complete: it may be an old copy. Then peers have
/// changes that the node has forgotten, and new changes would get the same dots. So the first
/// writes of each generation (one start of a node) have a new id. The node returns to the id in its
/// log when all peers have answered, and none of them had more of its changes than the log.
///
/// Changes that no peer has may still exist: in a late message, or in the directory that a backup
/// has replaced. So the node leaves a gap of random length in the counters of its old id.
///
/// ```text
/// former directory   r1:1-7                 7 has never left the node
/// backup             r1:1-6, 91827-91830
/// ```
///
/// # Garbage collection
///
/// The mark of a removal is garbage if all members have seen it, and this node has all changes that
/// are concurrent with it. A member that loses its disk forgets its changes, but may have sent them
/// to others. So collection has two steps, which are repeated if a member restarts in between:
///
/// 1. All members are known to have the mark. None of them writes a concurrent change any more.
/// 2. After that, all members report their changes, and this node merges them.
///
/// # Invariants
///
/// - Nothing that is not durable is sent.
/// - A peer gets all changes that it lacks, or none.
/// - No two nodes write under the same id.
/// - The value is the one that its log restores.
/// - Copies that differ under the same ids are reported by [`Event::Diverged`].
///
/// # Examples
///
/// Two nodes, with a loop in place of a driver. In a service, `drive` of `quorate-transport`
/// carries out the outputs.
///
/// ```
/// use std::time::Duration;
///
/// use quorate_crdt::quorate_core::{Instant, NodeId, Output, Protocol as _};
/// use quorate_crdt::{Config, OrSet, Replicator};
///
/// let mut now = Instant::default();
/// let members = [NodeId(1), NodeId(2)];
/// let mut nodes: Vec<Replicator<OrSet<String>>> = Vec::new();
/// for node in members {
///     let seed = node.0; // a real node passes a new random number at each start
///     nodes.push(Replicator::new(Config::new(node, members), Vec::new(), seed, now));
/// }
///
/// nodes[0].write(now, |cart| cart.add("milk".to_owned()))?;
///
/// for _ in 0..20 {
///     now = now + Duration::from_millis(10);
///     for at in 0..nodes.len() {
///         nodes[at].handle_timeout(now);
///         while let Some(output) = nodes[at].poll_output() {
///             match output {
///                 // A real driver syncs the record to its log first.
///                 Output::Persist { write, .. } => nodes[at].handle_persisted(now, write),
///                 Output::Send { message, .. } => {
///                     nodes[1 - at].handle_message(now, members[at], message);
///                 }
///                 _ => {}
///             }
///         }
///     }
/// }
/// assert!(nodes[1].value().contains("milk"));
/// # Ok::<(), quorate_crdt::WriteError>(())
/// ```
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
    /// Identifies this start of the node.
    generation: Generation,
    last_change: Option<Dot<ReplicaId>>,
    spreading: Spreading,
    /// The last delta of each peer, while it waits for the changes that it builds on.
    waiting_deltas: BTreeMap<NodeId, WaitingDelta<T>>,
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
        let Replayed { value, logged_id, other_node } =
            log.replay(config.node, records.into_iter());
        let fingerprint = value.fingerprint();
        // The other inputs keep nodes apart that were given the same seed.
        let entropy = [seed, config.node.0, log.length(), fingerprint, now.as_nanos()];
        let mut random = SplitMix64::new(hash_of(&entropy));
        let generation = Generation::draw(&mut random);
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
            generation,
            last_change: None,
            spreading: Spreading::default(),
            waiting_deltas: BTreeMap::new(),
            wake_at: None,
            stats: Stats::default(),
            now,
        };
        if let Some(node) = other_node {
            replicator.outputs.event(Event::OtherLog { node });
        }
        replicator.begin_identity(logged_id);
        replicator.update_deadline();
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
        self.update_clock(now);
        if self.identity.is_lost() {
            return Err(WriteError::IdentityLost);
        }
        if self.is_full() {
            return Err(WriteError::Full { limit: self.config.max_outputs });
        }
        let seen_before = self.value.store().seen_count();
        let result = self.write_atomically(change)?;
        if self.value.store().seen_count() > seen_before {
            self.last_change = self.value.store().last_write();
        }
        self.update_deadline();
        Ok(result)
    }

    /// Changes the nodes that write. Name a new member at all others before it starts.
    pub fn set_members(&mut self, now: Instant, members: impl IntoIterator<Item = NodeId>) {
        self.update_clock(now);
        let node = self.config.node;
        self.config.members = members.into_iter().filter(|member| *member != node).collect();
        let peers = self.config.others();
        self.peers.retain(|peer, _| peers.contains(peer));
        self.waiting_deltas.retain(|peer, _| peers.contains(peer));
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
        self.update_clock(now);
        if !self.identity.is_lost() {
            self.identity = Identity::Confirmed;
            self.switch_to_new_id();
            self.plan_collection();
        }
        self.update_deadline();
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
            // A view has only the differences between the peer and this node.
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

    /// Returns the value, for changes beside its store.
    #[cfg(feature = "hosted")]
    pub(crate) const fn value_mut(&mut self) -> &mut T {
        &mut self.value
    }

    /// Returns whether a peer is known to have all of `dots`, which this node has seen.
    #[cfg(feature = "hosted")]
    pub(crate) fn has_peer_with(&self, dots: &crate::dots::Context) -> bool {
        self.peers.values().any(|peer| peer.has(dots))
    }

    /// Returns whether `node` is a peer that has not reported all of `dots`.
    #[cfg(feature = "hosted")]
    pub(crate) fn is_lacking(&self, node: NodeId, dots: &crate::dots::Context) -> bool {
        self.peers.get(&node).is_some_and(|peer| !peer.has(dots))
    }

    /// Returns the peers that have not reported yet, or that have changes which this node lacks.
    #[cfg(feature = "hosted")]
    pub(crate) fn peers_ahead(&self) -> Vec<NodeId> {
        let has_no_more = |peer: &Peer| {
            peer.is_current && peer.view.as_ref().is_some_and(|view| view.extra.is_empty())
        };
        self.peers.iter().filter(|(_, peer)| !has_no_more(peer)).map(|(node, _)| *node).collect()
    }

    fn update_clock(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    fn is_full(&self) -> bool {
        self.outputs.len() >= self.config.max_outputs
    }

    fn peer_ids(&self) -> Vec<NodeId> {
        self.peers.keys().copied().collect()
    }

    /// Continues the background tasks, after a message or a timeout.
    fn advance(&mut self) {
        if !self.identity.is_lost() {
            self.check_identity();
            self.continue_spreading();
            self.continue_collection();
            self.recent.forget(self.now, |dots| self.peers.values().all(|peer| peer.has(dots)));
        }
        self.update_deadline();
    }

    /// Sets `wake_at` to the earliest deadline of all tasks.
    fn update_deadline(&mut self) {
        if self.identity.is_lost() {
            self.wake_at = None;
            return;
        }
        let audit_interval = self.config.audit_interval;
        let of_peers = self.peers.values().map(|peer| peer.due(audit_interval));
        self.wake_at = of_peers.chain(self.spreading.due()).chain(self.collector.begin_at).min();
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
