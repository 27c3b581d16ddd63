//! Many Raft groups in one process, with one log and one connection for each peer.
//!
//! Start with [`Groups`]. `GroupStore` of `quorate-raft-store` is its storage, and
//! `quorate-shards` builds a whole sharded service on both.

mod config;
mod doubt;
mod links;
mod message;
mod output;
mod replica_id;
mod sleep;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_core::{
    Deadlines, FetchId, Instant, NodeId, Output, OutputOf, Outputs, Protocol, SplitMix64, WriteId,
};

use self::doubt::Inquiry;
use self::links::Links;
use self::message::{Body, Letter};
use crate::raft::{self, Raft};

pub use config::Config;
pub use message::Message;
pub use output::{OfReplica, Record};
pub use replica_id::ReplicaId;

/// The replicas that one node has of many Raft groups, as one [`Protocol`].
///
/// ```text
/// replica 1 --+             +--> one frame for each other node
/// replica 2 --+-- in turns -+--> one log, and so one sync
/// replica 3   asleep        +--> deliveries, with the name of their replica
/// ```
///
/// An idle group *sleeps*: it has no timers and sends nothing. Instead, nodes whose disks work
/// exchange one heartbeat (a *beat*) per interval, so any number of idle groups costs as much as
/// one. A request or a message wakes a replica. A follower also wakes when the beats of its
/// leader's node stop or change, so failover needs no request. A leader watches the nodes of its
/// members in the same way. A lost message costs at most an election.
///
/// After a long sleep, the first lease read takes a round trip, and a stale read may be refused.
/// All groups run in one task, so a single processor limits the message rate of a node.
///
/// Source: Taft et al., "`CockroachDB`: The Resilient Geo-Distributed SQL Database" (2020), section
/// 7.1.1.
///
/// # Invariants
///
/// - A message never creates a replica.
/// - A follower sleeps only while it hears beats from the leader that put it to sleep, and that
///   leader has not restarted.
/// - Beats extend no lease, and make no state recent for a stale read.
///
/// # Examples
///
/// A node with 100 groups, of which it is the only member:
///
/// ```
/// use quorate_consensus::groups::{Config, Groups, ReplicaId};
/// use quorate_consensus::raft::{self, Raft};
/// use quorate_consensus::{Instant, Membership, Protocol as _};
/// use quorate_core::Output;
///
/// let mut now = Instant::default();
/// let mut groups = Groups::new(Config::new(1), 42, now);
/// for number in 0..100 {
///     let member = ReplicaId { node: 1, number }.member();
///     let config = raft::Config::new(member);
///     groups.insert(now, Raft::new(config, Membership::of([member]), member.0, now)?);
/// }
///
/// // The work of a driver. Each group elects its leader, and falls asleep.
/// while groups.stats().sleeping < 100 {
///     now = groups.poll_timeout().expect("a beat is always due");
///     groups.handle_timeout(now);
///     while let Some(output) = groups.poll_output() {
///         if let Output::Persist { write, .. } = output {
///             groups.handle_persisted(now, write);
///         }
///     }
/// }
///
/// let raft = groups.get_mut(now, ReplicaId { node: 1, number: 7 }).expect("it was inserted");
/// raft.propose(now, "x=1".into())?;
/// assert!(matches!(groups.poll_output(), Some(Output::Persist { .. })));
/// assert_eq!(groups.stats().sleeping, 99);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "Multi-Raft")]
#[derive(Clone, Debug, PartialEq)]
pub struct Groups {
    config: Config,
    random: SplitMix64,
    /// Identifies this start of the node.
    start: u64,
    started_at: Instant,
    now: Instant,
    next_beat_at: Instant,
    /// By their numbers.
    replicas: BTreeMap<u32, Box<Replica>>,
    sleeping: usize,
    /// The replicas that may have outputs.
    turns: VecDeque<u32>,
    timeouts: Deadlines<u32>,
    links: Links,
    inquiries: BTreeMap<u32, Inquiry>,
    /// The writes that are not durable, oldest first.
    writes: VecDeque<Write>,
    unpersisted_bytes: usize,
    is_disk_full: bool,
    /// The replica of each open fetch, and the id that its core uses.
    fetches: BTreeMap<FetchId, (u32, FetchId)>,
    dropped: u64,
    outputs: Outputs<OutputOf<Self>>,
}

