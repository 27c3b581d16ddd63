//! The owner of a run, and the thread that does its blocking work.

use std::io;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle, Scope};
use std::time::{Duration, Instant};

use quorate_core::witness::Witness as _;
use quorate_core::{Disk, Timer};

use super::run::State;
use super::{DataDir, Run, RunConfig};
use crate::disk::Directory;
use crate::log::Wal;

/// Owns a [`Run`]. Its thread saves the notes of the run, and inspects its files. No request waits
/// for that thread.
///
/// Dropping it ends the run, after a last save. Drop it while the directory is still locked.
#[derive(Debug)]
pub struct Upkeep<D: Disk = Directory> {
    run: Arc<Run<D>>,
    thread: Option<JoinHandle<()>>,
}

/// Ends the thread of [`Upkeep::start_in`] when it is dropped.
#[derive(Debug)]
pub struct ScopedUpkeep<'a, D: Disk = Directory>(&'a Run<D>);

impl<D: Disk + 'static> Upkeep<D> {
    /// Opens a run, as [`Run::open`] does. Until the thread starts, nothing is written.
    pub fn open(directory: DataDir<D>, logs: Vec<Wal<D>>, config: RunConfig) -> io::Result<Self> {
        Ok(Self { run: Arc::new(Run::open(directory, logs, config)?), thread: None })
    }

    /// Makes the start of the run durable, and starts the thread.
    pub fn start(&mut self) -> io::Result<()> {
        let run = Arc::clone(&self.run);
        self.thread = Some(self.begin().spawn(move || keep_up(&run, || {}))?);
        Ok(())
    }

    /// Like [`start`](Self::start), for a caller with further work, which may block.
    pub fn start_in<'a>(
        &'a self,
        scope: &'a Scope<'a, '_>,
        each_second: impl FnMut() + Send + 'a,
    ) -> io::Result<ScopedUpkeep<'a, D>> {
        self.begin().spawn_scoped(scope, || keep_up(&self.run, each_second))?;
        Ok(ScopedUpkeep(&self.run))
    }

    /// Like [`start`](Self::start), in virtual time: the future does the work of the thread, and
    /// never ends.
    pub fn start_inline<T: Timer>(&self, timer: T) -> impl Future<Output = ()> + use<D, T> {
        let run = Arc::clone(&self.run);
        _ = run.save();
        async move {
            loop {
                timer.sleep_until(timer.now() + INSPECT_INTERVAL).await;
                run.inspect();
                _ = run.save();
            }
        }
    }

    /// Returns the run.
    #[must_use]
    pub const fn run(&self) -> &Arc<Run<D>> {
        &self.run
    }

    fn begin(&self) -> Builder {
        // Without room for the history, the node runs without claims. The thread tries again.
        _ = self.run.save();
        Builder::new().name("quorate-upkeep".to_owned())
    }
}

impl<D: Disk> Drop for Upkeep<D> {
    fn drop(&mut self) {
        end_thread(&self.run);
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has been printed.
            _ = thread.join();
        }

        // A start that has failed leaves the directory unchanged.
        if self.run.claim().is_some() {
            // Older notes stay valid after an error.
            _ = self.run.save();
        }
        self.run.close();
    }
}

impl<D: Disk> Drop for ScopedUpkeep<'_, D> {
    fn drop(&mut self) {
        end_thread(self.0);
    }
}

fn end_thread<D: Disk>(run: &Run<D>) {
    run.state.lock().is_ending = true;
    run.changed.notify_one();
}

#[expect(clippy::disallowed_methods, reason = "this thread runs in real time")]
fn keep_up<D: Disk>(run: &Run<D>, mut each_second: impl FnMut()) {
    let mut inspect_at = Instant::now() + INSPECT_INTERVAL;
    let mut pause = WRITE_PAUSE_MIN;
    loop {
        if !wait(run, inspect_at, |state| state.is_dirty) {
            return;
        }
        run.write_notes();

        if Instant::now() >= inspect_at {
            run.inspect();
            // The run keeps the error as a warning.
            _ = run.save();
            each_second();
            inspect_at = Instant::now() + INSPECT_INTERVAL;
        }

        if !wait(run, inspect_at.min(Instant::now() + pause), |_| false) {
            return;
        }
        // Under constant load, frequent writes of the notes would slow the syncs of the log down.
        let is_busy = run.state.lock().is_dirty;
        pause = if is_busy { INSPECT_INTERVAL.min(2 * pause) } else { WRITE_PAUSE_MIN };
    }
}

/// Waits until `deadline`, or until `is_due` holds. Returns `false` if the run is ending.
fn wait<D: Disk>(run: &Run<D>, deadline: Instant, is_due: impl Fn(&State<D>) -> bool) -> bool {
    let mut state = run.state.lock();
    run.changed.wait_while_until(&mut state, |state| !state.is_ending && !is_due(state), deadline);
    !state.is_ending
}

/// A power failure may take the claims that peers have made within this time.
const INSPECT_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a write of the notes, which doubles while they keep changing. A killed process
/// may forget the claims that peers have made within it.
const WRITE_PAUSE_MIN: Duration = Duration::from_millis(20);
