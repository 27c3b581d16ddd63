//! The interface between a system and its simulation: how nodes start, and how they handle
//! requests.

use std::fmt::{self, Display};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_core::{Instant, NodeId, Protocol, SplitMix64, Storage};
use thiserror::Error;

use crate::client::{Done, Invoked, OpId};
use crate::clock::Clock;
use crate::disk::Disk;
use crate::records::{Log, Records};
use crate::world::Guard;

/// Connects a protocol to a [`World`](crate::World): starts its nodes, and hands them the requests
/// of clients.
///
/// One value is used for all runs, so it must not keep state. Keep state that belongs to a run in a
/// [`Law`](crate::Law), and volatile state of a node in its [`Application`](Self::Application).
///
/// # Examples
///
/// A system with one node, and a run in which its clients take tickets. A [`Suite`](crate::Suite)
/// runs it with many seeds and faults.
///
/// ```
/// use quorate_sim::{Plan, Suite};
///
/// let suite = Suite::new("tickets", Tickets).workload(|_| "take a ticket");
/// let mut plan = Plan::calm(1).with_clients(2);
/// plan.operations = 5;
/// let mut world = suite.world(plan);
/// world.run_for(std::time::Duration::from_secs(5)).expect("no law is broken");
/// assert!(world.node(NodeId(1)).is_some_and(|node| node.core.last > 0));
///
#[doc = include_str!("../docs/tickets.txt")]
/// ```
pub trait System: Sized + Sync + 'static {
    /// The protocol of every node.
    type Core: Protocol<
            Message: Clone + Display,
            Record: Clone + Display,
            Query: Clone + Display,
            Delivery: Clone + Display,
            Event: Clone + Display,
        >;
    /// The storage of a node: [`Records`], or a real storage over [`Boot::disk`].
    #[rustfmt::skip] // It would make one line of it, longer than it may be.
    type Storage: Storage<
            RecordOf<Self::Core>,
            Query = QueryOf<Self::Core>,
            Answer = AnswerOf<Self::Core>,
        >;
    /// The state that deliveries change. It is volatile: each start of a node begins with the
    /// default.
    type Application: Default;
    /// A request of a client.
    type Operation: Clone + Display;
    /// The result of a successful request.
    type Return: Clone + Display;

    /// Whether traces and pictures show the inputs and outputs of the cores. With `false`, they
    /// show clients, faults, roles and [notes](Done::note), which suits a test of an application.
    const IS_CORE_TRACED: bool = true;

    /// Starts a node. The first start and a restart after a crash use the same code.
    ///
    /// # Errors
    ///
    /// Why the node cannot start, for example because its storage cannot be read. This ends the run
    /// with a violation, unless a fault has damaged the durable data of the node. In that case, the
    /// node stays down.
    fn boot(&self, boot: &Boot<'_, Self::Core>) -> Result<(Self::Core, Self::Storage), Refused>;

    /// Hands the request `operation` of a client to a node.
    ///
    /// After [`Started`](Invoked::Started), the node must reply through `done` with the same `id`,
    /// now or in a later delivery. Without a reply, the client does not know whether the operation
    /// was carried out.
    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Self::Operation,
        done: &mut Done<Self::Return>,
    ) -> Invoked;

    /// Applies a delivery of `node`. This method may call commands of the node.
    fn deliver(
        &self,
        node: &mut Node<Self>,
        delivery: DeliveryOf<Self::Core>,
        done: &mut Done<Self::Return>,
    );

    /// Handles an event of `node`. The default ignores it.
    fn event(
        &self,
        node: &mut Node<Self>,
        event: EventOf<Self::Core>,
        done: &mut Done<Self::Return>,
    ) {
        _ = (node, event, done);
    }

    /// Runs after each timeout of the core, for work that a real node does by its clock.
    #[doc(hidden)]
    fn after_timeout(&self, node: &mut Node<Self>) {
        _ = node;
    }

    /// Returns the role of `core`, which pictures show as a band in the lane of the node. The
    /// default is no role.
    fn badge(&self, core: &Self::Core) -> Badge {
        _ = core;
        Badge::default()
    }

    /// Returns the length of a message in bytes, which matters on slow links: see
    /// [`Knobs::rate`](crate::Knobs::rate) and [`World::throttle`](crate::World::throttle). The
    /// default is 64.
    fn bytes(&self, message: &MessageOf<Self::Core>) -> u64 {
        _ = message;
        64
    }

    /// Damages a message in transit. Returns the message as the receiver decodes it, or `None` if
    /// the checksum or the decoder detects the damage: see [`damage`](crate::damage). The default
    /// is `None`.
    fn damage(
        &self,
        message: &MessageOf<Self::Core>,
        random: &mut SplitMix64,
    ) -> Option<MessageOf<Self::Core>> {
        _ = (message, random);
        None
    }

    /// Makes `node` change the members of the system. Returns a description for the trace, or
    /// `None` if nothing was changed. The default changes nothing.
    fn reconfigure(&self, node: &mut Node<Self>, random: &mut SplitMix64) -> Option<String> {
        _ = (node, random);
        None
    }
}

/// Why a node cannot start.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[error("{0}")]
pub struct Refused(pub String);

impl Refused {
    /// Makes a [`Refused`] with the message of `error`.
    #[must_use]
    pub fn new(error: impl Display) -> Self {
        Self(error.to_string())
    }
}

/// The role of a node as a word and a number, such as `leader` in term 4. The default has
/// an empty role, and is not shown.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Badge {
    /// The role, or an empty string if there is none.
    pub role: &'static str,
    /// The number of the term, epoch or view.
    pub number: u64,
}

