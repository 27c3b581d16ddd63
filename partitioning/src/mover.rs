//! Moves a partition from one node to another, so that at most one of them accepts writes at any
//! time.
//!
//! A [`Mover`] coordinates the move by sending *orders* to the `PartitionHost` on each node.
//! The target first copies the data while the source keeps serving. The source is then *fenced*: it
//! stops accepting writes, so that the target can copy the rest and take over. The application
//! copies the data itself, and reports its progress by calling `copied`, `drained` and `reached`.
//!
//! ```text
//! Step        Mover                          source host     target host
//! Copying     Order::Copy ---------------------------------> copies, copied(lag)
//!             <--------------------------------------------- Report: lag
//! Fencing     Order::Fence ----------------> drained(position)
//!             <----------------------------- Report: position
//!             Order::Finish { position } ------------------> copies the rest, reached()
//!             <--------------------------------------------- Report
//! Starting    Order::Serve --------------------------------> accepts writes
//!             <--------------------------------------------- Report
//! Settled     Order::Drop -----------------> deletes its data
//!             <----------------------------- Report
//! ```
//!
//! The source refuses writes as soon as it has received `Fence`. A move can be cancelled until it
//! reaches `Starting`.
//!
//! The mover makes each step durable before it sends the orders of that step, and retries the
//! orders until they are confirmed. The mover and both hosts can therefore crash at any time, and a
//! new mover continues from the records.
//!
//! Each change of ownership gets a new *epoch*, a number that clients send with their writes. If a
//! move is aborted, the source gets a new epoch too. Epochs are never reused, so delayed messages
//! are recognized and ignored.

mod commands;
mod config;
mod leases;
mod message;
mod progress;
mod record;
mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;

use quorate_core::{Deadlines, FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, WriteId};

pub use self::commands::{CancelError, StartError};
pub use self::config::{Config, ConfigError};
use self::leases::Leases;
pub(crate) use self::message::put;
pub use self::message::{Message, Order, Task};
use self::progress::Progress;
pub use self::record::{Ended, Leftover, Outcome, Place, Record, Step};
use crate::PartitionId;

/// Moves partitions between [`PartitionHost`](crate::PartitionHost)s. A cluster has one mover at a
/// time.
///
/// # Terms
///
/// Each mover has a `term`, which serves as a fencing token. It must be greater than the terms of
/// all earlier movers, on any node. To start a mover:
///
/// 1. Make the store of the records refuse writes of older terms.
/// 2. Read the records.
/// 3. Call [`Mover::new`].
///
/// If the store refuses a write, or a write fails, drop the mover.
///
/// # Invariants
///
/// - The step of a partition changes only while its last record is durable.
/// - An order is sent only after the step that it belongs to is durable.
/// - The epochs of a partition only increase, and each belongs to one node.
///
/// # Leases
///
/// With [`Config::serve_lease`], a host accepts writes only while it holds a lease, which runs from
/// the moment that the host requests it. Before granting the request, the mover writes its term to
/// the store. This proves that it is still in charge, because the store would refuse the write if
/// there were a newer mover.
///
/// All leases granted by earlier movers therefore expire at most one lease period after a new mover
/// starts. The new mover waits 10% longer, to allow for clock drift.
///
/// # Examples
///
/// A partition gets its first owner. The example `partitioning_move` in the repository also moves
/// it, and the [module](crate::mover) has a diagram of the steps.
///
/// ```
/// use quorate_partitioning::quorate_core::{Instant, Output, Protocol as _};
/// use quorate_partitioning::{PartitionHost, Mover, NodeId, PartitionId, host, mover};
///
/// const MOVER: NodeId = NodeId(9);
/// const HOST: NodeId = NodeId(1);
/// let now = Instant::default();
/// let partition = PartitionId(7);
///
/// // Term 1, and no records of an earlier mover.
/// let mut mover = Mover::new(mover::Config::new(64), 1, [HOST], [], now)?;
/// let mut host = PartitionHost::new(host::Config::new(64), [], 42, now);
/// let epoch = mover.place(now, partition, HOST)?;
/// assert!(host.check(now, partition, epoch).is_err()); // the order has not arrived yet
///
/// // This loop stands in for the network and the disks.
/// loop {
///     if let Some(output) = mover.poll_output() {
///         match output {
///             Output::Send { message, .. } => host.handle_message(now, MOVER, message),
///             Output::Persist { write, .. } => mover.handle_persisted(now, write),
///             _ => {}
///         }
///     } else if let Some(output) = host.poll_output() {
///         match output {
///             Output::Send { message, .. } => mover.handle_message(now, HOST, message),
///             Output::Persist { write, .. } => host.handle_persisted(now, write),
///             _ => {}
///         }
///     } else {
///         break;
///     }
/// }
/// assert_eq!(host.check(now, partition, epoch), Ok(()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Mover {
    config: Config,
    term: u64,
    /// The term of the newer mover that has replaced this one.
    deposed_by: Option<u64>,
    /// The nodes that can hold partitions.
    hosts: BTreeSet<NodeId>,
    /// The nodes that the application has declared permanently lost.
    lost: BTreeSet<NodeId>,
    /// Nodes that were declared lost, but whose record is not durable yet.
    pending_losses: BTreeMap<WriteId, NodeId>,
    /// The owner, the epoch and the current step of each partition.
    places: BTreeMap<PartitionId, Place>,
    /// The partitions that have unconfirmed orders or a pending write.
    active: BTreeMap<PartitionId, Progress>,
    /// The next deadline of each active partition.
    deadlines: Deadlines<PartitionId>,
    /// Partitions whose last record is not durable yet.
    pending_places: BTreeMap<WriteId, PartitionId>,
    /// `None` unless `Config::serve_lease` is set.
    leases: Option<Leases>,
    outputs: Outputs<OutputOf<Self>>,
    stats: Stats,
    now: Instant,
}

