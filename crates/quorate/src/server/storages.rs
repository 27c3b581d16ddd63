//! Implements `HostBuilder::storage`, which keeps a host's files in user-supplied storages.
//!
//! Parts need a blocking file system, but a `Storage` is an async log of records. A `Journal`
//! bridges the two: it keeps the files in memory, and appends each change to the storage.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{self, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, join};
use parking_lot::Mutex;
use quorate_core::{Bytes, Storage};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_wal::Journal;

use super::context::Context;

/// The open storages, by the name of their part.
pub(super) struct Storages<S> {
    journals: Mutex<BTreeMap<String, Journal<S>>>,
    /// Set when the host stops, so that writers stop waiting for a full storage.
    has_ended: Arc<AtomicBool>,
}

impl<S: Storage<Bytes, Query = Infallible, Answer = Infallible> + 'static> Storages<S> {
    pub(super) fn new() -> Self {
        Self { journals: Mutex::default(), has_ended: Arc::default() }
    }

    /// Replays `storage`, and returns it as a disk. This call blocks.
    pub(super) fn add(
        &self,
        name: &str,
        storage: S,
        runtime: &AnyRuntime,
    ) -> io::Result<Journal<S>> {
        let is_simulated = runtime.is_simulated();
        let has_ended = Arc::clone(&self.has_ended);
        let wait_for_room = move || {
            if is_simulated || has_ended.load(Ordering::Relaxed) {
                return Err(io::Error::other("the host cannot wait for free space"));
            }
            thread::park_timeout(FULL_PAUSE);
            Ok(())
        };

        let runtime = runtime.clone();
        let journal =
            Journal::open(storage, move |future| block_on(future, &runtime), wait_for_room)?;
        self.journals.lock().insert(name.to_owned(), journal.clone());
        Ok(journal)
    }

    /// Returns the background task that maintains the storages. Once it is dropped, writes to a
    /// full storage fail instead of waiting.
    pub(super) fn keep_up(self: Arc<Self>, host: Arc<Context>) -> BoxFuture<'static, ()> {
        let storages =
            scopeguard::guard(self, |storages| storages.has_ended.store(true, Ordering::Relaxed));
        // Use two loops, so that the warning still appears if saving a mark hangs.
        async move { join(storages.keep_marking(&host), storages.keep_reporting(&host)).await.0 }
            .boxed()
    }

    /// Periodically saves each storage's mark, which records how far it is synced.
    async fn keep_marking(&self, host: &Context) {
        loop {
            host.runtime.sleep(UPKEEP_INTERVAL).await;
            let journals = self.journals.lock().clone();
            let save_marks = move || {
                for journal in journals.values() {
                    // A failure is final, so the next write of the part reports it.
                    _ = journal.save_mark();
                }
            };
            _ = host.runtime.blocking(save_marks).await;
        }
    }

    /// Periodically updates the warning about a full storage.
    async fn keep_reporting(&self, host: &Context) {
        loop {
            host.runtime.sleep(UPKEEP_INTERVAL).await;
            let journals = self.journals.lock();
            let full = journals.iter().find(|(_, journal)| journal.is_full());
            let warning = full.map(|(name, _)| format!("the storage `{name}` is full: make room"));
            host.set_warning("storage", warning);
        }
    }
}

/// Runs `future` on this thread. Unlike `futures::executor::block_on`, it can be nested in another
/// executor.
fn block_on(mut future: Pin<&mut dyn Future<Output = ()>>, runtime: &AnyRuntime) -> io::Result<()> {
    let signal = Arc::new(Signal { thread: thread::current(), is_woken: AtomicBool::new(false) });
    let waker = Waker::from(Arc::clone(&signal));
    let mut context = task::Context::from_waker(&waker);

    while runtime.enter(|| future.as_mut().poll(&mut context)).is_pending() {
        while !signal.is_woken.swap(false, Ordering::Acquire) {
            if runtime.is_simulated() {
                return Err(io::Error::other("a simulated storage must answer without waiting"));
            }
            thread::park();
        }
    }
    Ok(())
}

/// The waker of `block_on`.
struct Signal {
    thread: Thread,
    is_woken: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

/// The time between attempts to write to a full storage.
const FULL_PAUSE: Duration = Duration::from_millis(100);

/// The interval that `Storage::save_mark` asks for.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
