//! The core of one replica: its commands, and the events of its driver.
//!
//! `requests` has quorums and read repair, `peer` hints, `exchange` anti-entropy, `sweep` the
//! removal of tombstones, and `pruning` that of writers. `epochs` notices new and old disks, and
//! `quarantine` cleans old ones. `sessions` connects them to the links. `versions` changes items,
//! and `local` writes them.

mod epochs;
mod exchange;
mod local;
mod peer;
mod pruning;
mod quarantine;
mod requests;
mod sessions;
mod sweep;
mod versions;

use std::convert::Infallible;
use std::ops::Bound;

use quorate_core::{
    Bytes, FetchId, Instant, NodeId, OutputOf, Protocol, Reply, RequestId, SplitMix64, WriteId,
};

use self::epochs::OwnEpoch;
use self::local::Local;
use self::peer::Peer;
use self::pruning::Pruned;
use self::quarantine::Quarantine;
use self::requests::Requests;
use self::sweep::Sweep;
use self::versions::Write;
use super::item::{self, Value};
use super::link::Link;
use super::range::Range;
use super::record::Area;
use super::{
    Condition, Config, ConfigError, Context, Failed, Found, Message, Record, Refused, Stats, Status,
};
use crate::Copies;

/// One replica of a key-value store without a leader. The [module](super) describes the protocol.
///
/// Each request that is not refused at once ends with one [`Reply`]. Run the core with
/// `quorate_transport::drive`, `Callers` and a `quorate_wal::RecordStore`, or take `hosted::Store`.
///
/// Source: `DeCandia` et al., "Dynamo" (2007), section 4; Attiya, Bar-Noy and Dolev, "Sharing
/// Memory Robustly in Message-Passing Systems" (1995).
///
/// # Invariants
///
/// - No message or reply has a version that is not durable on this replica.
/// - A reply has only versions that the requested number of complete replicas cover durably.
/// - No two runs make the same version, even from the same disk.
/// - A key is dropped only when no disk and no open session has one of its deleted values.
///
/// # Examples
///
/// A single replica, with the loop of a driver:
///
/// ```
/// use quorate_replication::leaderless::{Config, Context, Store};
/// use quorate_replication::quorate_core::Output;
/// use quorate_replication::{Copies, Instant, NodeId, Protocol};
///
/// let now = Instant::default();
/// let mut store = Store::new(Config::new(NodeId(1), [NodeId(1)]), [], 7, now)?;
/// store.put(now, "cart".into(), "milk".into(), Copies::All)?;
/// // This writer has not seen the milk.
/// store.replace(now, "cart".into(), Some("eggs".into()), Context::default(), Copies::All)?;
///
/// let mut replies = Vec::new();
/// while let Some(output) = store.poll_output() {
///     match output {
///         Output::Persist { write, .. } => store.handle_persisted(now, write),
///         Output::Deliver(reply) => replies.push(reply.outcome?),
///         _ => {}
///     }
/// }
/// assert_eq!(replies[1].values, ["eggs", "milk"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias("dynamo", "read repair", "hinted handoff", "anti-entropy", "merkle tree"))]
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Store {
    local: Local,
    /// In the order of their ids.
    peers: Vec<Peer>,
    requests: Requests,
    sweep: Sweep,
    pruned: Pruned,
    quarantine: Quarantine,
    epoch: OwnEpoch,
    random: SplitMix64,
    exchange_at: Instant,
    /// The index of the peer with which the last exchange began.
    last_compared: usize,
}

