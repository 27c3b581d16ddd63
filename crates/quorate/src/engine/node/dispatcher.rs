//! The application of a node. It passes deliveries and callers to the state, which has threads of
//! its own or, in simulations, runs on that of the driver.
//!
//! ```text
//! Raft --> deliveries --> queue --> state, answers
//!   ^                       |
//!   +-- hold, resume <------+ too long, short again
//! ```

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::UNIX_EPOCH;

use futures::channel::oneshot;
use quorate_consensus::{Index, Membership, raft};
use quorate_core::{Instant, NodeId, Wall};
use quorate_transport::Application;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_wal::data_dir::Run;

use crate::ClusterId;
use crate::codec::Spool;
use crate::engine::admin::meter::Meter;
use crate::engine::admin::status::Status;
use crate::engine::error::StopError;
use crate::engine::protocol::directory_numbers::DirectoryNumbers;
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::relay::{Delivery, Event, Relay};
use crate::engine::state::disk::{FullDisk, Outgoing};
use crate::engine::state::keeper::Kept;
use crate::engine::state::machine::erased::AnyState;
use crate::engine::state::pulse::Pulse;
use crate::engine::state::saveable::Saveable;
use crate::engine::state::threads::Queues;
use crate::engine::state::{State, Task};

/// The application of a node.
pub(crate) struct Dispatcher {
    place: Place,
    /// Ends the node. `None` once the node is ending.
    end: Option<oneshot::Sender<Result<(), StopError>>>,
    environment: Box<dyn Environment>,
    /// The source of the wall time. `None` if the timer belongs to the caller.
    runtime: Option<AnyRuntime>,
    progress: Arc<Progress>,
    bad_frames: u64,
}

/// Where the state runs: on the thread of the driver, or on threads of its own.
enum Place {
    Inline(Box<State>),
    Threads(Queues),
}

/// The facts about a node that other threads read.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The last entry that the state has applied.
    pub(crate) applied: AtomicU64,
    /// The term of the last change of the leader.
    pub(crate) term: AtomicU64,
    /// Whether the storage may forget its doubt.
    pub(crate) has_doubt_ended: AtomicBool,
    /// The lowest stamp with which the state would apply a new write of a remote client.
    pub(crate) floor: AtomicU64,
    pub(crate) identity: OnceLock<Identity>,
    pub(crate) meter: Meter,
    pub(crate) pulse: Pulse,
    pub(crate) saveable: Saveable,
    pub(crate) outgoing: Outgoing,
    /// The place for temporary files. Unset if the storage belongs to the caller.
    pub(crate) directory: OnceLock<PathBuf>,
    /// The present run on that directory.
    pub(crate) run: OnceLock<Arc<Run>>,
    /// The problems that the start has found in the directory.
    pub(crate) start_warnings: OnceLock<Vec<String>>,
    /// Unset for a state in memory.
    pub(crate) full_disk: OnceLock<Arc<FullDisk>>,
    leader: Mutex<Option<NodeId>>,
}

impl Progress {
    pub(crate) fn new_spool(&self) -> Spool {
        Spool::new(self.directory.get().cloned())
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        *self.leader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns why the directory keeps this node from taking part.
    pub(crate) fn impairment(&self) -> Option<String> {
        self.run.get()?.impairment()
    }

    /// Returns the gravest problem of the directory.
    pub(crate) fn directory_problem(&self) -> Option<String> {
        self.run.get()?.warnings().into_iter().next()
    }

    /// Adds the problems of the directory to `status`.
    pub(crate) fn report_directory(&self, status: &mut Status) {
        let Some(run) = self.run.get() else { return };
        status.created_at = run.created_at();
        status.warnings.extend(run.warnings());
        status.warnings.extend(run.rebuild_warning());
        status.warnings.extend(self.start_warnings.get().into_iter().flatten().cloned());

        // The core takes each log that refuses writes for a full disk.
        status.is_disk_full &= !run.is_stalled();
        status.is_disk_full |= self.full_disk.get().is_some_and(|disk| disk.is_full());
    }

    fn set_leader(&self, leader: Option<NodeId>) {
        *self.leader.lock().unwrap_or_else(PoisonError::into_inner) = leader;
    }
}

/// The network and the disk, apart from messages and records.
pub(crate) trait Environment: Send + 'static {
    /// Receives the address of another node. An empty address ends the dials to it.
    fn set_address(&self, node: NodeId, address: &str);

    /// Receives the identity of the cluster.
    fn set_identity(&self, identity: Identity);

    /// Receives the leader and the members at the start, and whenever they may have changed.
    fn set_leader(&self, leader: Option<NodeId>, members: &Membership);

    /// Makes `numbers` durable, and then passes them to `Relay::handle_directories_stored`.
    fn store_directories(&self, numbers: DirectoryNumbers);

    /// Adds the figures of the disk and of the network.
    fn measure(&self, status: &mut Status);
}

/// The environment of a node whose transport and storage belong to its caller.
impl Environment for () {
    fn set_address(&self, _: NodeId, _: &str) {}

    fn set_identity(&self, _: Identity) {}

    fn set_leader(&self, _: Option<NodeId>, _: &Membership) {}

    fn store_directories(&self, _: DirectoryNumbers) {}

    fn measure(&self, _: &mut Status) {}
}

