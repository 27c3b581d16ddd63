//! The state of one node, and the callers that wait for it. It has a thread of its own, so that a
//! slow command delays no heartbeat.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use quorate_consensus::{Entry, Index, Payload};

use crate::entry::Member;
use crate::error::{ReadError, StopError, WriteError};
use crate::machine::StateMachine;
use crate::relay::Delivery;
use crate::replicated::{Effect, Outcome, Replicated, Unreadable};
use crate::reply::Reply;
use crate::requests::Request;

/// The state of one node.
pub(crate) struct State<S: StateMachine> {
    replicated: Replicated<S>,
    applied: Index,
    /// The same, for other threads.
    progress: Arc<AtomicU64>,
    /// The pieces of a snapshot that have arrived.
    incoming: BytesMut,
    callers: BTreeMap<Request, Caller<S::Answer>>,
    reads: BTreeMap<u64, ReadCall<S>>,
    watches: Vec<Watch<S>>,
    /// The number of watches at which dropped ones are removed.
    max_watches: usize,
    /// Whether the state is at least as new as the cluster was when this node started.
    is_current: bool,
}

/// The next task of the state.
pub(crate) enum Task<S: StateMachine> {
    Deliver(Delivery),
    /// The caller of a request. It comes before the entry.
    Call(Request, Caller<S::Answer>),
    Read(u64, ReadCall<S>),
    Watch(Watch<S>),
}

/// The caller of a request.
pub(crate) enum Caller<A> {
    Write(Reply<Result<A, WriteError>>),
    /// It waits until the members have changed.
    Members(Reply<Result<(), WriteError>>),
}

/// Dropping this list sends the answers, also if a later entry has failed.
type Answers<S> = Vec<Reply<Result<<S as StateMachine>::Answer, WriteError>>>;

/// Reads the state, and answers the caller.
pub(crate) type ReadCall<S> = Box<dyn FnOnce(Result<&S, ReadError>) + Send>;

/// Looks at the state, unless it is too old, and answers the caller if it finds what it waits for.
/// Returns whether the watch is over, also because the caller has left.
pub(crate) type Watch<S> = Box<dyn FnMut(Option<&S>) -> bool + Send>;

/// A message from the state to the core.
pub(crate) enum Report<S: StateMachine> {
    /// The answers to the writes of one delivery. Callers that are woken together, on the thread of
    /// the driver, write their next commands together too, and share a sync.
    Answers(Answers<S>),
    /// The wanted members, and the request that has asked for one.
    Members(Option<(Request, Member)>, Vec<Member>),
    /// The state contains everything that was committed before this read.
    Confirmed(u64),
    /// The state for a snapshot.
    Snapshot(Index, Box<Replicated<S>>),
}

impl<S: StateMachine> State<S> {
    pub(crate) fn new(progress: Arc<AtomicU64>) -> Self {
        Self {
            replicated: Replicated::default(),
            applied: Index::ZERO,
            progress,
            incoming: BytesMut::new(),
            callers: BTreeMap::new(),
            reads: BTreeMap::new(),
            watches: Vec::new(),
            max_watches: MIN_WATCHES,
            is_current: false,
        }
    }

    /// Returns the last applied entry and the state.
    pub(crate) const fn get(&self) -> (Index, &S) {
        (self.applied, &self.replicated.state)
    }

    /// Carries out a task. An error ends the node.
    pub(crate) fn run(&mut self, task: Task<S>) -> Result<Vec<Report<S>>, StopError> {
        match task {
            Task::Deliver(delivery) => return self.deliver(delivery),
            Task::Call(request, caller) => {
                self.callers.insert(request, caller);
            }
            Task::Read(read, call) => {
                self.reads.insert(read, call);
            }
            Task::Watch(mut watch) => {
                if !watch(self.current()) {
                    self.watches.push(watch);
                }
                if self.max_watches < self.watches.len() {
                    self.look();
                    self.max_watches = MIN_WATCHES.max(2 * self.watches.len());
                }
            }
        }
        Ok(Vec::new())
    }