/// The state of a partition after a new step. A new mover delivers the state of all partitions
/// again.
///
/// From now on, clients must send their writes to the [`owner`](Place::owner). An owner that is
/// still [`Starting`](Step::Starting) may refuse them for a moment.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "the application must know all of it")]
pub struct Delivery {
    /// The partition.
    pub partition: PartitionId,
    /// Its state.
    pub place: Place,
}

/// A notification of a [`Mover`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// A newer mover, which has this term, has taken over. This mover does nothing any more: drop
    /// it.
    Deposed(u64),
}

/// The numbers of messages that a [`Mover`] or a [`PartitionHost`](crate::PartitionHost) ignored,
/// by reason.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
#[non_exhaustive]
pub struct Stats {
    /// Messages from a mover that was replaced. The host tells that mover the newer term.
    pub ignored_deposed: u64,
    /// Messages and reports about an earlier epoch or an earlier step.
    pub ignored_stale: u64,
    /// Messages from unknown nodes, and from nodes that are not the mover of their term. A mover
    /// that was replaced counts all messages here.
    pub ignored_strangers: u64,
    /// Messages that are invalid, that have the wrong receiver, or that name partitions that do not
    /// exist.
    pub ignored_nonsense: u64,
    /// Messages that arrived while `max_outputs` outputs were waiting.
    pub dropped_over_limit: u64,
}

