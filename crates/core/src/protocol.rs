//! The interface of every protocol core, and the five kinds of output that its driver carries out.

use std::convert::Infallible;
use std::fmt;

use crate::{Instant, NodeId};

/// A protocol core: a state machine that performs no I/O and reads no clock.
///
/// A driver reports events with the `handle_*` methods, and calls commands of the core such as
/// `propose`. It then carries out the outputs that [`poll_output`](Self::poll_output) returns. The
/// methods may be called in any order, also while outputs are left. Equal configuration, seed and
/// calls give equal outputs, on every platform.
///
/// `now` must not decrease from call to call. A core reads an earlier value as the latest one that
/// it was given.
///
/// ```text
///   handle_message   ---> +------------+ ---> Send     to another node
///   handle_persisted ---> |            | ---> Persist  answered by handle_persisted
///   handle_fetched   ---> |  Protocol  | ---> Fetch    answered by handle_fetched
///   handle_timeout   ---> |            | ---> Deliver  to the application, in order
///   commands         ---> +------------+ ---> Event    may be ignored
/// ```
///
/// # Panics
///
/// If the driver reports a write or a fetch that was never requested, or a fetch twice. Such a
/// driver is broken, and to continue would lose data.
///
/// # Examples
///
/// A backup stores each number that it receives, and acknowledges it once it is durable. With
/// [`send`](crate::Outputs::send) instead of `send_when_durable`, a crash could lose an
/// acknowledged number. The last lines do the work of a driver such as `quorate_transport::drive`.
///
/// ```
/// use std::convert::Infallible;
///
/// use quorate_core::{FetchId, Instant, NodeId, Output, OutputOf, Outputs, Protocol, WriteId};
///
/// #[derive(Default)]
/// struct Backup {
///     outputs: Outputs<OutputOf<Self>>,
/// }
///
/// impl Protocol for Backup {
///     type Message = u64;
///     type Record = u64;
///     type Query = Infallible;
///     type Answer = Infallible;
///     type Delivery = Infallible;
///     type Event = Infallible;
///
///     fn handle_message(&mut self, _now: Instant, from: NodeId, number: u64) {
///         self.outputs.persist(number);
///         self.outputs.send_when_durable(from, number);
///     }
///
///     fn handle_persisted(&mut self, _now: Instant, write: WriteId) {
///         self.outputs.handle_persisted(write);
///     }
///
///     fn handle_fetched(&mut self, _now: Instant, _fetch: FetchId, answer: Infallible) {
///         match answer {}
///     }
///
///     fn handle_timeout(&mut self, _now: Instant) {}
///
///     fn poll_output(&mut self) -> Option<OutputOf<Self>> {
///         self.outputs.poll()
///     }
///
///     fn poll_timeout(&self) -> Option<Instant> {
///         None
///     }
/// }
///
/// let now = Instant::default();
/// let mut backup = Backup::default();
/// backup.handle_message(now, NodeId(2), 7);
/// assert_eq!(backup.poll_output(), Some(Output::Persist { write: WriteId(1), record: 7 }));
/// assert_eq!(backup.poll_output(), None); // the acknowledgment waits for the disk
///
/// // The driver has written and synced the record.
/// backup.handle_persisted(now, WriteId(1));
/// assert_eq!(backup.poll_output(), Some(Output::Send { to: NodeId(2), message: 7 }));
/// ```
pub trait Protocol {
    /// A message between nodes.
    type Message;
    /// A record that must survive a crash.
    type Record;
    /// A request to read stored data.
    type Query;
    /// The answer to a query.
    type Answer;
    /// Data that the application must apply, in order.
    type Delivery;
    /// A notification that may be ignored.
    type Event;

    /// Handles a message from `from`. The message may be late, repeated or invalid: none of these
    /// is an error.
    fn handle_message(&mut self, now: Instant, from: NodeId, message: Self::Message);

    /// Handles the report that every [`Output::Persist`] up to and including `write` is durable.
    fn handle_persisted(&mut self, now: Instant, write: WriteId);

