//! A store with its buffers, for an owner that decides about the keys and the commits.

use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_wal::data_dir::Place;

use super::data::{Data, Undo, or_unwind};
use super::layout::Space;
use super::owned::OwnedStore;
use super::stream::Stream;
use super::writer::{Commit, Commits, Running};
use crate::engine::error::{StartError, StopError};
use crate::engine::state::work::message_of;
use crate::store::{Change, Store};

/// Like those of [`Data`], its methods unwind if the store fails. Dropping it closes the store.
pub struct Buffered {
    pub data: Data,
    pub(crate) store: Arc<OwnedStore>,
    running: Option<Running>,
    commits: Commits,
}

/// Some pairs of one state, as a sequence of fields.
pub struct Export(Stream);

impl Buffered {
    /// A deferred commit runs in [`end_commit`](Self::end_commit).
    pub fn open(
        store: impl Store,
        directory: impl Into<Place>,
        commits: Commits,
    ) -> Result<Self, StartError> {
        let store = OwnedStore::new(store);
        let data = Data::on(store.open(&directory.into())?, Space::default());
        Ok(Self { data, store, running: None, commits })
    }

    /// Lends the pairs whose keys begin with `scope`, without that prefix.
    pub fn scoped<T>(&mut self, scope: Vec<u8>, work: impl FnOnce(&mut Data) -> T) -> T {
        self.data.scope = scope;
        let result = work(&mut self.data);
        self.data.scope.clear();
        result
    }

    /// Runs `work`, and undoes its changes if it fails or panics. `on_panic` gets the message.
    pub fn atomically<T, E>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, E>,
        on_panic: fn(String) -> E,
    ) -> Result<T, E> {
        let former_cost = self.data.buffer_cost;
        self.data.undo_log = Some(Vec::new());
        let result = catch_unwind(AssertUnwindSafe(|| work(self)));
        let undo_log = self.data.undo_log.take();

        let error = match result {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => error,
            // All keys are affected: the store has failed, or the user has replaced the `Data`.
            Err(panic) if self.check().is_err() || undo_log.is_none() => resume_unwind(panic),
            Err(panic) => on_panic(message_of(&*panic)),
        };
        for undo in undo_log.into_iter().flatten().rev() {
            match undo {
                Undo::Absent { key } => self.data.buffer.remove(&key),
                Undo::Present { key, value } => self.data.buffer.insert(key, value),
            };
        }
        self.data.buffer_cost = former_cost;
        self.data.scope.clear();
        Err(error)
    }

    /// Sets whether the following commands store values such as `Some(None)`. Only some entries of
    /// release 0.1 do not.
    pub const fn keep_somes(&mut self, keeps_somes: bool) {
        self.data.keeps_somes = keeps_somes;
    }

    /// Sets the number that [`horizon_of`] shows to the following scopes.
    pub const fn set_horizon(&mut self, horizon: u64) {
        self.data.horizon = horizon;
    }

    /// Begins to commit all changes. The previous commit must have ended.
    pub fn begin_commit(&mut self) {
        assert!(self.running.is_none(), "a commit is running");
        let data = &mut self.data;
        data.committing = Arc::new(std::mem::take(&mut data.buffer));
        data.buffer_cost = 0;
        let changes = data
            .committing
            .iter()
            .map(|(key, value)| Change { key: key.clone(), value: value.clone() });
        let base = data.base.clone().expect("`open` has set the store");
        let commit =
            Commit { base, changes: changes.collect(), garbage: Vec::new(), garbage_bytes: 0 };
        self.running = Some(or_unwind(commit.begin(self.commits)));
    }

    /// Waits until the running commit is durable.
    pub fn end_commit(&mut self) {
        let Some(running) = self.running.take() else { return };
        self.data.base = Some(or_unwind(running.wait()).base);
        self.data.committing = Arc::default();
    }

    /// Waits a little while a commit runs, if the changes cost more than half of `max_cost`.
    pub fn pace(&self, max_cost: usize) {
        if let Some(running) = &self.running {
            running.pace(self.cost(), max_cost);
        }
    }

    /// Returns whether [`end_commit`](Self::end_commit) would wait.
    #[must_use]
    pub fn is_committing(&self) -> bool {
        self.running.as_ref().is_some_and(|running| !running.is_finished())
    }

    /// Returns `head` and the pairs of `keys`, without the first `scope_bytes` of each key.
    #[must_use]
    pub fn export(&self, keys: &Range<Bytes>, scope_bytes: usize, head: BytesMut) -> Export {
        let mut data = self.data.snapshot();
        let stored = data.stored_key(&keys.start)..data.stored_key(&keys.end);
        data.scope = keys.start[..scope_bytes].to_vec();
        Export(Stream::of_keys(stored, data, head))
    }

    /// Returns the cost of the changes that wait for a commit, in bytes.
    #[must_use]
    pub const fn cost(&self) -> usize {
        self.data.buffer_cost
    }

    /// Returns the size of all pairs that were put since the start.
    #[must_use]
    pub const fn written_bytes(&self) -> u64 {
        self.data.written_bytes
    }

    /// Returns the number of puts and deletions since the start.
    #[must_use]
    pub const fn change_count(&self) -> u64 {
        self.data.change_count
    }

    /// Returns a view that later changes do not reach.
    #[must_use]
    pub fn snapshot(&self) -> Data {
        self.data.snapshot()
    }

    /// Fails if the store has failed, so that no result may be used.
    pub fn check(&self) -> Result<(), StopError> {
        Ok(self.store.check()?)
    }
}

impl Export {
    /// Returns `None` if the stream has passed `offset`, or has not reached it.
    pub fn read_at(&mut self, offset: u64, max_bytes: usize) -> Option<Bytes> {
        or_unwind(self.0.read_at(offset, max_bytes))
    }
}

/// Returns the horizon of the range whose key has `data`.
#[must_use]
pub const fn horizon_of(data: &Data) -> u64 {
    data.horizon
}

impl Drop for Buffered {
    fn drop(&mut self) {
        self.store.close();
    }
}

impl fmt::Debug for Buffered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Buffered").finish_non_exhaustive()
    }
}

impl fmt::Debug for Export {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Export").finish_non_exhaustive()
    }
}
