//! The core of a leaderless replica. This file has the basic commands and the driver's entry
//! points, and the submodules implement the protocol:
//!
//! - `requests`: quorum reads and writes, and read repair. `quorum` counts their copies.
//! - `scans` and `paxos`: ordered reads, and Paxos on a key.
//! - `moves`: adopting layouts, and copying keys to new replicas.
//! - `versions`: creating and merging versions, which `local` persists.
//! - `sessions`: dispatching messages. `peer` has the queues and hints for each peer.
//! - `exchange`: anti-entropy.
//! - `sweep` and `pruning`: removing tombstones and obsolete writer ids.
//! - `epochs` and `quarantine`: detecting a rolled-back disk, and recovering from it.

mod epochs;
mod exchange;
mod local;
mod moves;
mod paxos;
mod peer;
mod pruning;
mod quarantine;
mod quorum;
mod requests;
mod scans;
mod sessions;
mod sweep;
mod versions;

use std::convert::Infallible;
use std::ops::Bound;
use std::sync::Arc;

use quorate_core::{
    Bytes, FetchId, Instant, NodeId, OutputOf, Protocol, Reply, RequestId, SplitMix64, WriteId,
};

use self::epochs::OwnEpoch;
use self::local::Local;
use self::peer::Peer;
use self::pruning::Pruned;
use self::quarantine::Quarantine;
use self::requests::Requests;
use self::scans::Scans;
use self::sweep::Sweep;
use self::versions::Write;
use super::item::{self, Value};
use super::record::Area;
use super::{
    Condition, Config, ConfigError, Context, Failed, Found, Layout, Message, Record, Refused, Scan,
    Stats, Status,
};
use crate::Copies;

/// One replica of a key-value store without a leader. The [module](super) describes the protocol.
///
/// Each request that is not refused at once ends with one [`Reply`]. Run the core with
/// `quorate_transport::drive`, `Callers` and a `quorate_wal::RecordStore`, or take
/// `quorate::replication::Store`.
///
/// Source: `DeCandia` et al., "Dynamo" (2007), section 4; Attiya, Bar-Noy and Dolev, "Sharing
/// Memory Robustly in Message-Passing Systems" (1995).
///
/// # Invariants
///
/// - A version appears in a message or reply only after it is durable on this replica.
/// - Every version in a reply is durable, or superseded, on the requested number of replicas.
/// - A replica with a new disk counts toward quorums only after it has copied from all others.
/// - No version is created twice, even if two runs start from the same disk.
/// - A tombstone is dropped only when no disk and no open session has a value that it deleted.
/// - Both ends of a session have the same durable layout.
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
    /// Sorted by id. The submodules refer to a peer by its position here, the `peer_index`.
    peers: Vec<Peer>,
    requests: Requests,
    scans: Scans,
    sweep: Sweep,
    pruned: Pruned,
    quarantine: Quarantine,
    epoch: OwnEpoch,
    /// The write that makes the keys of the last move durable.
    copied_write: WriteId,
    /// The newest layout that has arrived while the disk was full.
    deferred_layout: Option<Arc<Layout>>,
    /// The highest round that this run has prepared, in any key.
    last_round: u64,
    random: SplitMix64,
    /// When the next anti-entropy exchange begins.
    exchange_at: Instant,
    /// The index of the peer with which the last exchange began.
    last_compared: usize,
}

impl Store {
    /// Restores a replica from its durable `records`, oldest first. Without any, it
    /// [rebuilds](Condition::Refilling).
    ///
    /// Pass a new random `seed` at each start. With a reused seed, a message from before the
    /// restart may be mistaken for a new one, and a rolled-back log may reuse versions.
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
        let epoch = local.identity.own_epoch();

        let mut random = SplitMix64::new(seed);
        // Mix in the local state and the time, in case the caller reuses a seed.
        let sum = local.table.range(..).map(|item| item.digest).fold(0, u64::wrapping_add);
        for number in [config.id.0, epoch, sum, now.as_nanos()] {
            random = SplitMix64::new(random.next_u64() ^ number);
        }

