//! The store of a node, and its first failure.

use std::io;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quorate_wal::data_dir::Place;

use super::FullDisk;
use crate::engine::error::{StartError, StopError};
use crate::engine::state::work::message_of;
use crate::store::{Change, Order, Store, View, Visit};

/// A store that the threads of a node share.
///
/// # Invariants
///
/// After a failure on any thread, every further call fails.
pub(crate) struct OwnedStore {
    /// `None` once it is closed.
    store: Mutex<Option<Box<dyn Store>>>,
    failure: OnceLock<Failure>,
    pub(crate) full_disk: Arc<FullDisk>,
}

/// A view whose failures count as those of its store.
#[derive(Clone)]
pub(super) struct Base {
    view: Arc<dyn View>,
    pub(super) store: Arc<OwnedStore>,
    /// The duration of the commit that led to this view, if it ran in the background.
    pub(super) commit_time: Duration,
}

/// The first error of a store.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the store has failed: {0}")]
pub(crate) struct Failure(Arc<io::Error>);

impl OwnedStore {
    pub(crate) fn new(mut store: impl Store) -> Arc<Self> {
        let full_disk = Arc::<FullDisk>::default();
        let waiting = Arc::clone(&full_disk);
        store.on_full_disk(Arc::new(move || waiting.pause()));

        Arc::new(Self {
            store: Mutex::new(Some(Box::new(store))),
            failure: OnceLock::new(),
            full_disk,
        })
    }

    /// Waits for a running commit, and drops the store. Scans on other threads then end.
    pub(crate) fn close(&self) {
        self.fail(io::Error::other("the node has stopped"));
        drop(self.store.lock().unwrap_or_else(PoisonError::into_inner).take());
    }

    pub(super) fn open(self: &Arc<Self>, directory: &Place) -> Result<Base, Failure> {
        self.view_after(|store| store.open_in(directory))
    }

    pub(super) fn commit(self: &Arc<Self>, changes: &[Change]) -> Result<Base, Failure> {
        let committed = self.view_after(|store| store.commit(changes));
        self.full_disk.end_commit();
        committed
    }

    pub(super) fn check(&self) -> Result<(), Failure> {
        match self.failure.get() {
            Some(failure) => Err(failure.clone()),
            None => Ok(()),
        }
    }

    /// Records `error`, and returns the first failure.
    pub(super) fn fail(&self, error: io::Error) -> Failure {
        self.failure.get_or_init(|| Failure(Arc::new(error))).clone()
    }

    fn view_after(
        self: &Arc<Self>,
        change: impl FnOnce(&mut dyn Store) -> io::Result<()>,
    ) -> Result<Base, Failure> {
        let mut store = self.store.lock().unwrap_or_else(PoisonError::into_inner);
        let view = self.attempt(|| {
            let store = store.as_deref_mut().expect("a closed store has a failure");
            change(store)?;
            store.view()
        })?;
        Ok(Base { view: view.into(), store: Arc::clone(self), commit_time: Duration::ZERO })
    }

    /// A database may panic for a corrupt page. That must not count as a panic of `apply`, for
    /// which an operator would skip a correct command.
    fn attempt<T>(&self, call: impl FnOnce() -> io::Result<T>) -> Result<T, Failure> {
        self.check()?;
        let result = catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
            Err(io::Error::new(io::ErrorKind::InvalidData, message_of(&*panic)))
        });
        result.map_err(|error| self.fail(error))
    }
}

impl Base {
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Failure> {
        self.store.attempt(|| self.view.get(key))
    }

    pub(super) fn scan(
        &self,
        keys: &Range<Bytes>,
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Failure> {
        if keys.is_empty() {
            return Ok(());
        }
        self.store.attempt(|| self.view.scan(&keys.start[..]..&keys.end[..], order, visit))
    }
}

impl From<Failure> for StopError {
    fn from(failure: Failure) -> Self {
        Self::Store(failure.0)
    }
}

impl From<Failure> for StartError {
    fn from(failure: Failure) -> Self {
        Self::Store(failure.0)
    }
}
