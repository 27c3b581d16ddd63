//! The owner of a run, and the schedule of its blocking work.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_core::witness::Witness as _;
use quorate_core::{Disk, Instant, Timer};

use super::{DataDir, Run, RunConfig};
use crate::disk::Directory;
use crate::log::Wal;

/// Owns a [`Run`]. In rounds for which no request waits, it saves the notes of the run, and
/// inspects its files.
///
/// Dropping it ends the run, after a last save. Drop it while the directory is still locked.
pub struct Upkeep<D: Disk = Directory> {
    run: Arc<Run<D>>,
    /// The caller's further work. Locked during a round, and `None` while no round may begin.
    each_second: Arc<Mutex<Option<Work>>>,
}

type Work = Box<dyn FnMut() + Send>;

impl<D: Disk + 'static> Upkeep<D> {
    /// Opens a run, as [`Run::open`] does. Until the start, nothing is written.
    pub fn open(directory: DataDir<D>, logs: Vec<Wal<D>>, config: RunConfig) -> io::Result<Self> {
        let run = Arc::new(Run::open(directory, logs, config)?);
        Ok(Self { run, each_second: Arc::default() })
    }

    /// Makes the start of the run durable, which blocks. Returns the future that schedules the
    /// rounds, and never ends. `blocking` must run each round where it may block.
    pub fn start<T, B, F, W>(
        &self,
        timer: T,
        blocking: B,
        each_second: W,
    ) -> impl Future<Output = ()> + use<D, T, B, F, W>
    where
        T: Timer,
        B: Fn(Box<dyn FnOnce() + Send>) -> F,
        F: Future<Output = ()>,
        W: FnMut() + Send + 'static,
    {
        // Without room for the history, the node runs without claims. The rounds try again.
        _ = self.run.save();
        *self.each_second.lock() = Some(Box::new(each_second));

        let run = Arc::clone(&self.run);
        let each_second = Arc::clone(&self.each_second);
        async move {
            let mut inspect_at = timer.now() + INSPECT_INTERVAL;
            let mut pause = WRITE_PAUSE_MIN;
            loop {
                wait_for_notes(&run, &timer, inspect_at).await;
                let inspects = timer.now() >= inspect_at;
                let shared = (Arc::clone(&run), Arc::clone(&each_second));
                blocking(Box::new(move || run_round(&shared.0, &shared.1, inspects))).await;
                if inspects {
                    inspect_at = timer.now() + INSPECT_INTERVAL;
                }

                // Under constant load, frequent writes of the notes would slow the log's syncs.
                timer.sleep_until(inspect_at.min(timer.now() + pause)).await;
                let is_busy = run.state.lock().is_dirty;
                pause = if is_busy { INSPECT_INTERVAL.min(2 * pause) } else { WRITE_PAUSE_MIN };
            }
        }
    }
}

impl<D: Disk> Upkeep<D> {
    /// Returns the run.
    #[must_use]
    pub const fn run(&self) -> &Arc<Run<D>> {
        &self.run
    }

    /// Waits for the present round, lets no further one begin, and drops `each_second`.
    pub fn stop(&self) {
        *self.each_second.lock() = None;
    }
}

impl<D: Disk> Drop for Upkeep<D> {
    fn drop(&mut self) {
        self.stop();

        // A start that has failed leaves the directory unchanged.
        if self.run.claim().is_some() {
            // Older notes stay valid after an error.
            _ = self.run.save();
        }
        self.run.close();
    }
}

impl<D: Disk> fmt::Debug for Upkeep<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upkeep").field("run", &self.run).finish_non_exhaustive()
    }
}

/// Waits until the notes have changed, or until `deadline`.
async fn wait_for_notes<D: Disk>(run: &Run<D>, timer: &impl Timer, deadline: Instant) {
    let mut timeout = pin!(timer.sleep_until(deadline));
    let changed = poll_fn(|context| {
        let mut state = run.state.lock();
        if state.is_dirty {
            return Poll::Ready(());
        }
        state.upkeep = Some(context.waker().clone());
        drop(state);
        timeout.as_mut().poll(context)
    });
    changed.await;
}

fn run_round<D: Disk>(run: &Run<D>, each_second: &Mutex<Option<Work>>, inspects: bool) {
    let Some(each_second) = &mut *each_second.lock() else { return };
    run.write_notes();
    if inspects {
        run.inspect();
        // The run keeps the error as a warning.
        _ = run.save();
        each_second();
    }
}

/// A power failure may take the claims that peers have made within this time.
const INSPECT_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a write of the notes, which doubles while they keep changing. A killed process
/// may forget the claims that peers have made within it.
const WRITE_PAUSE_MIN: Duration = Duration::from_millis(20);
