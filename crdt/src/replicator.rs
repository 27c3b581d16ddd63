//! Keeps the copies of a value equal, over any transport and storage.
//!
//! ```text
//! Ask                        "I have this. What do you have?"    at the start, and after silence
//! Have                       "I have this."                      after each merge
//! Changes                    all that the sender has and the receiver lacks
//! Next                       "This part has arrived."            if a difference is long
//! ```
//!
//! Every message waits until the changes that it speaks of are durable. So peers never hear of a
//! change that a crash takes back. What a node believes about its peers is only a hint.
//!
//! Source: Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018), which describes
//! the intervals of changes that are sent to each peer.

mod config;
mod identity;
mod log;
mod message;
mod peer;
mod recent;
mod sync;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;

use quorate_clocks::Dot;
use quorate_core::{
    FetchId, Instant, NodeId, Output, OutputOf, Outputs, Protocol, SplitMix64, Wire, WriteId,
};

pub use self::config::{Config, Event, Stats, WriteError};
pub use self::message::{Message, Record};

use self::identity::Identity;
use self::log::Log;
use self::message::{Body, Stored};
use self::peer::Peer;
use self::recent::Recent;
use crate::crdt::Crdt;
use crate::store::{Context, Noted};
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
#[doc(alias = "anti-entropy")]
pub struct Replicator<T: Crdt> {
    config: Config,
    value: T,
    identity: Identity,
    peers: BTreeMap<NodeId, Peer>,
    recent: Recent,
    log: Log,
    outputs: Outputs<OutputFor<T>>,
    random: SplitMix64,
    /// Identifies this start of the node.
    run: u64,
    last_change: Option<Dot<ReplicaId>>,
    /// When to look for garbage.
    collect_at: Option<Instant>,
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
    /// Makes a replicator that continues from its `records`. Each start needs another `seed`: the
    /// ids of new writers follow from it.
    #[must_use]
    pub fn new(
        config: Config,
        records: impl IntoIterator<Item = Record<T>>,
        seed: u64,
        now: Instant,
    ) -> Self {
        let mut random = SplitMix64::new(seed);
        let run = random.next_u64();
        let mut value = T::new(ReplicaId(random.next_u64()));
        let mut log = Log::default();
        let mut last_writer = None;
        let mut parts = Vec::new();
        for record in records {
            log.count(&record);
            match record.0 {
                Stored::Replica { ids, node } => {
                    last_writer = ids.last().map(|id| (*id, node));
                    if node == config.node {
                        value.store_mut().set_ids(ids);
                    }
                }
                // A crash may have cut a change off. Some of its parts alone would be wrong.
                Stored::Change { part, is_last, delta } => {
                    if part == 0 {
                        parts.clear();
                    }
                    parts.push(delta);
                    if is_last {
                        let parts = std::mem::take(&mut parts);
                        parts
                            .into_iter()
                            .for_each(|it| value.store_mut().absorb(&it.dots, it.entries));
                    }
                }
            }
        }
        let home = last_writer.filter(|(_, node)| *node == config.node).map(|(id, _)| id);
        let recent = Recent::after(value.store().seen());
        let peers = config.others().into_iter().map(|peer| (peer, Peer::new(now))).collect();
        let mut replicator = Self {
            config,
            value,
            identity: Identity::Confirmed,
            peers,
            recent,
            log,
            outputs: Outputs::default(),
            random,
            run,
            last_change: None,
            collect_at: None,
            wake_at: None,
            stats: Stats::default(),
            now,
        };
        replicator.begin_identity(home);
        replicator.plan();
        replicator
    }