/// The counters of [`Groups`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Stats {
    /// The replicas of this node.
    pub replicas: usize,
    /// The replicas that sleep.
    pub sleeping: usize,
    /// The replicas that are [in doubt](Raft::doubt). At 0, the doubt of the storage may end.
    pub in_doubt: usize,
    /// The messages for replicas that this node lacks, or above a limit.
    pub dropped: u64,
}

#[derive(Clone, Debug, PartialEq)]
struct Replica {
    raft: Raft,
    /// The leader, while the replica sleeps.
    sleeps_under: Option<NodeId>,
    /// The last time at which it had more work than heartbeats.
    active_at: Instant,
    /// Its entry in `timeouts`. It may be early, because most messages postpone the deadline.
    timeout_at: Option<Instant>,
    is_queued: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Write {
    shared: WriteId,
    /// `None` if the replica was removed.
    number: Option<u32>,
    own: WriteId,
    bytes: usize,
    at: Instant,
}

impl Groups {
    /// Makes a node without replicas. `seed` must differ for each start.
    #[must_use]
    pub fn new(config: Config, seed: u64, now: Instant) -> Self {
        let mut random = SplitMix64::new(seed);
        Self {
            config,
            start: random.next_u64(),
            random,
            started_at: now,
            now,
            next_beat_at: now,
            replicas: BTreeMap::new(),
            sleeping: 0,
            turns: VecDeque::new(),
            timeouts: Deadlines::new(),
            links: Links::default(),
            inquiries: BTreeMap::new(),
            writes: VecDeque::new(),
            unpersisted_bytes: 0,
            is_disk_full: false,
            fetches: BTreeMap::new(),
            dropped: 0,
            outputs: Outputs::default(),
        }
    }

    /// Adds a new or restored core, whose ids come from [`ReplicaId::member`]. After a restart, add
    /// all cores before the first message. For a core [in doubt](Raft::doubt), this node asks the
    /// other voters, and sets the floor.
    ///
    /// # Panics
    ///
    /// If the replica belongs to another node, or exists already.
    pub fn insert(&mut self, now: Instant, mut raft: Raft) {
        self.observe(now);
        let id = ReplicaId::of(raft.status().id);
        assert!(id.node == self.config.node, "{id} is no replica of n{}", self.config.node);
        assert!(self.get(id).is_none(), "{id} exists already");
        if raft.status().is_in_doubt {
            self.inquiries.insert(id.number, Inquiry::new(&raft, self.random.next_u64()));
        }
        for member in raft.membership().nodes() {
            self.watch(ReplicaId::of(member).node);
        }
        raft.handle_storage_full(now, self.is_disk_full);
        let mut replica = Replica {
            raft,
            sleeps_under: None,
            active_at: now,
            timeout_at: None,
            is_queued: false,
        };
        replica.queue(id.number, &mut self.turns);
        self.replicas.insert(id.number, Box::new(replica));
    }

    /// Ends `replica`, if it runs, and lets the storage drop its records. Its group must have
    /// committed a membership without it, and its id must never be inserted again.
    pub fn remove(&mut self, replica: ReplicaId) {
        if replica.node != self.config.node {
            return;
        }
        if let Some(removed) = self.replicas.remove(&replica.number) {
            self.sleeping -= usize::from(removed.sleeps_under.is_some());
        }
        self.timeouts.remove(&replica.number);
        self.fetches.retain(|_, (number, _)| *number != replica.number);
        for write in &mut self.writes {
            write.number.take_if(|number| *number == replica.number);
        }
        self.outputs.persist(Record::Removed(replica));
    }

    /// Returns the core of `replica` for its commands. Proposals and reads wake it if necessary,
    /// and snapshots do not. Never call its methods of [`Protocol`].
    pub fn get_mut(&mut self, now: Instant, replica: ReplicaId) -> Option<&mut Raft> {
        self.observe(now);
        let found =
            self.replicas.get_mut(&replica.number).filter(|_| replica.node == self.config.node)?;
        found.queue(replica.number, &mut self.turns);
        Some(&mut found.raft)
    }

    /// Exchanges beats with `node`, even if it shares no group with this one.
    #[doc(hidden)]
    pub fn watch(&mut self, node: u32) {
        if node != self.config.node {
            self.links.nodes.entry(node).or_default();
        }
    }

