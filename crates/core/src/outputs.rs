//! The output queue of a core. It holds back every output that depends on a pending write.

use std::collections::VecDeque;

use crate::{FetchId, NodeId, Output, WriteId};

/// The outputs of one core, in order. Outputs that depend on a pending write are held back until
/// the write is durable.
///
/// A core implements [`poll_output`](crate::Protocol::poll_output) with [`poll`](Self::poll).
///
/// ```text
/// persist(record) --------> ready  Persist #1            the storage writes #1
/// send(message) ----------> ready  Persist #1, Send      sent at once: depends on no write
/// send_when_durable(yes) -> held   (#1, Send yes)        depends on #1
/// handle_persisted(#1) ---> ready  ..., Send yes         #1 is durable: released
/// ```
///
/// # Invariants
///
/// - An output that depends on a write is held until that write is reported as durable. Drivers
///   rely on this, and do not enforce the order themselves.
/// - `durable <= last_write`.
/// - `held` is sorted by write, and has only outputs that wait for a pending write.
///
/// # Examples
///
/// ```
/// use quorate_core::{NodeId, Output, Outputs};
///
/// let mut outputs: Outputs<Output<&str, &str>> = Outputs::default();
/// let write = outputs.persist("voted for n2");
/// outputs.send_when_durable(NodeId(2), "yes");
/// assert_eq!(outputs.poll(), Some(Output::Persist { write, record: "voted for n2" }));
/// assert_eq!(outputs.poll(), None);
///
/// outputs.handle_persisted(write);
/// assert_eq!(outputs.poll(), Some(Output::Send { to: NodeId(2), message: "yes" }));
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Outputs<O> {
    ready: VecDeque<O>,
    /// Outputs that wait for a write, oldest first.
    held: VecDeque<(WriteId, O)>,
    /// The last write that was requested.
    last_write: WriteId,
    /// The last write that was reported durable.
    durable: WriteId,
    /// The last read that was requested.
    last_fetch: FetchId,
}

impl<Message, Record, Query, Delivery, Event>
    Outputs<Output<Message, Record, Query, Delivery, Event>>
{
    /// Sends `message` at once. The message must not depend on a pending write.
    pub fn send(&mut self, to: NodeId, message: Message) {
        self.ready.push_back(Output::Send { to, message });
    }

    /// Sends `message` once all writes requested so far are durable.
    pub fn send_when_durable(&mut self, to: NodeId, message: Message) {
        self.push_when_durable(Output::Send { to, message });
    }

    /// Requests that `record` is written.
    pub fn persist(&mut self, record: Record) -> WriteId {
        self.last_write.0 += 1;
        self.ready.push_back(Output::Persist { write: self.last_write, record });
        self.last_write
    }

    /// Requests an answer to `query`. The query must not concern a pending write.
    pub fn fetch(&mut self, query: Query) -> FetchId {
        self.last_fetch.0 += 1;
        self.ready.push_back(Output::Fetch { fetch: self.last_fetch, query });
        self.last_fetch
    }

    /// Hands `delivery` to the application at once. Its data must be durable on enough nodes.
    pub fn deliver(&mut self, delivery: Delivery) {
        self.ready.push_back(Output::Deliver(delivery));
    }

    /// Hands `delivery` to the application once all writes requested so far are durable.
    pub fn deliver_when_durable(&mut self, delivery: Delivery) {
        self.push_when_durable(Output::Deliver(delivery));
    }

    /// Notifies the application of `event`.
    pub fn event(&mut self, event: Event) {
        self.ready.push_back(Output::Event(event));
    }
}

impl<O> Outputs<O> {
    /// Releases the outputs that waited for writes up to and including `write`. Takes
    /// O(released) time. A report older than the last one has no effect.
    ///
    /// # Panics
    ///
    /// If `write` was never requested.
    pub fn handle_persisted(&mut self, write: WriteId) {
        assert!(write <= self.last_write, "write {write} was never requested");
        self.durable = self.durable.max(write);
        while self.held.front().is_some_and(|(after, _)| *after <= self.durable)
            && let Some((_, output)) = self.held.pop_front()
        {
            self.ready.push_back(output);
        }
    }

    /// Drops the held outputs. Call it when they are no longer true. For example, a follower holds
    /// an acknowledgement of entries, and a new leader replaces them. Without this call, the
    /// acknowledgement would be sent when the replacement is durable. Takes O(held) time.
    pub fn discard_held(&mut self) {
        self.held.clear();
    }

    /// Frees the memory that earlier bursts of outputs have left unused.
    pub fn shrink_to_fit(&mut self) {
        self.ready.shrink_to_fit();
        self.held.shrink_to_fit();
    }

    /// Returns whether `write` is durable.
    #[must_use]
    pub fn is_durable(&self, write: WriteId) -> bool {
        write <= self.durable
    }

    /// Removes and returns the next output that is ready. Takes O(1) time.
    pub fn poll(&mut self) -> Option<O> {
        self.ready.pop_front()
    }

    /// Returns the output that [`poll`](Self::poll) would return, without moving it.
    ///
    /// ```
    /// use quorate_core::{Output, Outputs};
    ///
    /// let mut outputs = Outputs::<Output<(), (), (), u8, ()>>::default();
    /// outputs.persist(());
    /// outputs.deliver_when_durable(7);
    /// assert_eq!(outputs.peek().cloned(), outputs.poll());
    /// assert_eq!(outputs.peek(), None, "the delivery is held");
    /// ```
    #[must_use]
    pub fn peek(&self) -> Option<&O> {
        self.ready.front()
    }

    /// Returns whether [`poll`](Self::poll) would return an output.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Returns the number of outputs, including held ones. Cores compare it with the limit of
    /// outputs in their configuration.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ready.len() + self.held.len()
    }

    /// Returns whether no output is ready or held.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn push_when_durable(&mut self, output: O) {
        debug_assert!(
            self.held.front().is_none_or(|(after, _)| *after > self.durable),
            "only a pending write holds an output"
        );
        if self.durable == self.last_write {
            self.ready.push_back(output);
        } else {
            self.held.push_back((self.last_write, output));
        }
    }
}

impl<O> Default for Outputs<O> {
    fn default() -> Self {
        let (last_write, durable, last_fetch) = Default::default();
        let ready = VecDeque::new();
        let held = VecDeque::new();
        Self { ready, held, last_write, durable, last_fetch }
    }
}