impl Store {
    /// Restores a replica from its durable `records`, oldest first. Without any, it
    /// [refills](Condition::Refilling).
    ///
    /// Pass a new random `seed` at each start. With a repeated one, a late message for the former
    /// run may be taken for a new one, and an old copy of the log may reuse versions.
    ///
    /// # Errors
    ///
    /// See [`ConfigError`].
    pub fn new(
        config: Config,
        records: impl IntoIterator<Item = Record>,
        seed: u64,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        config.check()?;
        let local = Local::restore(config, records, now)?;
        let config = &local.config;
        let epoch = local.identity.epochs[&config.id];

        let mut random = SplitMix64::new(seed);
        // Makes most repeated seeds harmless.
        for number in [config.id.0, epoch, local.table.sum(Range::WHOLE), now.as_nanos()] {
            random = SplitMix64::new(random.next_u64() ^ number);
        }

        let others = config.replicas.iter().filter(|id| **id != config.id);
        let peers = others.map(|id| Peer::new(*id, Link::new(config, random.next_u64(), now)));
        let mut store = Self {
            peers: peers.collect(),
            requests: Requests::default(),
            sweep: Sweep::default(),
            pruned: Pruned::default(),
            quarantine: Quarantine::default(),
            epoch: OwnEpoch {
                write: local.log.last_write(),
                is_due: true,
                has_changes: false,
                has_later_changes: false,
            },
            random,
            exchange_at: now + config.exchange_interval,
            last_compared: 0,
            local,
        };

        // The disk may be an old copy that lacks the last versions of the former name.
        store.rename_writer();
        if store.local.is_quarantined() && !store.is_outdated() {
            store.begin_quarantine();
        }
        store.end_refill_if_copied();
        store.local.compact();
        Ok(store)
    }

    /// Reads `key` at this many replicas. The reply comes when as many hold the merge of their
    /// values, so a later quorum read never finds less than an earlier one.
    ///
    /// # Errors
    ///
    /// See [`Refused`].
    pub fn get(&mut self, now: Instant, key: Bytes, copies: Copies) -> Result<RequestId, Refused> {
        self.advance(now);
        self.request(key, None, copies)
    }

    /// Reads `key` at this many replicas, and replaces all their values by `value`. Takes two round
    /// trips. Concurrent writes may be replaced, or stay as siblings.
    ///
    /// # Errors
    ///
    /// See [`Refused`]. A full store or disk may also be found after the read, in the reply.
    pub fn put(
        &mut self,
        now: Instant,
        key: Bytes,
        value: Bytes,
        copies: Copies,
    ) -> Result<RequestId, Refused> {
        self.advance(now);
        self.request(key, Some(Write { value: Value(Some(value)), seen: None }), copies)
    }

    /// Like [`put`](Self::put), but leaves no value.
    ///
    /// # Errors
    ///
    /// See [`Refused`].
    pub fn delete(
        &mut self,
        now: Instant,
        key: Bytes,
        copies: Copies,
    ) -> Result<RequestId, Refused> {
        self.advance(now);
        self.request(key, Some(Write { value: Value(None), seen: None }), copies)
    }

    /// Replaces exactly the values that were `seen` by `value`, or deletes them. All others stay as
    /// siblings. Takes one round trip. A complete replica changes its own copy at once.
    ///
    /// The reply has the own copy after the write, which may lack siblings of other replicas.
    ///
    /// # Errors
    ///
    /// See [`Refused`].
    pub fn replace(
        &mut self,
        now: Instant,
        key: Bytes,
        value: Option<Bytes>,
        seen: Context,
        copies: Copies,
    ) -> Result<RequestId, Refused> {
        self.advance(now);
        let seen = seen.into_versions(item::position(&key)).ok_or(Refused::ForeignContext)?;
        self.request(key, Some(Write { value: Value(value), seen: Some(seen) }), copies)
    }

    /// Drops the values that are [set aside](Self::set_aside). After a crash, they may be back.
    pub fn discard_set_aside(&mut self) {
        if self.local.is_complete() {
            let ids: Vec<_> = self.local.set_aside.range(..).map(item::Item::id).collect();
            for id in ids {
                self.local.forget(Area::SetAside, id);
            }
        }
    }

    /// Returns the keys and values that only an old copy of this disk had. Requests do not find
    /// them, because they may have been deleted since. Write those again that you need.
    ///
    /// The list is empty unless the replica is [complete](Condition::Complete).
    pub fn set_aside(&self) -> impl Iterator<Item = (Bytes, Vec<Bytes>)> {
        let items = self.local.set_aside.range(..).filter(|_| self.local.is_complete());
        items.map(|item| (item.shared_key(), Found::of(Some(item)).values))
    }