    /// Stops the beats to a node that has left, until a message concerns it again.
    #[doc(hidden)]
    pub fn forget(&mut self, node: u32) {
        if self.links.nodes.contains_key(&node) {
            self.wake_for(node);
            self.links.nodes.remove(&node);
        }
    }

    /// Returns the core of `replica`.
    #[must_use]
    pub fn get(&self, replica: ReplicaId) -> Option<&Raft> {
        let found = self.replicas.get(&replica.number);
        found.filter(|_| replica.node == self.config.node).map(|found| &found.raft)
    }

    /// Returns all replicas, in the order of their numbers.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, &Raft)> {
        self.replicas.iter().map(|(number, replica)| (self.id_of(*number), &replica.raft))
    }

    /// Returns the time of the last beat of `node`, or that of this start if there was none.
    #[doc(hidden)]
    #[must_use]
    pub fn heard_at(&self, node: u32) -> Instant {
        self.links.nodes.get(&node).map_or(self.started_at, |it| it.beat_at.max(self.started_at))
    }

    /// Returns whether so many writes wait for the disk that new proposals should be refused.
    #[must_use]
    pub const fn is_busy(&self) -> bool {
        self.unpersisted_bytes > self.config.max_unpersisted_bytes
    }

    /// Returns the counters. Takes O(1) time.
    #[must_use]
    pub fn stats(&self) -> Stats {
        Stats {
            replicas: self.replicas.len(),
            sleeping: self.sleeping,
            in_doubt: self.inquiries.len(),
            dropped: self.dropped,
        }
    }

    fn observe(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    const fn id_of(&self, number: u32) -> ReplicaId {
        ReplicaId { node: self.config.node, number }
    }

    fn is_disk_working(&self) -> bool {
        // A core hands over after the same time.
        let patience = self.config.silent_after.saturating_mul(4);
        !self.is_disk_full && self.writes.front().is_none_or(|write| self.now < write.at + patience)
    }

    fn handle_letter(&mut self, node: u32, start: u64, letter: Letter) {
        let from = ReplicaId { node, number: letter.from };
        match letter.body {
            body if self.is_busy() && body.payload_bytes() > 0 => self.dropped += 1,
            Body::Raft(message) => self.handle_raft_message(from.member(), letter.to, message),
            Body::Sleep { last } => self.handle_sleep(from, start, letter.to, last),
            Body::Wake => self.wake_by(from.member(), letter.to),
            Body::Ask { round } => self.handle_ask(from, letter.to, round),
            Body::Tell { round, log } => self.handle_tell(from.member(), letter.to, round, log),
        }
    }

    fn handle_raft_message(&mut self, from: NodeId, number: u32, message: raft::Message) {
        // On a slow link, such a reply is always in transit when the leader falls asleep.
        let is_work = !matches!(message.body, raft::Body::HeartbeatReply { .. });
        if is_work && self.sleeping > 0 {
            self.wake_by(from, number);
        }
        let Some(replica) = self.replicas.get_mut(&number) else {
            self.dropped += 1;
            return;
        };
        if let Some(inquiry) = self.inquiries.get_mut(&number) {
            inquiry.caller = Some(from);
        }
        if matches!(message.body, raft::Body::ReadRequest(_) | raft::Body::VoteRequest { .. }) {
            replica.active_at = self.now;
        }
        replica.raft.handle_message(self.now, from, message);
        replica.queue(number, &mut self.turns);
    }

    /// Takes the outputs of one core, up to its next delivery.
    fn take_turn(&mut self, number: u32) {
        let id = self.id_of(number);
        let cached_bytes = self.config.cached_bytes / (self.replicas.len() - self.sleeping).max(1);
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        replica.is_queued = false;
        while let Some(output) = replica.raft.poll_output() {
            match output {
                Output::Send { to, message } => {
                    self.links.send(id, ReplicaId::of(to), Body::Raft(message));
                }
                Output::Persist { write: own, record } => {
                    let record = Record::Raft { replica: id, record };
                    let bytes = record.cost_bytes();
                    let shared = self.outputs.persist(record);
                    self.unpersisted_bytes += bytes;
                    self.writes.push_back(Write {
                        shared,
                        number: Some(number),
                        own,
                        bytes,
                        at: self.now,
                    });
                }
                Output::Fetch { fetch, query } => {
                    self.fetches.insert(
                        self.outputs.fetch(OfReplica { replica: id, output: query }),
                        (number, fetch),
                    );
                }
                Output::Event(event) => {
                    self.outputs.event(OfReplica { replica: id, output: event });
                }
                Output::Deliver(delivery) => {
                    self.outputs.deliver(OfReplica { replica: id, output: delivery });
                    replica.active_at = self.now;
                    replica.queue(number, &mut self.turns);
                    return;
                }
            }
        }
        replica.raft.trim_cache(cached_bytes);
        if replica.sleeps_under.is_none() {
            // A replica that cannot campaign has no deadline, but may have to wake others.
            let latest = self.now + self.config.silent_after.max(INTERVAL_MIN);
            let at = replica.raft.poll_timeout().unwrap_or(latest);
            if replica.timeout_at.is_none_or(|known| at < known) {
                replica.timeout_at = Some(at);
                self.timeouts.set(number, at);
            }
        } else if replica.raft.is_idle() && replica.raft.status().leader == replica.sleeps_under {
            replica.raft.shrink();
        } else {
            self.wake_by(id.member(), number);
        }
    }
}

impl Replica {
    fn queue(&mut self, number: u32, turns: &mut VecDeque<u32>) {
        if !self.is_queued {
            self.is_queued = true;
            turns.push_back(number);
        }
    }
}

impl Protocol for Groups {
    type Message = Message;
    type Record = Record;
    type Query = OfReplica<raft::Query>;
    type Answer = raft::Answer;
    type Delivery = OfReplica<raft::Delivery>;
    type Event = OfReplica<raft::Event>;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.observe(now);
        let nodes = &self.links.nodes;
        let has_room = |node: &u32| nodes.len() < self.config.max_nodes || nodes.contains_key(node);
        let node = u32::try_from(from.0).ok().filter(|node| *node != self.config.node);
        let Some(node) = node.filter(has_room) else {
            self.dropped += 1;
            return;
        };
        if message.is_beat {
            self.handle_heartbeat(node, message.start);
        }
        for letter in message.letters {
            self.handle_letter(node, message.start, letter);
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.observe(now);
        self.outputs.handle_persisted(write);
        while let Some(&Write { shared, number, own, bytes, .. }) = self.writes.front()
            && shared <= write
        {
            self.writes.pop_front();
            self.unpersisted_bytes -= bytes;
            if let Some(raft) = number.and_then(|number| self.get_mut(now, self.id_of(number))) {
                raft.handle_persisted(now, own);
            }
        }
    }