impl Mover {
    /// Makes a mover that continues from the `records` of earlier ones. See [Terms](Self#terms).
    ///
    /// `hosts` are the nodes that can have partitions. Without records, no node has a partition.
    /// Takes O(records) time.
    ///
    /// # Errors
    ///
    /// [`ConfigError`], if a setting is 0, or if `term` is not greater than all terms in the
    /// records.
    pub fn new(
        config: Config,
        term: u64,
        hosts: impl IntoIterator<Item = NodeId>,
        records: impl IntoIterator<Item = Record>,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        config.check()?;
        let mut mover = Self {
            config,
            term,
            deposed_by: None,
            hosts: hosts.into_iter().collect(),
            lost: BTreeSet::new(),
            pending_losses: BTreeMap::new(),
            places: BTreeMap::new(),
            active: BTreeMap::new(),
            deadlines: Deadlines::new(),
            pending_places: BTreeMap::new(),
            leases: config.serve_lease.map(|duration| Leases::new(duration, now)),
            outputs: Outputs::default(),
            stats: Stats::default(),
            now,
        };

        // Replay the records. The last record of a partition has its whole state.
        let mut newest = 0;
        for record in records {
            match record {
                Record::Term(term) => newest = newest.max(term),
                Record::Lost(node) => {
                    mover.lost.insert(node);
                }
                Record::Place(Delivery { partition, place }) => {
                    mover.places.insert(partition, place);
                }
            }
        }
        if term <= newest {
            return Err(ConfigError::Term { newest, found: term });
        }

        mover.hosts.retain(|node| !mover.lost.contains(node));
        mover.outputs.persist(Record::Term(term));

        // The previous mover may have stopped at any point, so deliver each state again and
        // schedule its orders.
        for partition in mover.places.keys().copied().collect::<Vec<_>>() {
            mover.deliver(partition);
            let progress = Progress { progressed_at: now, ..Progress::default() };
            mover.activate(partition, progress, now);
        }
        Ok(mover)
    }

    /// Returns the owner and the step of `partition`, or `None` if it was never placed. The last
    /// change may not be durable yet.
    #[must_use]
    pub fn place_of(&self, partition: PartitionId) -> Option<&Place> {
        self.places.get(&partition)
    }

    /// Returns the nodes that were declared lost and whose record is durable.
    pub fn lost(&self) -> impl Iterator<Item = NodeId> {
        self.lost.iter().copied()
    }

    /// Returns all partitions that were placed, each with its owner and step.
    pub fn places(&self) -> impl Iterator<Item = (PartitionId, &Place)> {
        self.places.iter().map(|(partition, place)| (*partition, place))
    }

    /// Returns the records that a new mover needs. They can replace all earlier records in the
    /// store.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let lost = self.lost.iter().map(|node| Record::Lost(*node));
        let places = self
            .places()
            .map(|(partition, place)| Record::Place(Delivery { partition, place: place.clone() }));
        std::iter::once(Record::Term(self.term)).chain(lost).chain(places)
    }

    /// Returns the numbers of ignored messages.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.stats
    }
}

/// Source: Joshi, "Patterns of Distributed Systems" (2023), Fixed Partitions, for the transfer of
/// partitions. The fence, the unique epochs and the leases are additions.
impl Protocol for Mover {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Delivery;
    type Event = Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.now = self.now.max(now);
        if self.deposed_by.is_some() || !self.hosts.contains(&from) {
            self.stats.ignored_strangers += 1;
            return;
        }
        if self.outputs.len() >= self.config.max_outputs {
            self.stats.dropped_over_limit += 1;
            return;
        }

        match message {
            // A host reports its progress on an order.
            Message::Report { task, progress } => {
                let is_current = self.handle_report(from, task, progress);
                if !is_current {
                    self.stats.ignored_stale += 1;
                }
            }
            // A host requests a lease. It is granted once the next write of the term is durable.
            Message::Ask { number } => {
                let Some(leases) = &mut self.leases else { return };
                let needs_write = leases.request(from, number);
                if needs_write {
                    self.write_term();
                }
            }
            // The host has heard from a newer mover.
            Message::Deposed { term } if term > self.term => self.step_down(term),
            Message::Deposed { .. } => self.stats.ignored_stale += 1,
            // Only a mover sends these messages.
            Message::Order { .. } | Message::Greeting { .. } | Message::Renewed { .. } => {
                self.stats.ignored_nonsense += 1;
            }
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.now = self.now.max(now);
        self.outputs.handle_persisted(write);
        if self.deposed_by.is_none() {
            self.apply_losses(write);
            self.continue_after(write);
            self.renew_leases(write);
        }
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.now = self.now.max(now);
        self.repeat_orders();
        // With leases, the mover regularly invites the hosts to renew theirs.
        self.greet_hosts();
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let due = self.deadlines.earliest();
        let greet_at = self.leases.as_ref().map(|leases| leases.greet_at);
        due.into_iter().chain(greet_at).min()
    }
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.partition, self.place)
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Deposed(term) = self;
        write!(f, "deposed by term {term}")
    }
}
