//! The application of a node: it passes deliveries and callers to the state, which is on a thread
//! of its own or, in simulations, on that of the driver.
//!
//! ```text
//! Raft --> deliveries --> queue --> state, answers
//!   ^                       |
//!   +-- hold, resume <------+ too long, short again
//! ```

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc;
use std::{io, thread};

use bytes::Bytes;
use futures::channel::oneshot;
use quorate_consensus::{Entry, Index};
use quorate_core::{Instant, NodeId};
use quorate_transport::{Application, Handle};

use crate::error::StopError;
use crate::machine::StateMachine;
use crate::relay::{Delivery, Event, Relay};
use crate::replicated::Replicated;
use crate::state::{Report, State, Task, message_of};
use crate::status::Status;

/// The application of a node.
pub(crate) struct Front<S: StateMachine> {
    place: Place<S>,
    /// Ends the node. `None` if it was used.
    end: Option<oneshot::Sender<Result<(), StopError>>>,
    surroundings: Box<dyn Surroundings>,
    /// The last entry that the state has applied.
    applied: Arc<AtomicU64>,
    bad_frames: u64,
}

/// Where the state is.
enum Place<S: StateMachine> {
    Here(Box<State<S>>),
    Thread(Queue<S>),
}

/// The queue of the thread with the state.
struct Queue<S: StateMachine> {
    tasks: mpsc::Sender<Vec<Task<S>>>,
    /// Callers, which leave with the next delivery: each message may wake the thread.
    callers: Vec<Task<S>>,
    queued_bytes: Arc<AtomicUsize>,
}

/// The network and the disk, apart from messages and records.
pub(crate) trait Surroundings: Send + 'static {
    /// Receives the address of another node.
    fn set_address(&self, node: NodeId, address: &str);

    /// Adds the figures of the disk and of the network.
    fn measure(&self, status: &mut Status);
}

impl Surroundings for () {
    fn set_address(&self, _: NodeId, _: &str) {}

    fn measure(&self, _: &mut Status) {}
}

impl<S: StateMachine> Front<S> {
    /// Makes an application whose state is on the thread of the driver. `end` receives the reason
    /// for which the node must end.
    pub(crate) fn new(end: oneshot::Sender<Result<(), StopError>>) -> Self {
        let applied = Arc::default();
        let place = Place::Here(Box::new(State::new(Arc::clone(&applied))));
        Self { place, end: Some(end), surroundings: Box::new(()), applied, bad_frames: 0 }
    }

    /// Makes an application whose state is on a thread of its own. The second result starts it.
    pub(crate) fn with_thread(
        end: oneshot::Sender<Result<(), StopError>>,
        surroundings: Box<dyn Surroundings>,
    ) -> (Self, impl FnOnce(Handle<Relay, Self>) -> io::Result<()>) {
        let (tasks, receiver) = mpsc::channel();
        let queued_bytes = Arc::new(AtomicUsize::new(0));
        let callers = Vec::new();
        let queue = Queue { tasks, callers, queued_bytes: Arc::clone(&queued_bytes) };
        let applied = Arc::default();
        let progress = Arc::clone(&applied);
        let start = move |handle| {
            let serve = move || serve(&receiver, &queued_bytes, progress, &handle);
            thread::Builder::new().name("quorate-state".to_owned()).spawn(serve).map(drop)
        };
        let place = Place::Thread(queue);
        (Self { place, end: Some(end), surroundings, applied, bad_frames: 0 }, start)
    }

    /// Passes `task` to the state.
    pub(crate) fn give(&mut self, relay: &mut Relay, now: Instant, task: Task<S>) {
        // After a failure, no further entry may be applied.
        if self.end.is_none() {
            return;
        }
        match &mut self.place {
            Place::Here(state) => match state.run(task) {
                Ok(reports) => reports.into_iter().for_each(|it| handle(relay, now, it)),
                Err(error) => self.finish(Err(error)),
            },
            Place::Thread(queue) => {
                let is_caller = matches!(task, Task::Call(..) | Task::Read(..));
                let bytes = bytes_of(&task);
                queue.callers.push(task);
                if is_caller {
                    return;
                }
                let before = queue.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
                if QUEUE_BYTES < before + bytes {
                    relay.hold();
                }
                // The thread has ended only if the state has failed.
                _ = queue.tasks.send(std::mem::take(&mut queue.callers));
            }
        }
    }