        let mut store = Self {
            peers: Vec::new(),
            requests: Requests::default(),
            scans: Scans::default(),
            sweep: Sweep::default(),
            pruned: Pruned::default(),
            quarantine: Quarantine::default(),
            epoch: OwnEpoch {
                write: local.log.last_write(),
                is_due: true,
                has_changes: false,
                has_later_changes: false,
            },
            copied_write: WriteId(0),
            deferred_layout: None,
            last_round: 0,
            random,
            exchange_at: now + config.exchange_interval,
            last_compared: 0,
            local,
        };
        store.connect_peers();

        // The disk may have been rolled back, so the previous writer id may have higher counters
        // than the log shows.
        store.rename_writer();
        if store.local.is_quarantined() && !store.is_outdated() {
            store.local.stats.rollbacks += 1;
            store.begin_quarantine();
        }
        store.end_rebuild_if_copied();
        store.continue_move();
        store.local.compact();
        Ok(store)
    }

    /// Reads `key` from the given number of replicas. The reply waits until that many replicas hold
    /// the merged result, so a later quorum read never returns an older state.
    ///
    /// # Errors
    ///
    /// See [`Refused`].
    pub fn get(&mut self, now: Instant, key: Bytes, copies: Copies) -> Result<RequestId, Refused> {
        self.update_clock(now);
        self.request(key, None, copies)
    }

    /// Reads `key` from the given number of replicas, and replaces all values found with `value`.
    /// Takes two round trips. Concurrent writes may be replaced, or remain as siblings.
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
        self.update_clock(now);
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
        self.update_clock(now);
        self.request(key, Some(Write { value: Value(None), seen: None }), copies)
    }

    /// Replaces exactly the values that were `seen` by `value`, or deletes them. All others stay as
    /// siblings. Takes one round trip. A complete replica changes its own copy at once.
    ///
    /// The reply has the local copy after the write, which may lack siblings of other replicas.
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
        self.update_clock(now);
        let seen = seen.into_versions(item::position(&key)).ok_or(Refused::ForeignContext)?;
        self.request(key, Some(Write { value: Value(value), seen: Some(seen) }), copies)
    }

    /// Drops the values that are [set aside](Self::set_aside). They may reappear after a crash.
    pub fn discard_set_aside(&mut self) {
        if self.local.is_set_aside_final() {
            let ids: Vec<_> = self.local.set_aside.range(..).map(item::Item::id).collect();
            for id in ids {
                self.local.forget(Area::SetAside, id);
            }
        }
    }

    /// Returns the values that were on this disk after a rollback, but that no peer has. Requests
    /// do not see them, because they may have been deleted. Write any that you need again.
    ///
    /// The list is empty unless the replica is [complete](Condition::Complete) or has left.
    pub fn set_aside(&self) -> impl Iterator<Item = (Bytes, Vec<Bytes>)> {
        let items = self.local.set_aside.range(..).filter(|_| self.local.is_set_aside_final());
        items.map(|item| (item.shared_key(), Found::of(Some(item)).values))
    }

    /// Returns the local copy of `key`, durable or not.
    ///
    /// Passing the result to [`replace`](Self::replace) within the same driver command updates the
    /// key without creating a local sibling. Do not keep the context any longer, because its
    /// versions may not survive a crash.
    #[must_use]
    pub fn peek(&self, key: &[u8]) -> Found {
        Found::of(self.local.table.get(item::position(key), key).map(|slot| &slot.item))
    }

    /// Like [`peek`](Self::peek), without the versions that may stem from a rolled-back disk.
    ///
    /// Until all replicas of `key` have checked this disk since its start, only the latest writes
    /// of this node are certain. Base a merge on this result: a deleted value that is copied into a
    /// new version would survive the repair of the rollback.
    #[must_use]
    pub fn peek_trusted(&self, key: &[u8]) -> Found {
        let identity = &self.local.identity;
        let replicas = self.local.layout.current().replicas(key);
        if identity.evidence.unmet.keys().all(|peer| !replicas.contains(peer)) {
            return self.peek(key);
        }

        let own = self.local.table.get(item::position(key), key).and_then(|slot| {
            let mut siblings = slot.item.siblings();
            siblings.retain(|writer, _, values| *writer == identity.writer && !values.is_empty());
            (!siblings.is_empty()).then(|| item::Item::new(&slot.item.shared_key(), &siblings))
        });
        Found::of(own.as_ref())
    }

    /// Like [`peek`](Self::peek), for all keys with a value that follow `after`. Keys are ordered
    /// by their [position](Self::position), and then by their bytes.
    pub fn iter(&self, after: Option<&[u8]>) -> impl Iterator<Item = (Bytes, Found)> {
        let start = after.map_or(0, item::position);

        // Keys may share a position, so skip those up to `after`. `None` is less than every key.
        self.local
            .table
            .range(start..)
            .skip_while(move |item| item.position == start && Some(item.key()) <= after)
            .filter(|item| !item.is_tombstone)
            .map(|item| (item.shared_key(), Found::of(Some(item))))
    }

    /// Like [`peek`](Self::peek), for all keys with a value in the range and the order of `scan`.
    /// Its limit is ignored.
    pub fn peek_range<'a>(&'a self, scan: &Scan) -> impl Iterator<Item = (Bytes, Found)> + use<'a> {
        let items = self.local.table.scan(scan).map(|slot| &slot.item);
        items
            .filter(|item| !item.is_tombstone)
            .map(|item| (item.shared_key(), Found::of(Some(item))))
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
        let is_awaited = |peer: &&Peer| match condition {
            Condition::Refilling => !peer.is_copied,
            _ => self.must_copy() && !peer.is_copied_for_move,
        };
        Status {
            condition,
            awaited: self.peers.iter().filter(is_awaited).map(|peer| peer.id).collect(),
            absent: self.peers.iter().filter(|peer| peer.is_absent()).map(|peer| peer.id).collect(),
            layout: self.local.layout.version(),
            uncopied: self.uncopied(),
            keys: table.items - table.tombstones.len(),
            tombstones: table.tombstones.len(),
            set_aside: if self.local.is_set_aside_final() { self.local.set_aside.items } else { 0 },
            hints: self.peers.iter().map(Peer::unconfirmed_writes).sum(),
            requests: self.requests.len() + self.scans.len(),
            bytes: table.bytes,
        }
    }

    /// Returns the counters of this replica.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.local.stats
    }

    fn update_clock(&mut self, now: Instant) {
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
        self.update_clock(now);
        // An outdated replica must not spread its rolled-back data.
        if self.is_outdated() {
            return;
        }

        let is_handled = self.handle_layout_message(from, &message);
        if !is_handled {
            match self.peers.binary_search_by_key(&from, |peer| peer.id) {
                Ok(index) => self.receive(index, message),
                Err(_) => self.reject_unknown_node(from, &message),
            }
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.update_clock(now);
        self.local.outputs.handle_persisted(write);
        self.local.log.handle_persisted(write);
        for peer in &mut self.peers {
            peer.release(write);
        }
        self.finish_synced();
        self.finish_synced_scans();

        // The sync has made room for more incoming items. Start at a random peer, so that a busy
        // one cannot starve the others when the disk is slow.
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
        self.update_clock(now);
        self.local.is_disk_full = is_full;
        if let Some(layout) = self.deferred_layout.take() {
            self.adopt(layout);
        }
    }

    fn first_needed(&self) -> WriteId {
        self.local.log.first_needed()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.update_clock(now);
        let now = self.local.now;
        if self.poll_timeout().is_none_or(|deadline| deadline > now) {
            return;
        }

        self.expire_requests();
        self.expire_scans();
        // The source of a move may have stalled.
        self.continue_move();
        if self.exchange_at <= now {
            self.exchange_at = now + self.local.config.exchange_interval;
            self.end_interval();
            self.pruned.end_interval();
            self.begin_exchange();
            self.begin_sweep(Bound::Unbounded);
        }
        self.transmit_to_all();
    }

    /// Builds messages only when no other output is ready, so that requests are batched.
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
        let requests = self.requests.deadline().into_iter().chain(self.scans.deadline());
        links.chain(requests).chain([self.exchange_at]).min()
    }
}
