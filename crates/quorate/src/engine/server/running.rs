//! The future that runs a node: its driver, and a timer that saves the mark of its storage.
//!
//! The mark is the number of synced records. A start uses it to notice that the log has lost some.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::channel::oneshot;
use futures::{FutureExt as _, select_biased};
use quorate_core::{NodeId, Protocol, Storage, StorageError, Timer, Transport, Wire, WriteId};
use quorate_transport::{Application, DriveError, Driver, drive};

use crate::engine::admin::meter::{Meter, Stopwatch, Timed};
use crate::engine::error::StopError;
use crate::engine::node::dispatcher::Progress;

/// A node that is ready to run.
pub(crate) struct Runner<P, A> {
    #[cfg_attr(not(feature = "tracing"), expect(dead_code, reason = "only events name it"))]
    pub(crate) id: NodeId,
    pub(crate) driver: Driver<P, A>,
    /// Ready when the node must end.
    pub(crate) end: oneshot::Receiver<Result<(), StopError>>,
    /// Ready when the last clone of the node was dropped.
    pub(crate) dropped: oneshot::Receiver<()>,
    pub(crate) progress: Arc<Progress>,
}

impl<P: Protocol<Message: Wire>, A: Application<P>> Runner<P, A> {
    /// Runs the node until it ends.
    pub(crate) async fn run(
        self,
        storage: impl Storage<P::Record, Query = P::Query, Answer = P::Answer>,
        transport: impl Transport,
        timer: impl Timer,
    ) -> Result<(), StopError> {
        let Self { driver, end, dropped, progress, .. } = self;
        let _waiting = progress.full_disk.get().map(|disk| disk.allow_waiting());
        let keep_marking = async {
            loop {
                timer.sleep_until(timer.now() + MARK_INTERVAL).await;
                if let Err(error) = save_mark(&storage, &progress).await {
                    return error;
                }
            }
        };
        let result = {
            let metered = Metered { storage: &storage, meter: &progress.meter };
            let mut driving = pin!(drive(driver, transport, metered, &timer).fuse());
            let mut marking = pin!(keep_marking.fuse());
            // A bare `oneshot::Receiver` reports `is_terminated` once its sender is dropped, and
            // `select_biased!` then skips it. That drop is a signal here, so `fuse` wraps each
            // receiver: the wrapper is terminated only after it has returned its result.
            select_biased! {
                result = end.fuse() => result.unwrap_or(Err(StopError::Aborted)),
                _ = dropped.fuse() => Ok(()),
                driven = driving => driven.map_err(|error| match error {
                    DriveError::Storage(error) => storage_failed(error),
                    other => storage_failed(StorageError::failed(other)),
                }),
                error = marking => Err(error),
            }
        };
        let result = match result {
            Err(StopError::Storage(_)) => result,
            _ => result.and(save_mark(&storage, &progress).await),
        };
        #[cfg(feature = "tracing")]
        crate::engine::admin::events::report_end(self.id, &result);
        result
    }
}

async fn save_mark<R>(storage: &impl Storage<R>, progress: &Progress) -> Result<(), StopError> {
    // The storage is "in doubt" after it has cut off a corrupt tail that may have been synced. Once
    // the node has recovered from its peers, clear that flag. Saving the mark makes this durable.
    if progress.has_doubt_ended.swap(false, Ordering::Relaxed) {
        storage.end_doubt();
    }
    match storage.save_mark().await {
        // An old mark is still true, and the next attempt may find room.
        Ok(()) | Err(StorageError::Full) => Ok(()),
        Err(error) => Err(storage_failed(error)),
    }
}

fn storage_failed(error: StorageError) -> StopError {
    StopError::Storage(Arc::new(error))
}

/// The storage that the driver shares with the future of the mark. Its syncs are timed.
struct Metered<'a, T> {
    storage: &'a T,
    meter: &'a Meter,
}

impl<Record, T: Storage<Record>> Storage<Record> for Metered<'_, T> {
    type Query = T::Query;
    type Answer = T::Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.storage.replay()
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        self.storage.append(write, record)
    }

    fn sync(&self) -> impl Future<Output = Result<WriteId, StorageError>> + Send {
        let stopwatch = Stopwatch::start();
        let meter = self.meter;
        self.storage.sync().inspect(move |_| meter.time(Timed::Sync, stopwatch))
    }

    fn fetch(
        &self,
        query: T::Query,
    ) -> impl Future<Output = Result<T::Answer, StorageError>> + Send {
        self.storage.fetch(query)
    }

    fn compact(&self, before: WriteId) -> impl Future<Output = Result<(), StorageError>> + Send {
        self.storage.compact(before)
    }
}

/// The time between two marks. The loss of records older than this is always detected.
const MARK_INTERVAL: Duration = Duration::from_secs(1);
