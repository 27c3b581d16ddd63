//! Keeps the files of a host in storages of the user.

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

/// The open storages, each as the journal of a disk.
pub(super) struct Storages<S> {
    journals: Mutex<BTreeMap<String, Journal<S>>>,
    has_ended: Arc<AtomicBool>,
}

impl<S: Storage<Bytes, Query = Infallible, Answer = Infallible> + 'static> Storages<S> {
    pub(super) fn new() -> Self {
        Self { journals: Mutex::default(), has_ended: Arc::default() }
    }

    /// Replays `storage`. Blocks.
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
                return Err(io::Error::other("the host cannot wait"));
            }
            thread::park_timeout(FULL_PAUSE);
            Ok(())
        };

        let runtime = runtime.clone();
        let journal = Journal::open(storage, move |it| block_on(it, &runtime), wait_for_room)?;
        self.journals.lock().insert(name.to_owned(), journal.clone());
        Ok(journal)
    }

    /// Saves the marks, and reports full storages. Dropping the future ends their wait for room.
    pub(super) fn keep_up(self: Arc<Self>, host: Arc<Context>) -> BoxFuture<'static, ()> {
        let storages = scopeguard::guard(self, |it| it.has_ended.store(true, Ordering::Relaxed));
        // A mark may hang, and must not hide the warning then.
        async move { join(storages.keep_marking(&host), storages.keep_reporting(&host)).await.0 }
            .boxed()
    }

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

/// Unlike the executors of libraries, this one may run inside another.
fn block_on(mut future: Pin<&mut dyn Future<Output = ()>>, runtime: &AnyRuntime) -> io::Result<()> {
    let signal = Arc::new(Signal { thread: thread::current(), is_woken: AtomicBool::new(false) });
    let waker = Waker::from(Arc::clone(&signal));
    let mut context = task::Context::from_waker(&waker);

    while runtime.enter(|| future.as_mut().poll(&mut context)).is_pending() {
        while !signal.is_woken.swap(false, Ordering::Acquire) {
            if runtime.is_simulated() {
                return Err(io::Error::other("in a simulation, it must answer without waiting"));
            }
            thread::park();
        }
    }
    Ok(())
}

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

const FULL_PAUSE: Duration = Duration::from_millis(100);

/// The contract of `Storage::save_mark` asks for this.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