    fn handle_fetched(&mut self, now: Instant, fetch: FetchId, answer: raft::Answer) {
        if let Some((number, own)) = self.fetches.remove(&fetch)
            && let Some(raft) = self.get_mut(now, self.id_of(number))
        {
            raft.handle_fetched(now, own, answer);
        }
    }

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        self.observe(now);
        self.is_disk_full = is_full;
        for (number, replica) in &mut self.replicas {
            replica.raft.handle_storage_full(now, is_full);
            replica.queue(*number, &mut self.turns);
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.observe(now);
        if self.next_beat_at <= self.now {
            self.next_beat_at = self.now + self.config.beat_interval.max(INTERVAL_MIN);
            self.links.beat();
            self.notice_silence();
            self.continue_inquiries();
        }
        while let Some(number) = self.timeouts.pop_due(self.now) {
            self.handle_replica_timeout(number);
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        while !self.outputs.is_ready()
            && !self.links.has_full_frame()
            && let Some(number) = self.turns.pop_front()
        {
            self.take_turn(number);
        }
        self.outputs.poll().or_else(|| {
            let (node, letters) = self.links.take_frame()?;
            let message = Message { start: self.start, is_beat: self.is_disk_working(), letters };
            Some(Output::Send { to: NodeId(node.into()), message })
        })
    }

    fn poll_timeout(&self) -> Option<Instant> {
        // Deadlines are rounded up, so that the heartbeats of many groups share their frames.
        let step = u64::try_from(self.config.beat_interval.as_nanos() / 16).unwrap_or(1).max(1);
        let rounded =
            self.timeouts.earliest().and_then(|at| at.as_nanos().checked_next_multiple_of(step));
        Some(rounded.map_or(self.next_beat_at, |at| Instant::from_nanos(at).min(self.next_beat_at)))
    }
}

/// Shorter intervals would keep a driver busy.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