    /// Returns the last applied entry and the state, if it is on this thread.
    pub(crate) fn state(&self) -> Option<(Index, &S)> {
        match &self.place {
            Place::Here(state) => Some(state.get()),
            Place::Thread(_) => None,
        }
    }

    /// Ends the node.
    pub(crate) fn finish(&mut self, result: Result<(), StopError>) {
        if let Some(end) = self.end.take() {
            _ = end.send(result);
        }
    }

    pub(crate) fn status(&self, relay: &Relay) -> Status {
        let mut status = relay.status();
        status.applied = Index(self.applied.load(Ordering::Relaxed));
        status.bad_frames += self.bad_frames;
        self.surroundings.measure(&mut status);
        status
    }
}

impl<S: StateMachine> Application<Relay> for Front<S> {
    /// Not called, because [`deliver_to`](Self::deliver_to) is.
    fn deliver(&mut self, _: Delivery) {}

    fn deliver_to(&mut self, relay: &mut Relay, now: Instant, delivery: Delivery) {
        self.give(relay, now, Task::Deliver(delivery));
    }

    fn event(&mut self, event: Event) {
        match event {
            Event::Address { node, address } => self.surroundings.set_address(node, &address),
            Event::Removed => self.finish(Err(StopError::Removed)),
            Event::Stopped => self.finish(Ok(())),
            Event::Raft(_) => {}
        }
    }

    fn undecodable(&mut self, _: NodeId) {
        self.bad_frames += 1;
    }
}

/// Runs the state on its thread, until the node has ended.
fn serve<S: StateMachine>(
    tasks: &mpsc::Receiver<Vec<Task<S>>>,
    queued_bytes: &AtomicUsize,
    progress: Arc<AtomicU64>,
    node: &Handle<Relay, Front<S>>,
) {
    let applied = Arc::clone(&progress);
    let served = catch_unwind(AssertUnwindSafe(|| {
        let mut state = State::new(progress);
        for task in tasks.iter().flatten() {
            let bytes = bytes_of(&task);
            state.run(task)?.into_iter().for_each(|report| pass_on(report, node));
            let before = queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
            if (before - bytes..before).contains(&(QUEUE_BYTES / 2)) {
                _ = node.with(|relay, _, now| relay.resume(now));
            }
        }
        Ok(())
    }));
    let ended = served.unwrap_or_else(|panic| {
        let index = Index(applied.load(Ordering::Relaxed));
        Err(StopError::Panicked { index, message: message_of(&*panic) })
    });
    if let Err(error) = ended {
        _ = node.with(|_, front, _| front.finish(Err(error)));
    }
}

/// Passes a report to the core. Snapshots are encoded on a thread of their own.
fn pass_on<S: StateMachine>(report: Report<S>, node: &Handle<Relay, Front<S>>) {
    let Report::Snapshot(at, replicated) = report else {
        _ = node.with(move |relay, _, now| handle(relay, now, report));
        return;
    };
    let other = node.clone();
    let encode_and_save = move || {
        let bytes = encode(&replicated);
        _ = other.with(move |relay, _, now| relay.save_snapshot(now, at, bytes));
    };
    let thread = thread::Builder::new().name("quorate-snapshot".to_owned());
    if thread.spawn(encode_and_save).is_err() {
        _ = node.with(move |relay, _, now| relay.save_snapshot(now, at, None));
    }
}

fn encode<S: StateMachine>(replicated: &Replicated<S>) -> Option<Bytes> {
    catch_unwind(AssertUnwindSafe(|| replicated.encode().ok())).unwrap_or(None)
}

fn handle<S: StateMachine>(relay: &mut Relay, now: Instant, report: Report<S>) {
    match report {
        Report::Answers(answers) => drop(answers),
        Report::Members(request, members) => relay.want(now, request, members),
        Report::Confirmed(read) => relay.handle_confirmed(now, read),
        Report::Snapshot(at, replicated) => relay.save_snapshot(now, at, encode(&replicated)),
    }
}

/// Returns how much memory a waiting task needs, apart from a small constant.
fn bytes_of<S: StateMachine>(task: &Task<S>) -> usize {
    match task {
        Task::Deliver(Delivery::Committed(entries)) => entries.iter().map(Entry::cost_bytes).sum(),
        Task::Deliver(Delivery::Snapshot { data, .. }) => data.len(),
        _ => 0,
    }
}

/// The size of the entries that wait for the state. Raft keeps further ones in its log.
const QUEUE_BYTES: usize = 16 << 20;