    /// Returns the own copy of `key`, durable or not.
    ///
    /// A [`replace`](Self::replace) in the same command of the driver changes it without a sibling
    /// at this replica. The context must not be kept longer: after a crash, its versions may name
    /// other values.
    #[must_use]
    pub fn peek(&self, key: &[u8]) -> Found {
        Found::of(self.local.table.get(item::position(key), key).map(|slot| &slot.item))
    }

    /// Like [`peek`](Self::peek), for all keys with a value that follow `after`. Keys are ordered
    /// by their [position](Self::position), and then by their bytes.
    pub fn iter(&self, after: Option<&[u8]>) -> impl Iterator<Item = (Bytes, Found)> {
        let start = after.map_or(0, item::position);
        // `None` is less than every key.
        let items = self.local.table.range(start..);
        let items = items.skip_while(move |it| it.position == start && Some(it.key()) <= after);
        items.filter(|item| !item.is_tombstone).map(|it| (it.shared_key(), Found::of(Some(it))))
    }

    /// Returns the hash that orders `key`, for merging the pages of several replicas.
    #[must_use]
    pub fn position(key: &[u8]) -> u64 {
        item::position(key)
    }

    /// Returns the state of this replica.
    #[must_use]
    pub fn status(&self) -> Status {
        let table = &self.local.table;
        let condition = self.local.identity.condition;
        let is_awaited = |peer: &&Peer| condition == Condition::Refilling && !peer.is_copied;
        Status {
            condition,
            awaited: self.peers.iter().filter(is_awaited).map(|peer| peer.id).collect(),
            absent: self.peers.iter().filter(|it| it.is_absent()).map(|it| it.id).collect(),
            keys: table.items - table.tombstones.len(),
            tombstones: table.tombstones.len(),
            set_aside: if self.local.is_complete() { self.local.set_aside.items } else { 0 },
            hints: self.peers.iter().map(Peer::unconfirmed_writes).sum(),
            requests: self.requests.len(),
            bytes: table.bytes,
        }
    }

    /// Returns the counters of this replica.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.local.stats
    }

    fn advance(&mut self, now: Instant) {
        self.local.now = self.local.now.max(now);
    }

    fn transmit_to_all(&mut self) {
        if !self.is_outdated() {
            for index in 0..self.peers.len() {
                self.transmit(index);
            }
        }
    }
}

impl Protocol for Store {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Reply<Result<Found, Failed>>;
    type Event = Condition;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.advance(now);
        match self.peers.binary_search_by_key(&from, |peer| peer.id) {
            Ok(_) if self.is_outdated() => {}
            Ok(index) => self.receive(index, message),
            Err(_) => self.local.stats.ignored_messages += 1,
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.advance(now);
        self.local.outputs.handle_persisted(write);
        self.local.log.handle_persisted(write);
        for peer in &mut self.peers {
            peer.release(write);
        }
        self.finish_synced();

        // Begin at any peer, so that a busy one does not take all the room on a slow disk.
        let count = self.peers.len();
        let first = usize::from(self.random.next_u64().to_le_bytes()[0]);
        for index in first..first + count {
            self.read(index % count);
        }
        self.local.compact();
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        self.advance(now);
        self.local.is_disk_full = is_full;
    }

    fn first_needed(&self) -> WriteId {
        self.local.log.first_needed()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
        let now = self.local.now;
        if self.poll_timeout().is_none_or(|deadline| deadline > now) {
            return;
        }

        self.expire_requests();
        if self.exchange_at <= now {
            self.exchange_at = now + self.local.config.exchange_interval;
            self.end_interval();
            self.pruned.end_interval();
            self.begin_exchange();
            self.begin_sweep(Bound::Unbounded);
        }
        self.transmit_to_all();
    }

    /// Messages are made last, so that all requests since the last call share them.
    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        if !self.local.outputs.is_ready() {
            self.transmit_to_all();
        }
        self.local.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        if self.is_outdated() {
            return None;
        }
        let links = self.peers.iter().filter_map(|peer| peer.link.deadline());
        links.chain(self.requests.deadline()).chain([self.exchange_at]).min()
    }
}
