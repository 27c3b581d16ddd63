//! The threads that run the user's code, so that it delays no heartbeat.
//!
//! The documentation of `Node` lists them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::{io, thread};

use quorate_consensus::{Entry, Index};
use quorate_core::system;
use quorate_transport::Handle;

use crate::codec::STACK_BYTES;
use crate::engine::error::StopError;
use crate::engine::node::dispatcher::{Dispatcher, Progress};
use crate::engine::protocol::relay::{Delivery, Relay, StoreOrder};
use crate::engine::state::keeper::{Job, Kept};
use crate::engine::state::machine::erased::AnyMachine;
use crate::engine::state::work::{Report, Work, message_of};
use crate::engine::state::{State, Task};

/// The senders of the queues. The threads end when these are dropped.
pub(crate) struct Queues {
    tasks: mpsc::Sender<Vec<Task>>,
    /// Calls and reads, which are sent with the next delivery. Each send may cost a wakeup.
    callers: Vec<Task>,
    trials: mpsc::Sender<QueuedTrial>,
    sizes: Arc<Sizes>,
}

/// The receivers of the queues, whose threads are not started yet.
pub(crate) struct Threads {
    tasks: mpsc::Receiver<Vec<Task>>,
    trials: mpsc::Receiver<QueuedTrial>,
    sizes: Arc<Sizes>,
}

struct QueuedTrial {
    work: Work,
    /// Its share of [`Sizes::trials`].
    bytes: usize,
}

/// The bytes that wait in each queue.
#[derive(Default)]
struct Sizes {
    tasks: AtomicUsize,
    trials: AtomicUsize,
}

type NodeHandle = Handle<Relay, Dispatcher>;

impl Queues {
    pub(crate) fn new() -> (Self, Threads) {
        let (task_sender, tasks) = mpsc::channel();
        let (trial_sender, trials) = mpsc::channel();
        let sizes = Arc::new(Sizes::default());
        let threads = Threads { tasks, trials, sizes: Arc::clone(&sizes) };
        (Self { tasks: task_sender, callers: Vec::new(), trials: trial_sender, sizes }, threads)
    }

    pub(crate) fn push(&mut self, task: Task) {
        match task {
            Task::Call(..) | Task::Read(..) => self.callers.push(task),
            Task::Deliver(Delivery::Trial { writer, request, command }) => {
                let bytes = command.len();
                self.push_trial(Work::Trial { writer, request, command }, bytes);
            }
            Task::Deliver(Delivery::Echo { reader, request, command, echo }) => {
                let bytes = echo.len();
                self.push_trial(Work::Echo { reader, request, command, echo }, bytes);
            }
            // The core asks for one chunk at a time for each follower, which bounds the queue.
            Task::Deliver(Delivery::Store(StoreOrder::Read { peer, request }))
                if request.offset > 0 =>
            {
                _ = self.trials.send(QueuedTrial { work: Work::Piece { peer, request }, bytes: 0 });
            }
            // The core asks for one refill at a time.
            Task::Deliver(Delivery::RefillDue { rest, min_bytes }) => {
                let work = Work::Refill { rest, min_bytes };
                _ = self.trials.send(QueuedTrial { work, bytes: 0 });
            }
            Task::Deliver(_) | Task::Watch(_) => {
                self.sizes.tasks.fetch_add(bytes_of(&task), Ordering::Relaxed);
                self.callers.push(task);
                // The thread has ended only if the state has failed.
                _ = self.tasks.send(std::mem::take(&mut self.callers));
            }
        }
    }

    fn push_trial(&self, work: Work, command_bytes: usize) {
        // The writer repeats a compatibility check that is dropped.
        if self.sizes.trials.load(Ordering::Relaxed) < QUEUE_BYTES {
            let bytes = command_bytes + size_of::<Work>();
            self.sizes.trials.fetch_add(bytes, Ordering::Relaxed);
            _ = self.trials.send(QueuedTrial { work, bytes });
        }
    }