    /// Changes the value. This succeeds while all peers are down, and the peers learn of it later.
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
        let limit = self.config.max_outputs;
        if limit <= self.outputs.len() {
            return Err(WriteError::Full { limit });
        }
        let (result, dot) = self.record(change);
        self.last_change = dot.or(self.last_change);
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
        for peer in peers {
            self.peers.entry(peer).or_insert_with(|| Peer::new(now));
        }
        self.check_identity();
        self.plan_collection();
        self.plan();
    }

    /// Writes under a new id from now on. Call it before the first write if the logs of several
    /// nodes were restored from backups: each of them may hide what the others have lost.
    pub fn renew(&mut self, now: Instant) {
        self.observe(now);
        if !self.identity.is_lost() {
            let id = ReplicaId(self.random.next_u64());
            self.identity = Identity::Confirmed;
            self.write_as(id);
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

    /// Returns the peers that have reported this change.
    pub fn holders(&self, change: Dot<ReplicaId>) -> impl Iterator<Item = NodeId> {
        let has = move |peer: &Peer| peer.seen.as_ref().is_some_and(|it| it.contains(&change));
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

    /// Makes a change, and notes it for the log and the peers. Returns its dot, if there is one.
    fn record<R>(&mut self, change: impl FnOnce(&mut T) -> R) -> (R, Option<Dot<ReplicaId>>) {
        let former = self.value.store().id();
        let id = self.identity.writer(former);
        let store = self.value.store_mut();
        let former_ids = (id != former).then(|| store.ids());
        if id != former {
            store.set_id(id);
        }
        let before = store.seen().clone();
        store.begin_notes();
        let result = change(&mut self.value);
        let store = self.value.store_mut();
        let noted = store.end_notes().expect("a write must not replace the value");
        if noted.dots.is_empty() {
            if let Some(ids) = former_ids {
                store.set_ids(ids);
            }
            return (result, None);
        }
        let last = Dot { by: id, counter: store.next_dot().counter - 1 };
        if id != former {
            self.write_as(id);
        }
        self.commit(noted, &before, true);
        (result, Some(last))
    }

    /// Logs and delivers changes, and plans to send them. `before` has the dots that were seen
    /// before.
    fn commit(&mut self, noted: Noted<T::Key>, before: &Context, is_own: bool) {
        let Noted { dots, keys, .. } = noted;
        let entries = self.value.store().entries_in(&dots);
        let change = Delta { base: Context::default(), dots: dots.clone(), entries };
        self.persist_change(change);
        for change in self.value.describe(keys) {
            self.outputs.deliver_when_durable(change);
        }
        self.recent.push(dots.difference(before), dots, self.config.max_buffered_bytes);
        self.announce(is_own);
        self.rewrite_log();
    }

    fn observe(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    /// Removes garbage, if all members have reported what they have.
    fn collect(&mut self) {
        self.collect_at = None;
        let members: &BTreeSet<NodeId> = &self.config.members;
        let reports = members.iter().map(|it| self.peers.get(it)?.covered.clone());
        let reports: Option<Vec<Context>> = reports.collect();
        let is_alone = members.is_empty();
        let can_write = |_: &Vec<Context>| is_alone || self.identity.is_confirmed();
        let Some(reports) = reports.filter(can_write) else { return };
        let digests: Vec<_> = reports
            .into_iter()
            .map(|seen| crate::Digest { seen, live: Context::default() })
            .collect();
        self.record(|value| value.collect(&digests));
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
        let is_full = self.config.max_outputs <= self.outputs.len();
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
        match message.0 {
            Body::Ask { replica, run, seen, wants_live } => {
                self.note_run(from, run);
                if self.handle_report(from, replica, 0, seen) {
                    self.answer(from, run, wants_live);
                }
            }
            Body::Have { replica, run, seen, live } => {
                if self.handle_report(from, replica, run, seen) {
                    self.handle_live(from, live);
                }
            }
            Body::Changes { transfer, part, is_last, bytes } => {
                self.handle_part(from, transfer, part, is_last, &bytes);
            }
            Body::Next { transfer, part } => self.handle_next(from, transfer, part),
        }
        self.plan();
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
        if self.collect_at.is_some_and(|at| at <= self.now) {
            self.collect();
        }
        self.sync();
        self.plan();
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
