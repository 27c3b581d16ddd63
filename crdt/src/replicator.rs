//! Keeps the copies of a value equal, over any transport and storage. The documentation of
//! [`Replicator`] explains the protocol.

// | task | file |
// |---|---|
// | the calls of the driver | `protocol.rs` |
// | writes, and the log | `write.rs`, `log.rs`, `record.rs`, `identity.rs` |
// | the changes that each peer has | `reports.rs`, `view.rs`, `peer.rs`, `spread.rs` |
// | transfers | `send.rs`, `receive.rs`, `recent.rs`, `message.rs`, `codec.rs` |
// | divergence and garbage | `compare.rs`, `collect.rs`, `round.rs` |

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

/// A protocol core that keeps the copies of a value equal. Each node of a group runs one, and can
/// write even while all others are down. Run it over any transport and storage with
/// `quorate_transport::drive`, or use `quorate::crdt::Replicated`.
///
/// Its deliveries describe local and remote changes, in causal order and once they are durable. An
/// application builds its view from [`value`](Self::value) when it starts, and then follows the
/// deliveries. The type of a delivery is [`Crdt::Change`].
///
/// # Messages
///
/// ```text
/// Ask       a report, and a request for one       at the start, and after silence
/// Have      a report                              after each merge, and as an answer
/// Changes   all changes that the receiver lacks   after a write, or if a report shows a gap
/// Next      acknowledges a chunk                  if the changes need several messages
/// Spread    the peers that have some changes      after they have confirmed them
/// ```
///
/// A *report* lists the changes that its sender has, by their dots (see [`Crdt`]), and includes a
/// fingerprint of its content. Every message waits until the changes in it are durable, so peers
/// never learn of a change that a crash could lose.
///
/// Replicating a change takes three messages per peer:
///
/// ```text
/// author -> each peer   Changes
/// each peer -> author   Have
/// author -> each peer   Spread: all have it, or all but these
/// ```
///
/// Receivers leave the distribution of a change to its author. If no `Spread` arrives, or it lists
/// exceptions, they ask the peers that may lack the change and relay it. Changes therefore get past
/// a failed author or a broken link, and through the hub of a star. The picture
/// `crdt/pictures/a_partition.svg` in the repository shows the messages around a partition.
///
/// Source: Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018), which describes
/// the intervals of changes that are sent to each peer.
///
/// # Restarts and backups
///
/// A restarted node cannot know whether its log was rolled back to a backup. If it was, new changes
/// would reuse the dots of changes that the peers still have. After each start, the node therefore
/// writes under a new id. It returns to the id in its log once all peers have answered, and none
/// has changes of that id that the log lacks.
///
/// Even then, lost changes may survive in a delayed message, or in the directory that the backup
/// replaced. To avoid their dots, the node skips a random number of counters:
///
/// ```text
/// former directory   r1:1-7                 7 has never left the node
/// backup             r1:1-6, 91827-91830
/// ```
///
/// A restored node gets its lost changes back from its peers. Until then, its writes can resurrect
/// elements whose tombstones were collected. If several nodes were restored, call
/// [`renew`](Self::renew) on each.
///
/// A restored [`BoundedCounter`](crate::BoundedCounter) would spend its rights twice. After each
/// start, spending therefore fails as [`WriteError::Unconfirmed`] until this node has caught up
/// with one peer, or with all peers if the log turns out to be old. A node without peers spends at
/// once. A spending can still be repeated if only an absent peer has stored it, or if it was made
/// under an id that the backup lacks, which needs a start while some peer was down.
///
/// # Garbage collection
///
/// A tombstone can be removed once all members have seen it, and this node has all changes that are
/// concurrent with it. A member that loses its disk forgets its changes, but may already have sent
/// them to others. Collection therefore has two steps, and starts over if a member restarts:
///
/// 1. Wait until all members have the tombstone, so that none can make a concurrent change.
/// 2. Ask all members for a new report, and merge any changes that this node lacks.
///
/// Remove a permanently lost member with [`set_members`](Self::set_members), or tombstones stay.
///
/// # Limits
///
/// - The changes that a peer lacks are merged at once, so both sides hold all their chunks in
///   memory. No setting limits this.
/// - Writer ids are never forgotten, and each start that writes before all peers have answered adds
///   one. The first report after a start lists them all. At about 300,000 ids it exceeds the
///   default frame size of the TCP transport, and copies stop converging.
/// - A report omits the gaps left by removals if they exceed [`Config::max_message_bytes`]. The
///   peer then sends all removals again.
/// - Without a host, a node that starts on the log of another group spreads that content.
///   [`Event::OtherLog`] reports only a log with a different [`NodeId`].
/// - Two processes with the same [`NodeId`] get [`Event::IdentityLost`] only if both reach a peer.
///   The TCP transport admits only the newer one, so the older one appears partitioned.
/// - A peer with another type of value retransmits its changes forever. They are ignored, and
///   counted in [`Stats`].
///
/// # Invariants
///
/// - Only durable changes are sent.
/// - A peer merges either all changes that it lacks, or none.
/// - A chunk is retransmitted only after a reply shows that it was lost.
/// - No two nodes write under the same id, and no two changes share a dot, even after a restore.
/// - Replaying the log yields the current value.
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
    /// Whether the peers have confirmed the id under which this node writes.
    identity: Identity,
    /// Whether a peer has confirmed that the log lacks no spending of this node.
    is_log_confirmed: bool,
    peers: BTreeMap<NodeId, Peer>,
    /// The recent changes, from which peers are updated without a full comparison.
    recent: Recent,
    log: Log,
    outputs: Outputs<OutputFor<T>>,
    random: SplitMix64,
    /// Identifies this start of the node.
    generation: Generation,
    last_change: Option<Dot<ReplicaId>>,
    /// The last change, if it is a write of this node. By causality, a copy that has it has all
    /// changes of this one.
    covering_change: Option<Dot<ReplicaId>>,
    /// The changes whose author has not yet announced who has them.
    spreading: Spreading,
    /// The last delta of each peer, while it waits for the changes that it builds on.
    waiting_deltas: BTreeMap<NodeId, WaitingDelta<T>>,
    /// The state of tombstone collection.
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
    /// Creates a replicator, and restores its value from the `records` of its log.
    ///
    /// Pass a new random `seed` at each start, because writer ids are derived from it. With a fixed
    /// seed, a node that loses its log can draw the same id again. That causes [`Event::Diverged`],
    /// or loses the writes made before its first contact with a peer.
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
        // Mix in the node, its log and the time, in case several nodes were given the same seed.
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
            // An empty log has no rights that it could spend twice.
            is_log_confirmed: logged_id.is_none(),
            recent: Recent::default(),
            log,
            outputs: Outputs::default(),
            random,
            generation,
            last_change: None,
            covering_change: None,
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

    /// Changes the value atomically: if `change` panics or the write is refused, the value is
    /// unchanged. The write needs no peer, and is replicated later.
    ///
    /// The change is not yet durable when this returns. Wait for [`is_durable`](Self::is_durable)
    /// before you confirm it to a client.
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

        // A closure that changes nothing creates no dot.
        if self.value.store().seen_count() > seen_before {
            self.last_change = self.value.store().last_write();
        }
        self.update_deadline();
        Ok(result)
    }

    /// Sends the changes of this node as soon as they are durable, without the wait for
    /// [`Config::sync_interval`]. Changes that are made during a transfer share the next one.
    pub fn flush(&mut self, now: Instant) {
        self.update_clock(now);
        for peer in self.peers.values_mut() {
            peer.schedule_push(self.now);
        }
        self.update_deadline();
    }

    /// Sets the members of the group. Add a new member at all existing ones before you start it.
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

        // A collection in progress has not asked the new members, so start over.
        self.collector.cancel_round();
        self.plan_collection();
        self.advance();
    }

    /// Switches to a new writer id. Call it before the first write if several nodes were restored
    /// from backups, because they cannot reveal each other's lost changes.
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

    /// Returns the id of the log write that makes the latest visible change durable.
    #[must_use]
    pub const fn last_write(&self) -> WriteId {
        self.log.last_visible_write
    }

    /// Returns whether `write`, a result of [`last_write`](Self::last_write), survives a crash.
    ///
    /// If not, a delivery follows when it becomes durable. A service can therefore store
    /// `last_write` with each waiting caller, and check again at each delivery. No write becomes
    /// durable while the disk is full.
    #[must_use]
    pub fn is_durable(&self, write: WriteId) -> bool {
        self.outputs.is_durable(write)
    }

    /// Returns the peers that are known to have this change.
    pub fn holders(&self, change: Dot<ReplicaId>) -> impl Iterator<Item = NodeId> {
        let is_seen = self.value.store().seen().contains(&change);
        let has_change = move |peer: &Peer| match &peer.view {
            // A view holds only differences: `pending` is what the peer lacks, and `extra` is what
            // only the peer has.
            Some(view) if is_seen => !view.pending.contains(&change),
            Some(view) => view.extra.contains(&change),
            None => false,
        };
        self.peers.iter().filter(move |(_, peer)| has_change(peer)).map(|(node, _)| *node)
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

    /// Returns the value for changes to its local bookkeeping. Entries must change through `write`.
    #[cfg(feature = "named")]
    pub(crate) const fn value_mut(&mut self) -> &mut T {
        &mut self.value
    }

    /// Returns a change that implies all others of this node, if there is one.
    #[cfg(feature = "named")]
    pub(crate) const fn covering_change(&self) -> Option<Dot<ReplicaId>> {
        self.covering_change
    }

    /// Returns each peer, and whether it has reported all of `dots`, which this node has seen.
    #[cfg(feature = "named")]
    pub(crate) fn reports(
        &self,
        dots: &crate::dots::Context,
    ) -> impl Iterator<Item = (NodeId, bool)> {
        self.peers.iter().map(|(node, peer)| (*node, peer.has(dots)))
    }

    /// Returns the peers that have not reported yet, or that have changes which this node lacks.
    #[must_use]
    pub fn peers_ahead(&self) -> Vec<NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.may_be_ahead()).map(|(node, _)| *node).collect()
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
            self.confirm_log();
            self.continue_spreading();
            self.continue_collection();
            self.recent.forget(self.now, |dots| self.peers.values().all(|peer| peer.has(dots)));
        }
        self.update_deadline();
    }

    /// Sets `wake_at` to the earliest deadline of all tasks.
    fn update_deadline(&mut self) {
        // A node whose id is in use by another process has stopped all background work.
        if self.identity.is_lost() {
            self.wake_at = None;
            return;
        }

        let audit_interval = self.config.audit_interval;
        let peer_deadlines = self.peers.values().map(|peer| peer.due(audit_interval));
        self.wake_at =
            peer_deadlines.chain(self.spreading.due()).chain(self.collector.begin_at).min();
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