    /// Handles the answer to an [`Output::Fetch`]. Answers may arrive in any order, each one once.
    fn handle_fetched(&mut self, now: Instant, fetch: FetchId, answer: Self::Answer);

    /// Handles the report that the storage has become full, or has room again.
    ///
    /// While the storage is full, writes wait. They are reported with
    /// [`handle_persisted`](Self::handle_persisted) once there is room. A core that can hand its
    /// work to another node does so here. The default does nothing.
    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        _ = (now, is_full);
    }

    /// Returns the first write of this run that a restart still needs. Takes O(1) time.
    ///
    /// Once that write is durable, the driver drops all records before it, including those of
    /// former runs. The remaining records alone must restore the same core. The default is 0, which
    /// keeps all records.
    fn first_needed(&self) -> WriteId {
        WriteId::default()
    }

    /// Runs every deadline at or before `now`. An early call has no effect.
    fn handle_timeout(&mut self, now: Instant);

    /// Returns the next output to carry out, or `None` if there is none. Takes O(1) time.
    #[must_use = "an output that is dropped is a message never sent or a write never made"]
    fn poll_output(&mut self) -> Option<OutputOf<Self>>;

    /// Returns the time of the next deadline, at which [`handle_timeout`](Self::handle_timeout)
    /// must be called, or `None` if there is none. Takes O(1) time.
    fn poll_timeout(&self) -> Option<Instant>;
}

/// An action that a [`Protocol`] asks its driver to carry out.
///
/// Exhaustive on purpose: a new kind must break every driver. A protocol that has no records, for
/// example, uses [`Infallible`] as their type. A `match` then needs no arm for them.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a driver must handle every kind")]
pub enum Output<
    Message,
    Record = Infallible,
    Query = Infallible,
    Delivery = Infallible,
    Event = Infallible,
> {
    /// Send `message` to `to` at once: it never depends on a pending write. The message may be
    /// lost, repeated or reordered.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Make `record` durable, after all earlier writes, then report it with
    /// [`Protocol::handle_persisted`]. One report may cover many writes.
    Persist {
        /// The number of the write, which increases by one with every write.
        write: WriteId,
        /// The record.
        record: Record,
    },
    /// Answer `query` with [`Protocol::handle_fetched`]. The query concerns only records that were
    /// reported durable, so reads and writes may run concurrently.
    Fetch {
        /// The number of the read, which increases by one with every read.
        fetch: FetchId,
        /// The query.
        query: Query,
    },
    /// Hand the delivery to the application, in order. Its data is durable on enough nodes.
    Deliver(Delivery),
    /// Notify the application, or drop the event.
    Event(Event),
}

/// The [`Output`] of the protocol `P`.
pub type OutputOf<P> = Output<
    <P as Protocol>::Message,
    <P as Protocol>::Record,
    <P as Protocol>::Query,
    <P as Protocol>::Delivery,
    <P as Protocol>::Event,
>;

/// Identifies a write of one core. Writes are numbered from 1.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct WriteId(pub u64);

/// Identifies a read of one core. Reads are numbered from 1.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct FetchId(pub u64);

crate::id_from_str!(WriteId, "#");
crate::id_from_str!(FetchId, "#");

impl fmt::Display for WriteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

impl fmt::Display for FetchId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

impl<Message, Record, Query, Delivery, Event> fmt::Display
    for Output<Message, Record, Query, Delivery, Event>
where
    Message: fmt::Display,
    Record: fmt::Display,
    Query: fmt::Display,
    Delivery: fmt::Display,
    Event: fmt::Display,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Send { to, message } => write!(f, "-> {to} {message}"),
            Self::Persist { write, record } => write!(f, "persist {write} {record}"),
            Self::Fetch { fetch, query } => write!(f, "fetch {fetch} {query}"),
            Self::Deliver(delivery) => write!(f, "deliver {delivery}"),
            Self::Event(event) => write!(f, "event {event}"),
        }
    }
}
