//! The side of a node that has partitions: it carries out the orders of a mover, and decides which
//! writes the node may accept.
//!
//! ```text
//! (none) -Copy-> copying -Finish, reached()-> complete -Serve-> serving -Fence-> fenced
//!                   |                            |                                 |
//!                   +---------------------------Drop-------------------------------+
//! ```
//!
//! Within an epoch, orders are carried out only in this order, and the epochs of a partition only
//! increase. Orders may therefore be late, repeated or reordered: those that would lead back are
//! ignored.

mod lease;
mod record;
mod refusal;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use quorate_core::{FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, WriteId};

use self::lease::Lease;
pub use self::record::Record;
pub use self::refusal::Refusal;
use crate::PartitionId;
use crate::mover::{Message, Order, Stats, Task};

/// Carries out the orders of a [`Mover`](crate::Mover), and decides which writes a node may accept.
///
/// Call [`check`](Self::check) before every write, and carry out each [`Task`] that is delivered.
/// At most one node then accepts writes of a partition at any time.
///
/// # Invariants
///
/// - The epoch of a partition never decreases, and no order of an epoch is followed by an earlier
///   one. This also holds across restarts.
/// - Every task that is reported to the mover is durable.
///
/// # Leases
///
/// With [`Config::serve_lease`], a host serves only for that time after it last heard from the
/// mover.
///
/// ```text
/// mover   Greeting          writes its term   Renewed            may let another node serve
///             \             /                    \                           |
/// host         `--> Ask ---'                      `--> serves       | stops  |
///                   |<------------------- lease ------------------->|        |
///                                                |<----- lease + 10 % ------>|
/// ```
///
/// The lease of the host begins with its request, and that of the mover with its answer. The host
/// therefore stops before the mover lets another node serve.
///
/// Source: Gray and Cheriton, "Leases" (SOSP 1989).
///
/// # Examples
///
/// A new host refuses all writes. In the example of [`Mover`](crate::Mover), it gets a partition.
///
/// ```
/// use quorate_partitioning::host::{Config, Refusal};
/// use quorate_partitioning::quorate_core::Instant;
/// use quorate_partitioning::{PartitionHost, PartitionId};
///
/// let now = Instant::default();
/// let seed = 42; // must be different at each start
/// let host = PartitionHost::new(Config::new(64), [], seed, now);
///
/// // Before every write, check the epoch that the client sent.
/// let checked = host.check(now, PartitionId(7), 1);
/// assert_eq!(checked, Err(Refusal::Elsewhere { owner: None }));
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionHost {
    config: Config,
    /// The greatest known term.
    term: u64,
    /// The node of the mover with that term.
    controller: Option<NodeId>,
    /// Whether the record of `controller` may not have been written.
    is_controller_lost: bool,
    partitions: BTreeMap<PartitionId, Hosted>,
    lease: Option<Lease>,
    outputs: Outputs<OutputOf<Self>>,
    last_write: WriteId,
    stats: Stats,
    now: Instant,
}

/// The state of a partition on this node.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Hosted {
    /// The last task. It counts once `write` is durable.
    task: Task,
    /// The write of the record of `task`.
    write: WriteId,
    /// Whether that write has failed.
    is_lost: bool,
    /// The lag of the copy, or the position at which writes end.
    progress: Option<u64>,
    /// The order to finish, while the application carries it out.
    finish: Option<Task>,
}

/// Settings of a [`PartitionHost`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Config {
    /// The number of partitions. Orders for others are ignored.
    pub partitions: u32,
    /// The time for which the host may serve after it last heard from the mover. `None`: for ever.
    /// Default: `None`.
    ///
    /// It must be the same as in [`mover::Config`](crate::mover::Config). Without a lease, the
    /// partitions of an unreachable node cannot move until the node is reachable again. With a
    /// lease, callers of [`PartitionHost::copied`] have an additional duty.
    pub serve_lease: Option<Duration>,
    /// The maximum number of waiting outputs. While it is reached, messages are dropped. Default:
    /// 8,192.
    pub max_outputs: usize,
}