/// The messages of the protocol `P`.
pub type MessageOf<P> = <P as Protocol>::Message;
/// The records of the protocol `P`.
pub type RecordOf<P> = <P as Protocol>::Record;
/// The queries of the protocol `P`.
pub type QueryOf<P> = <P as Protocol>::Query;
/// The answers of the protocol `P`.
pub type AnswerOf<P> = <P as Protocol>::Answer;
/// The deliveries of the protocol `P`.
pub type DeliveryOf<P> = <P as Protocol>::Delivery;
/// The events of the protocol `P`.
pub type EventOf<P> = <P as Protocol>::Event;

/// A running node.
pub struct Node<S: System> {
    /// The id of the node.
    pub id: NodeId,
    /// The protocol core. Callers may use its commands; the world carries out the outputs
    /// afterwards.
    pub core: S::Core,
    /// The storage.
    pub storage: S::Storage,
    /// The application.
    pub application: S::Application,
    pub(crate) now: Instant,
    pub(crate) incarnation: u64,
}

impl<S: System> Node<S> {
    /// Returns the monotonic time of the node's own clock.
    #[must_use]
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// Returns how often the node was started, including this time. The first run is 1.
    #[must_use]
    pub const fn incarnation(&self) -> u64 {
        self.incarnation
    }
}

/// All nodes of a world. Some may be down.
pub struct Nodes<S: System> {
    pub(crate) ids: Vec<NodeId>,
    pub(crate) slots: Vec<Option<Node<S>>>,
}

impl<S: System> Nodes<S> {
    /// Returns the node `id`, or `None` if it is down or does not exist.
    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<&Node<S>> {
        self.slots[self.index(id)?].as_ref()
    }

    /// Returns the running nodes, in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Node<S>> {
        self.slots.iter().flatten()
    }

    /// Returns the ids of all nodes, including those that are down.
    #[must_use]
    pub fn ids(&self) -> &[NodeId] {
        &self.ids
    }

    /// Returns the index of a node. Takes O(1) time if the ids count from 1.
    pub(crate) fn index(&self, id: NodeId) -> Option<usize> {
        let guess = usize::try_from(id.0.wrapping_sub(1)).unwrap_or(usize::MAX);
        if self.ids.get(guess) == Some(&id) {
            return Some(guess);
        }
        self.ids.iter().position(|other| *other == id)
    }
}

/// The environment of a node that starts.
pub struct Boot<'a, P: Protocol> {
    pub(crate) id: NodeId,
    pub(crate) ids: &'a [NodeId],
    pub(crate) now: Instant,
    pub(crate) seed: u64,
    pub(crate) incarnation: u64,
    pub(crate) tuning_number: u64,
    pub(crate) is_tuned: bool,
    pub(crate) clock: &'a Clock,
    pub(crate) disk: &'a Disk,
    pub(crate) log: &'a Arc<Mutex<Log<P::Record>>>,
    pub(crate) accepts_loss: bool,
    pub(crate) guard: &'a Mutex<Option<Guard>>,
}

impl<P: Protocol> Boot<'_, P> {
    /// Returns the id of the starting node.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.id
    }

    /// Returns the ids of all nodes in the world, including this one.
    #[must_use]
    pub const fn ids(&self) -> &[NodeId] {
        self.ids
    }

    /// Returns the monotonic time of the node's own clock. Its origin may differ from start to
    /// start.
    #[must_use]
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// Returns a seed for the core. It differs from start to start.
    #[must_use]
    pub const fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns how often the node was started, including this time. The first start is 1.
    #[must_use]
    pub const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Returns a generator for unusual limits of a core, or `None` in runs that use the usual
    /// limits. All nodes and starts of a run get the same numbers.
    ///
    /// Unusual limits, such as batches of one entry, short segments and small queues, find many
    /// mistakes.
    #[must_use]
    pub fn tuning(&self) -> Option<SplitMix64> {
        self.is_tuned.then(|| SplitMix64::new(self.tuning_number))
    }

    /// Returns a random number that is the same for all nodes and starts of a run. Use it for
    /// limits that differ in every run.
    #[must_use]
    pub const fn tuning_number(&self) -> u64 {
        self.tuning_number
    }

    /// Makes this run exchange claims about its disk. All nodes of a world must do so, or none.
    #[doc(hidden)]
    pub fn set_guard(&self, guard: Guard) {
        *self.guard.lock() = Some(guard);
    }

    /// Returns whether an operator accepts that the disk is an old copy.
    #[doc(hidden)]
    #[must_use]
    pub const fn accepts_loss(&self) -> bool {
        self.accepts_loss
    }

    /// Returns the wall clock of the node.
    #[must_use]
    pub fn clock(&self) -> Clock {
        self.clock.clone()
    }

    /// Returns the disk of the node, with the data that survived earlier crashes.
    #[must_use]
    pub fn disk(&self) -> Disk {
        self.disk.clone()
    }

    /// Returns the storage of the node, with the records that survived earlier crashes. `answer`
    /// answers the queries of the core. It gets the durable records, oldest first.
    #[must_use]
    pub fn records(&self, answer: fn(&[P::Record], P::Query) -> P::Answer) -> Records<P> {
        self.log.lock().restart();
        Records { log: Arc::clone(self.log), answer }
    }
}

impl<P: Protocol<Query = std::convert::Infallible>> Boot<'_, P> {
    /// Returns the storage of the node, as [`records`](Self::records) does, for a core without
    /// queries.
    #[must_use]
    pub fn records_without_fetch(&self) -> Records<P> {
        self.records(|_, query| match query {})
    }
}

impl<S: System> fmt::Debug for Node<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("id", &self.id).field("now", &self.now).finish_non_exhaustive()
    }
}

impl<S: System> fmt::Debug for Nodes<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<P: Protocol> fmt::Debug for Boot<'_, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Boot").field("id", &self.id).finish_non_exhaustive()
    }
}