impl Dispatcher {
    /// Makes an application whose state is on the thread of the driver. `end` receives the reason
    /// for which the node must end.
    pub(crate) fn new(
        state: Kept,
        end: oneshot::Sender<Result<(), StopError>>,
        progress: Arc<Progress>,
    ) -> Self {
        let place = Place::Inline(Box::new(State::new(state, Arc::clone(&progress))));
        Self::at(place, end, progress)
    }

    /// Makes an application whose state is on the threads behind `queues`.
    pub(crate) fn with_threads(
        end: oneshot::Sender<Result<(), StopError>>,
        progress: Arc<Progress>,
        queues: Queues,
    ) -> Self {
        Self::at(Place::Threads(queues), end, progress)
    }

    pub(crate) fn within(self, environment: Box<dyn Environment>, runtime: &AnyRuntime) -> Self {
        Self { environment, runtime: Some(runtime.clone()), ..self }
    }

    fn at(
        place: Place,
        end: oneshot::Sender<Result<(), StopError>>,
        progress: Arc<Progress>,
    ) -> Self {
        let environment = Box::new(());
        Self { place, end: Some(end), environment, runtime: None, progress, bad_frames: 0 }
    }

    /// Passes `task` to the state.
    pub(crate) fn give(&mut self, relay: &mut Relay, now: Instant, task: Task) {
        // After a failure, no further entry may be applied.
        if self.end.is_none() {
            return;
        }
        match &mut self.place {
            Place::Inline(state) => match state.run(task) {
                Ok(follow_ups) => {
                    for work in follow_ups {
                        work.run(state.machine(), &self.progress).pass_to(relay, now);
                    }
                }
                Err(error) => self.finish(Err(error)),
            },
            Place::Threads(queues) => {
                queues.push(task);
                if queues.is_full() {
                    relay.hold();
                }
            }
        }
    }

    /// Ends the node.
    pub(crate) fn finish(&mut self, result: Result<(), StopError>) {
        if let Some(end) = self.end.take() {
            _ = end.send(result);
        }
    }

    /// Returns the last applied entry and the state, if it is on this thread.
    pub(crate) fn state(&self) -> Option<(Index, &dyn AnyState)> {
        match &self.place {
            Place::Inline(state) => Some(state.get()),
            Place::Threads(_) => None,
        }
    }

    pub(crate) fn status(&self, relay: &Relay) -> Status {
        let mut status = relay.status();
        status.applied = Index(self.progress.applied.load(Ordering::Relaxed));
        status.snapshot_error = status.snapshot_error.or_else(|| self.progress.saveable.error());
        status.bad_frames += self.bad_frames;
        self.environment.measure(&mut status);
        self.progress.report_directory(&mut status);
        status
    }
}

impl Application<Relay> for Dispatcher {
    /// Not called, because [`deliver_to`](Self::deliver_to) is.
    fn deliver(&mut self, _: Delivery) {}

    fn deliver_to(&mut self, relay: &mut Relay, now: Instant, delivery: Delivery) {
        if let (Delivery::Committed(_), Some(run)) = (&delivery, self.progress.run.get()) {
            let commit = relay.known_commit();
            run.note_commit(commit.index.0, commit.term.0);
        }
        self.give(relay, now, Task::Deliver(delivery));
    }

    fn event_to(&mut self, relay: &mut Relay, now: Instant, event: Event) {
        #[cfg(feature = "tracing")]
        crate::engine::admin::events::report(relay, &event);

        if let (Event::Raft(_) | Event::Identified(_), Some(raft)) = (&event, relay.raft()) {
            self.environment.set_leader(raft.status().leader, raft.membership());
        }
        if let (Event::WallTimeDue, Some(runtime)) = (&event, &self.runtime) {
            relay.handle_wall_time(now, Wall::from(UNIX_EPOCH + runtime.time_since_1970()));
        }
        self.event(event);
    }

    fn event(&mut self, event: Event) {
        match event {
            Event::Raft(raft::Event::LeaderChanged { leader, term, .. }) => {
                self.progress.term.store(term.0, Ordering::Relaxed);
                self.progress.set_leader(leader);
            }
            Event::Raft(_) | Event::WallTimeDue => {}
            Event::Address { node, address } => self.environment.set_address(node, &address),
            Event::Identified(identity) => {
                self.progress.identity.get_or_init(|| identity.clone());
                self.environment.set_identity(identity);
            }
            Event::DoubtEnded => self.progress.has_doubt_ended.store(true, Ordering::Relaxed),
            Event::Removed => self.finish(Err(StopError::Removed)),
            Event::Replaced => self.finish(Err(StopError::Replaced)),
            Event::Yielded { node, cluster } => {
                self.finish(Err(StopError::Yielded { node, cluster: ClusterId(cluster) }));
            }
            Event::DirectoriesDue(numbers) => self.environment.store_directories(numbers),
            Event::Superseded => self.finish(Err(StopError::Superseded)),
            Event::Forked { entry, leader } => {
                self.finish(Err(StopError::Forked { entry, leader }));
            }
            Event::Diverged { index } => self.finish(Err(StopError::Diverged { index })),
            Event::NotSkipped { entry, node } => {
                self.finish(Err(StopError::NotSkipped { index: entry.index, node }));
            }
            Event::Stopped => self.finish(Ok(())),
        }
    }

    fn undecodable(&mut self, _: NodeId) {
        self.bad_frames += 1;
    }
}