impl Config {
    /// Returns the default settings for this number of partitions.
    #[must_use]
    pub const fn new(partitions: u32) -> Self {
        Self { partitions, serve_lease: None, max_outputs: 8192 }
    }
}

impl PartitionHost {
    /// Makes a host that continues from its `records`. Without records, it has no partitions.
    ///
    /// `seed` must be different at each start, so that a late message cannot renew a lease of the
    /// new run. Takes O(records) time.
    #[must_use]
    pub fn new(
        config: Config,
        records: impl IntoIterator<Item = Record>,
        seed: u64,
        now: Instant,
    ) -> Self {
        let lease = config.serve_lease.map(|duration| Lease::new(duration, seed));
        let mut host = Self {
            config,
            term: 0,
            controller: None,
            is_controller_lost: false,
            partitions: BTreeMap::new(),
            lease,
            outputs: Outputs::default(),
            last_write: WriteId(0),
            stats: Stats::default(),
            now,
        };
        for record in records {
            match record {
                Record::Controller { term, node } => {
                    host.term = term;
                    host.controller = Some(node);
                }
                Record::Done(task) => {
                    host.partitions.insert(task.partition, Hosted::new(task, WriteId(0)));
                }
            }
        }
        for hosted in host.partitions.values() {
            host.outputs.deliver(hosted.task);
        }
        host
    }

    /// Checks that this node may accept a write of `partition` now. `epoch` is the epoch that the
    /// client knows. Takes O(log partitions) time.
    ///
    /// With a lease, the process may be paused between this call and the write. Check again after
    /// the write, and before it is acknowledged.
    ///
    /// # Errors
    ///
    /// [`Refusal`], which tells the client where or when to try again.
    pub fn check(&self, now: Instant, partition: PartitionId, epoch: u64) -> Result<(), Refusal> {
        match self.epoch(now, partition)? {
            current if current == epoch => Ok(()),
            current => Err(Refusal::Epoch { current, found: epoch }),
        }
    }

    /// Returns the epoch in which this node serves `partition` now. Takes O(log partitions) time.
    ///
    /// # Errors
    ///
    /// [`Refusal`], if the node does not serve the partition now.
    pub fn epoch(&self, now: Instant, partition: PartitionId) -> Result<u64, Refusal> {
        let hosted = self.partitions.get(&partition).ok_or(Refusal::Elsewhere { owner: None })?;
        match hosted.task.order {
            Order::Drop { owner } => return Err(Refusal::Elsewhere { owner: Some(owner) }),
            Order::Fence { to } => return Err(Refusal::Moving { to }),
            Order::Copy { source } => return Err(Refusal::Elsewhere { owner: Some(source) }),
            Order::Finish { .. } => return Err(Refusal::NotReady),
            Order::Serve => {}
        }
        if hosted.is_lost || !self.outputs.is_durable(hosted.write) {
            return Err(Refusal::NotReady);
        }
        match &self.lease {
            Some(lease) if lease.until <= Some(now.max(self.now)) => Err(Refusal::NoLease),
            _ => Ok(hosted.task.epoch),
        }
    }

    /// Returns the last task for `partition`, or `None` if there was none. Its record may not be
    /// durable yet.
    #[must_use]
    pub fn last(&self, partition: PartitionId) -> Option<Task> {
        self.partitions.get(&partition).map(|hosted| hosted.task)
    }

    /// Reports the `lag` of the copy of `partition`, after [`Order::Copy`]. The application chooses
    /// the unit, for example writes.
    ///
    /// Each call sends a message. The mover aborts the move if the lag does not change for its
    /// [`copy_timeout`](crate::mover::Config::copy_timeout).
    ///
    /// With a [`serve_lease`](Config::serve_lease), report a lag of 0 only under two conditions,
    /// because the move may then continue without the source:
    ///
    /// - This node has every write that the source has acknowledged, and all are durable.
    /// - From now on, the source acknowledges a write only after this node has made it durable.
    pub fn copied(&mut self, now: Instant, partition: PartitionId, epoch: u64, lag: u64) {
        self.set_progress(now, partition, epoch, Order::COPY, lag);
    }

