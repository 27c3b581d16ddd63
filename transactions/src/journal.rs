//! What a core knows about its log: the actions that wait for a write, and the part of the log that
//! a restart needs.

use std::collections::VecDeque;

use quorate_core::WriteId;

/// The writes of a core, with the actions `A` that wait for them.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Journal<A> {
    pub(crate) last_write: WriteId,
    /// The number of records since the state was last written anew, including those of former runs.
    pub(crate) record_count: usize,
    pub(crate) first_needed: WriteId,
    /// The next values of `first_needed`, and the actions, each with the write that it waits for.
    cuts: VecDeque<(WriteId, WriteId)>,
    actions: VecDeque<(WriteId, A)>,
}

impl<A> Journal<A> {
    pub(crate) fn new() -> Self {
        let (last_write, record_count, first_needed, cuts, actions) = Default::default();
        Self { last_write, record_count, first_needed, cuts, actions }
    }

    /// Makes `action` wait for all writes so far.
    pub(crate) fn after_write(&mut self, action: A) {
        self.actions.push_back((self.last_write, action));
    }

    /// Gives up the records up to and including `last`, once all writes so far are durable.
    pub(crate) fn cut_after(&mut self, last: WriteId) {
        self.cuts.push_back((self.last_write, WriteId(last.0 + 1)));
    }

    /// Notes that `durable` is durable, and removes the actions that may run.
    pub(crate) fn take_ready(&mut self, durable: WriteId) -> impl Iterator<Item = A> + use<A> {
        let cuts = self.cuts.drain(..self.cuts.partition_point(|(write, _)| *write <= durable));
        self.first_needed = cuts.fold(self.first_needed, |_, (_, first)| first);
        let ready = self.actions.partition_point(|(write, _)| *write <= durable);
        Vec::from_iter(self.actions.drain(..ready)).into_iter().map(|(_, action)| action)
    }
}