    /// Returns whether further entries must stay in the log. The thread resumes their delivery.
    pub(crate) fn is_full(&self) -> bool {
        self.sizes.tasks.load(Ordering::Relaxed) > QUEUE_BYTES
    }
}

impl Threads {
    pub(crate) fn start(
        self,
        node: &NodeHandle,
        machine: &'static dyn AnyMachine,
        state: Job<Kept>,
        progress: Arc<Progress>,
    ) -> io::Result<()> {
        let Self { tasks, trials, sizes } = self;
        let trial_node = node.clone();
        let trial_sizes = Arc::clone(&sizes);
        let trial_progress = Arc::clone(&progress);
        spawn("quorate-trials", move || {
            for QueuedTrial { work, bytes } in trials {
                report(work.run(machine, &trial_progress), &trial_node);
                trial_sizes.trials.fetch_sub(bytes, Ordering::Relaxed);
            }
        })?;
        let node = node.clone();
        spawn("quorate-state", move || {
            progress.pulse.watch_this_thread();
            let serve = || serve(state(), &tasks, &sizes.tasks, &progress, &node);
            let ended = catch_unwind(AssertUnwindSafe(serve)).unwrap_or_else(|panic| {
                let index = Index(progress.applied.load(Ordering::Relaxed));
                Err(StopError::Panicked { index, message: message_of(&*panic) })
            });
            if let Err(error) = ended {
                _ = node.with(|_, dispatcher, _| dispatcher.finish(Err(error)));
            }
        })
    }
}

/// Runs the state, until the node has ended.
#[expect(clippy::disallowed_methods, reason = "no simulation has threads")]
fn serve(
    state: Kept,
    tasks: &mpsc::Receiver<Vec<Task>>,
    queued_bytes: &AtomicUsize,
    progress: &Arc<Progress>,
    node: &NodeHandle,
) -> Result<(), StopError> {
    let mut state = State::new(state, Arc::clone(progress));
    state.clock = system::now;
    for task in tasks.iter().flatten() {
        let bytes = bytes_of(&task);
        for work in state.run(task)? {
            finish(work, state.machine(), progress, node);
        }
        let before = queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        let after = before - bytes;
        // Deliveries resume when the queue has just become half empty.
        if before > QUEUE_BYTES / 2 && after <= QUEUE_BYTES / 2 {
            _ = node.with(|relay, _, now| relay.resume(now));
        }
    }
    Ok(())
}

/// Passes the result of `work` to the core. Work on a clone of the state gets a thread of its own.
fn finish(
    work: Work,
    machine: &'static dyn AnyMachine,
    progress: &Arc<Progress>,
    node: &NodeHandle,
) {
    let Some(failure) = work.failure("the system cannot start a thread") else {
        // Only work that needs a thread has a report for this failure.
        report(work.run(machine, progress), node);
        return;
    };
    let other = node.clone();
    let progress = Arc::clone(progress);
    if spawn("quorate-snapshot", move || report(work.run(machine, &progress), &other)).is_err() {
        report(failure, node);
    }
}

fn report(report: Report, node: &NodeHandle) {
    // An error means that the node has ended.
    _ = node.with(move |relay, _, now| report.pass_to(relay, now));
}

/// Starts a thread whose stack has room for the deepest value that the codec accepts.
fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(run).map(drop)
}

/// Returns how much memory a waiting task needs, apart from a small constant.
fn bytes_of(task: &Task) -> usize {
    match task {
        Task::Deliver(Delivery::Committed(entries)) => entries.iter().map(Entry::cost_bytes).sum(),
        Task::Deliver(Delivery::Snapshot { data, .. }) => data.len(),
        _ => 0,
    }
}

/// The size of the entries that wait for the state, and that of the waiting compatibility checks.
const QUEUE_BYTES: usize = 16 << 20;