    /// Reports that all accepted writes of `partition` are complete, after [`Order::Fence`].
    /// `position` is the end of the last one, in a unit of the application.
    pub fn drained(&mut self, now: Instant, partition: PartitionId, epoch: u64, position: u64) {
        self.set_progress(now, partition, epoch, Order::FENCE, position);
    }

    /// Reports that the copy of `partition` is complete and durable up to the position of
    /// [`Order::Finish`].
    pub fn reached(&mut self, now: Instant, partition: PartitionId, epoch: u64) {
        self.now = self.now.max(now);
        let hosted = self.partitions.get(&partition).filter(|hosted| hosted.task.epoch == epoch);
        match hosted.and_then(|hosted| hosted.finish) {
            Some(task) => {
                self.carry_out(task);
                self.report(partition);
            }
            None => self.stats.ignored_stale += 1,
        }
    }

    /// Handles the failure of all writes that were not reported durable.
    ///
    /// Partitions whose last record was among them are not served until the mover repeats its
    /// order.
    pub fn writes_failed(&mut self, now: Instant) {
        self.now = self.now.max(now);
        for hosted in self.partitions.values_mut() {
            hosted.is_lost |= !self.outputs.is_durable(hosted.write);
            hosted.finish = None;
        }
        self.is_controller_lost = true; // if its record is durable, it is written twice
        self.outputs.discard_held();
        self.outputs.handle_persisted(self.last_write);
    }

