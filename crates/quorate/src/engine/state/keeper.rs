//! The work that differs between a state in memory and a state on disk.

use std::marker::PhantomData;

use quorate_consensus::{Index, LogId};
use quorate_core::system::run_replicated;

use crate::codec::{self, Spool};
use crate::engine::admin::backup::Content;
use crate::engine::error::StopError;
use crate::engine::protocol::relay::{StoreFacts, StoreOrder};
use crate::engine::state::disk::Outgoing;
use crate::engine::state::machine::StateMachine;
use crate::engine::state::machine::erased::{self, AnyMachine, AnyState};
use crate::engine::state::replicated::{Encoding, Replicated, Unreadable};
use crate::engine::state::work::{Report, Work};
use crate::engine::values::encode_snapshot;

/// Makes a state durable, and copies it. Runs on the thread of the state, between two entries.
pub(crate) trait Keeper: Send {
    /// Is called after each entry.
    fn note_applied(&mut self, current: &mut Current) -> Result<(), StopError>;

    /// Begins the snapshot of the entry `at`. The work, or a later order, reports it.
    fn snapshot(&mut self, current: &Current, at: Index, encoding: Encoding) -> Option<Work>;

    /// Handles a whole snapshot from the log.
    fn restore(
        &self,
        current: &mut Current,
        last: LogId,
        snapshot: Spool,
    ) -> Result<(), Unreadable>;

    fn fingerprint(&self, state: &dyn AnyState) -> Job<Option<u64>>;

    /// Returns work that encodes the state without saving it, and returns the size. Returns `None`
    /// if every state can be saved.
    fn try_saving(&self, state: &dyn AnyState) -> Option<Job<Result<usize, String>>>;

    fn backup(&self, current: &Current, encoding: Encoding) -> EncodeJob<Content>;

    /// Carries out an order of the core, which may replace `current`.
    fn obey(
        &mut self,
        current: &mut Current,
        order: StoreOrder,
        outgoing: &Outgoing,
    ) -> Result<Vec<Report>, StopError>;
}

/// A state, and its last entry.
pub(crate) struct Current {
    pub(crate) replicated: Replicated,
    pub(crate) applied: LogId,
}

/// The state with which a node starts.
pub(crate) struct Kept {
    pub(crate) current: Current,
    pub(crate) keeper: Box<dyn Keeper>,
}

/// Describes the state with which a node starts, before the thread of the state has made it.
pub(crate) struct InitialState {
    pub(crate) machine: &'static dyn AnyMachine,
    /// The contents of its store. `None` for a state in memory.
    pub(crate) facts: Option<StoreFacts>,
    pub(crate) make: Job<Kept>,
}

impl InitialState {
    pub(crate) fn in_memory<S: StateMachine>() -> Self {
        Self { machine: erased::machine::<S>(), facts: None, make: Box::new(in_memory::<S>) }
    }
}

/// Work for another thread.
pub(crate) type Job<T> = Box<dyn FnOnce() -> T + Send>;

/// Work that encodes a state on another thread. It gets an empty spool.
pub(crate) type EncodeJob<T> = Box<dyn FnOnce(Spool) -> Result<T, String> + Send>;

/// Returns an empty state in memory. A node calls this on the thread of the state.
pub(crate) fn in_memory<S: StateMachine>() -> Kept {
    let replicated = Replicated::in_memory(run_replicated(S::default));
    let current = Current { replicated, applied: LogId::default() };
    Kept { current, keeper: Box::new(InMemory::<S>(PhantomData)) }
}

/// The log has the snapshots of the state, which other threads encode from a clone.
struct InMemory<S>(PhantomData<S>);

impl<S: StateMachine> Keeper for InMemory<S> {
    fn note_applied(&mut self, _: &mut Current) -> Result<(), StopError> {
        Ok(())
    }

    fn snapshot(&mut self, current: &Current, at: Index, encoding: Encoding) -> Option<Work> {
        Some(Work::Snapshot { at, encode: encoder::<S>(current, encoding) })
    }

    fn restore(
        &self,
        current: &mut Current,
        last: LogId,
        snapshot: Spool,
    ) -> Result<(), Unreadable> {
        *current = Current { replicated: Replicated::decode::<S>(snapshot)?, applied: last };
        Ok(())
    }

    fn fingerprint(&self, state: &dyn AnyState) -> Job<Option<u64>> {
        let state = state.get::<S>().clone();
        Box::new(move || codec::state_fingerprint(&state))
    }

    fn try_saving(&self, state: &dyn AnyState) -> Option<Job<Result<usize, String>>> {
        let state = state.get::<S>().clone();
        Some(Box::new(move || encode_snapshot(state).map(|snapshot| snapshot.len())))
    }

    fn backup(&self, current: &Current, encoding: Encoding) -> EncodeJob<Content> {
        let encode = encoder::<S>(current, encoding);
        Box::new(move |spool| encode(spool).map(Content::spooled))
    }

    /// The core gives orders only to a store.
    fn obey(
        &mut self,
        _: &mut Current,
        _: StoreOrder,
        _: &Outgoing,
    ) -> Result<Vec<Report>, StopError> {
        Ok(Vec::new())
    }
}

fn encoder<S: StateMachine>(current: &Current, encoding: Encoding) -> EncodeJob<Spool> {
    let Encoding { label, form } = encoding;
    let image = current.replicated.image::<S>(label);
    Box::new(move |spool| image.encode(form, spool).map_err(|error| error.to_string()))
}