    fn deliver(&mut self, delivery: Delivery) -> Result<Vec<Report<S>>, StopError> {
        let mut reports = Vec::new();
        match delivery {
            Delivery::Committed(entries) => {
                let mut answers = Vec::new();
                for entry in entries {
                    reports.extend(self.apply(entry, &mut answers)?);
                }
                if !answers.is_empty() {
                    reports.push(Report::Answers(answers));
                }
                self.progress.store(self.applied.0, Ordering::Relaxed);
                self.look();
            }
            Delivery::Snapshot { last_index, offset, data, is_last } => {
                if offset == 0 {
                    self.incoming.clear();
                }
                self.incoming.extend_from_slice(&data);
                if is_last {
                    reports.push(self.restore(last_index)?);
                    self.progress.store(self.applied.0, Ordering::Relaxed);
                    self.look();
                }
            }
            Delivery::Read { read, outcome } => {
                if let Some(call) = self.reads.remove(&read) {
                    call(outcome.map(|()| &self.replicated.state));
                } else {
                    self.is_current = true;
                    self.look();
                    reports.push(Report::Confirmed(read));
                }
            }
            Delivery::Ended { request, error } => match self.callers.remove(&request) {
                Some(Caller::Write(caller)) => caller.send(Err(error)),
                Some(Caller::Members(caller)) => caller.send(Err(error)),
                None => {}
            },
            Delivery::Changed { request } => {
                if let Some(Caller::Members(caller)) = self.callers.remove(&request) {
                    caller.send(Ok(()));
                }
            }
            Delivery::SnapshotDue { at } => {
                reports.push(Report::Snapshot(at, Box::new(self.replicated.clone())));
            }
        }
        Ok(reports)
    }

    fn apply(
        &mut self,
        entry: Entry,
        answers: &mut Answers<S>,
    ) -> Result<Option<Report<S>>, StopError> {
        let Entry { index, payload, .. } = entry;
        let Payload::Data(data) = payload else {
            self.applied = index;
            return Ok(None);
        };
        let effect = guarded(index, || self.replicated.apply(data))?;
        self.applied = index;
        match effect {
            Effect::None => Ok(None),
            Effect::Member(request, member) => {
                // Callers repeat a change for which they have waited too long.
                self.callers.retain(|_, caller| match caller {
                    Caller::Members(caller) => !caller.is_abandoned(),
                    Caller::Write(_) => true,
                });
                if let Some(Caller::Members(caller)) = self.callers.get_mut(&request) {
                    caller.stop_counting();
                }
                let wanted = self.replicated.directory.members.get(&member.node);
                let wanted = wanted.cloned().unwrap_or_else(|| member.clone());
                Ok(Some(Report::Members(Some((request, member)), vec![wanted])))
            }
            Effect::Answer(request, outcome) => {
                match (self.callers.remove(&request), outcome) {
                    (Some(Caller::Write(caller)), Outcome::Answer(answer)) => {
                        answers.push(caller.with(Ok(answer)));
                    }
                    (Some(Caller::Write(caller)), Outcome::Unknown) => {
                        caller.send(Err(WriteError::Unknown));
                    }
                    (Some(Caller::Members(caller)), _) => {
                        caller.send(Err(WriteError::Unknown));
                    }
                    (None, _) => {}
                }
                Ok(None)
            }
        }
    }

    /// Replaces the state by the snapshot that has arrived.
    fn restore(&mut self, index: Index) -> Result<Report<S>, StopError> {
        let bytes: Bytes = std::mem::take(&mut self.incoming).freeze();
        self.replicated = guarded(index, || Replicated::decode(bytes))?;
        self.applied = index;
        let members = self.replicated.directory.members.values().cloned().collect();
        Ok(Report::Members(None, members))
    }

    /// Shows the state to the watches.
    fn look(&mut self) {
        let state = self.is_current.then_some(&self.replicated.state);
        self.watches.retain_mut(|watch| !watch(state));
    }

    /// Returns the state, unless it may be older than the start of this node.
    fn current(&self) -> Option<&S> {
        self.is_current.then_some(&self.replicated.state)
    }
}

/// Runs code of the user for the entry `index`. A panic and unreadable data end the node.
fn guarded<T>(index: Index, run: impl FnOnce() -> Result<T, Unreadable>) -> Result<T, StopError> {
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(result) => {
            result.map_err(|error| StopError::Unreadable { index, reason: error.to_string() })
        }
        Err(panic) => Err(StopError::Panicked { index, message: message_of(&*panic) }),
    }
}

/// Returns the message of a panic.
pub(crate) fn message_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned()
}

const MIN_WATCHES: usize = 64;