    /// Returns the records that a restart needs. They can replace all earlier records in the log.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let controller = self.controller.map(|node| Record::Controller { term: self.term, node });
        let partitions = self.partitions.values().map(|hosted| Record::Done(hosted.task));
        controller.into_iter().chain(partitions)
    }

    /// Returns the numbers of ignored messages.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.stats
    }

    /// Sets the progress of a task and reports it, if the task is still the last one.
    fn set_progress(
        &mut self,
        now: Instant,
        partition: PartitionId,
        epoch: u64,
        rank: u8,
        progress: u64,
    ) {
        self.now = self.now.max(now);
        match self.partitions.get_mut(&partition) {
            Some(hosted) if hosted.task.epoch == epoch && hosted.task.order.rank() == rank => {
                hosted.progress = Some(progress);
                self.report(partition);
            }
            _ => self.stats.ignored_stale += 1,
        }
    }

    /// Reports the last task to the mover, once its record is durable.
    fn report(&mut self, partition: PartitionId) {
        let Hosted { task, progress, is_lost, .. } = self.partitions[&partition];
        if !is_lost {
            self.answer(Message::Report { task, progress });
        }
    }

    fn answer(&mut self, message: Message) {
        if let Some(controller) = self.controller {
            self.outputs.send_when_durable(controller, message);
        }
    }

    /// Returns whether `from` is the mover with the greatest known term. Persists a new term. If
    /// the mover is an old one, tells it the newer term.
    fn accept_mover(&mut self, from: NodeId, term: u64) -> bool {
        if term < self.term {
            self.stats.ignored_deposed += 1;
            // The sender repeats its message. If the answer would have to wait for the disk, skip
            // it.
            if self.outputs.is_durable(self.last_write) {
                self.outputs.send(from, Message::Deposed { term: self.term });
            }
            return false;
        }
        if term == self.term && self.controller != Some(from) {
            self.stats.ignored_strangers += 1;
            return false;
        }
        if self.term < term || self.is_controller_lost {
            self.term = term;
            self.controller = Some(from);
            self.is_controller_lost = false;
            self.last_write = self.outputs.persist(Record::Controller { term, node: from });
        }
        true
    }

    fn handle_order(&mut self, task: Task) {
        let Task { partition, epoch, order } = task;
        let is_written =
            self.partitions.get(&partition).is_none_or(|it| self.outputs.is_durable(it.write));
        let known = self.partitions.get_mut(&partition);
        let known_epoch = known.as_ref().map_or(0, |hosted| hosted.task.epoch);
        let is_lost = known.as_ref().is_some_and(|hosted| hosted.is_lost);
        if epoch < known_epoch {
            self.stats.ignored_stale += 1;
            // This node has a newer epoch. It cannot serve the old one any more, and its data was
            // replaced: confirm the order.
            if !is_lost && is_written && matches!(order, Order::Fence { .. } | Order::Drop { .. }) {
                self.answer(Message::Report { task, progress: None });
            }
            return;
        }
        let known = known.filter(|hosted| hosted.task.epoch == epoch);
        let rank = known.as_ref().map_or(0, |hosted| hosted.task.order.rank());
        let is_new = known.as_ref().is_none_or(|hosted| hosted.task != task);
        if matches!(order, Order::Finish { .. }) && is_new && rank <= order.rank() {
            // `Finish` is recorded only when the application has carried it out, in `reached`.
            // Without a copy, the order cannot be carried out, and is ignored.
            if known.is_some_and(|hosted| hosted.finish.replace(task) != Some(task)) {
                self.outputs.deliver_when_durable(task);
            } else {
                self.stats.ignored_stale += 1;
            }
            return;
        }
        match order.rank().cmp(&rank) {
            Ordering::Less => self.stats.ignored_stale += 1,
            Ordering::Equal if !is_lost => {}
            Ordering::Equal | Ordering::Greater => {
                self.carry_out(task);
                self.report(partition);
                return;
            }
        }
        // If the record is not durable yet, a report is waiting for it already. More reports would
        // fill the queue.
        if is_written {
            self.report(partition);
        }
    }

    /// Records `task` as the last one of its partition, and delivers it to the application.
    fn carry_out(&mut self, task: Task) {
        debug_assert!(
            self.last(task.partition).is_none_or(|last| last.epoch <= task.epoch),
            "the epoch of a partition never decreases"
        );
        self.last_write = self.outputs.persist(Record::Done(task));
        if !matches!(task.order, Order::Finish { .. }) {
            self.outputs.deliver_when_durable(task);
        }
        self.partitions.insert(task.partition, Hosted::new(task, self.last_write));
    }
}

impl Hosted {
    const fn new(task: Task, write: WriteId) -> Self {
        Self { task, write, is_lost: false, progress: None, finish: None }
    }
}

/// Source: see [`Mover`](crate::Mover).
impl Protocol for PartitionHost {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Task;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.now = self.now.max(now);
        if self.config.max_outputs <= self.outputs.len() {
            self.stats.dropped_over_limit += 1;
            return;
        }
        match message {
            Message::Order { term, task } => {
                if self.config.partitions <= task.partition.0 || task.epoch == 0 {
                    self.stats.ignored_nonsense += 1;
                    return;
                }
                let is_accepted = self.accept_mover(from, term);
                if is_accepted {
                    self.handle_order(task);
                }
            }
            Message::Greeting { term } => {
                let is_accepted = self.accept_mover(from, term);
                if let Some(lease) = self.lease.as_mut().filter(|_| is_accepted) {
                    self.outputs.send(from, Message::Ask { number: lease.request(self.now) });
                }
            }
            Message::Renewed { term, number } => {
                let is_accepted = self.accept_mover(from, term);
                if is_accepted {
                    let is_renewed = self.lease.as_mut().is_some_and(|lease| lease.renew(number));
                    self.stats.ignored_stale += u64::from(!is_renewed);
                }
            }
            Message::Report { .. } | Message::Ask { .. } | Message::Deposed { .. } => {
                self.stats.ignored_nonsense += 1;
            }
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.now = self.now.max(now);
        self.outputs.handle_persisted(write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    /// Does nothing: a host has no deadlines.
    fn handle_timeout(&mut self, _: Instant) {}

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }
}
