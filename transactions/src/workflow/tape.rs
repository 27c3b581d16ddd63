//! The open operations of a running function, and the answers that they get.
//!
//! A replay must repeat each race with the same winner, in whichever order a `select!` polls. So at
//! most one future is ever ready: `Replay` *offers* the oldest answer that a future waits for, and
//! polls the function. If the function is busy with something else, the answer stays in the queue
//! until that future is polled again.

mod recording;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_core::{Deadlines, Instant};

pub(super) use self::recording::{Mode, Room};
use super::value::Comparison;
use super::{Cause, StepError};
use crate::saga::Task;
use crate::saga::flow::{Halt, Input, Operation, OperationKind, Policy, Signal};
use crate::saga::record::End;

pub(super) type SharedTape = Arc<Mutex<Tape>>;

/// The state that a function shares with its `Replay`.
#[derive(Default)]
pub(super) struct Tape {
    /// The wall time of the present turn.
    pub(super) now: Instant,
    /// The first fault. No operation begins or ends afterwards.
    pub(super) fault: Option<Halt>,
    /// The settings of the steps that the core has not got yet.
    pub(super) policies: Vec<(usize, Policy)>,
    mode: Mode,
    /// All operations, by their indexes.
    slots: Vec<Slot>,
    /// The index of the first operation of the present turn.
    first_of_turn: usize,

    /// The steps whose futures exist, and have not returned.
    open_steps: BTreeSet<usize>,
    /// The steps whose futures the present turn has dropped.
    dropped: BTreeSet<usize>,
    /// The pivot, unless the function has seen its refusal.
    pivot: Option<usize>,

    timers: Deadlines<usize>,
    /// The unanswered waits for each name of a signal.
    waits: BTreeMap<Arc<str>, BTreeSet<usize>>,
    /// The answers that the function has not taken, oldest first.
    queue: VecDeque<Answer>,
    offer: Option<Offer>,
    taken_signals: usize,
    /// The names of the consumed signals that had no key.
    taken_without_key: BTreeSet<String>,
    patches: BTreeMap<Arc<str>, bool>,
}

struct Slot {
    operation: Operation,
    /// `None` while a replay has not reached the operation.
    code: Option<Code>,
    /// Set if the future exists, and was polled since its last offer.
    waker: Option<Waker>,
}

/// The one answer that is available in the present poll.
#[derive(Clone, Copy)]
struct Offer {
    /// The operation that may take it.
    index: usize,
    /// Its position in the queue.
    position: usize,
}

/// An operation as the function asks for it.
pub(super) struct Request {
    /// `Persistent` stands for each step but the pivot, because its settings decide the kind.
    pub(super) kind: OperationKind,
    pub(super) name: Arc<str>,
    pub(super) input: Bytes,
    pub(super) is_same_input: Comparison,
    pub(super) has_output: bool,
    pub(super) duration: Option<Duration>,
    pub(super) policy: Policy,
    pub(super) code: Code,
}

/// The code of a step. It is empty for other operations.
#[derive(Default)]
pub(super) struct Code {
    pub(super) act: Option<Action>,
    pub(super) undo: Option<Action>,
}

/// Decodes the input of a task, and begins the attempt.
pub(super) type Action = Arc<dyn Fn(Task) -> Result<Acting, StepError> + Send + Sync>;
type Acting = BoxFuture<'static, Result<Bytes, StepError>>;

pub(super) enum Answer {
    Step { index: usize, end: End, bytes: Bytes },
    Signal(Arc<Signal>),
    Elapsed { index: usize },
}

impl Request {
    pub(super) fn new(kind: OperationKind, name: &str) -> Self {
        Self {
            kind,
            name: name.into(),
            input: Bytes::new(),
            is_same_input: |_, _| true,
            has_output: false,
            duration: None,
            policy: Policy::default(),
            code: Code::default(),
        }
    }
}

impl Tape {
    /// Opens an operation, and returns its index. Returns `None` after a fault.
    pub(super) fn register(&mut self, request: Request) -> Option<usize> {
        if self.fault.is_some() {
            return None;
        }
        let index = self.place(&request).map_err(|halt| self.fault = Some(halt)).ok()?;
        let slot = &mut self.slots[index];
        slot.code = Some(request.code);

        let Operation { kind, until, .. } = slot.operation;
        if kind.is_step() {
            self.open_steps.insert(index);
        }
        if kind == OperationKind::Pivot {
            self.pivot = Some(index);
        }
        if kind == OperationKind::Signal {
            self.waits.entry(request.name).or_default().insert(index);
        }
        if let (OperationKind::Sleep | OperationKind::Signal, Some(until)) = (kind, until) {
            self.timers.set(index, until);
        }
        if request.policy != Policy::default() {
            self.policies.push((index, request.policy));
        }
        Some(index)
    }

    pub(super) fn take_answer(&mut self, index: usize, waker: &Waker) -> Poll<Answer> {
        let offer = self.offer.take_if(|offer| offer.index == index && self.fault.is_none());
        let Some(answer) = offer.and_then(|offer| self.queue.remove(offer.position)) else {
            self.slots[index].waker = Some(waker.clone());
            return Poll::Pending;
        };

        self.open_steps.remove(&index);
        self.close(index);
        match &answer {
            Answer::Signal(signal) => {
                self.taken_signals += 1;
                if signal.key.is_empty() {
                    self.taken_without_key.insert(signal.name.clone());
                }
            }
            Answer::Step { end, .. } if *end != End::Done && self.pivot == Some(index) => {
                self.pivot = None;
            }
            Answer::Step { .. } | Answer::Elapsed { .. } => {}
        }
        Poll::Ready(answer)
    }

    /// Ends an operation whose future is dropped.
    pub(super) fn withdraw(&mut self, index: usize) {
        self.close(index);
        if self.open_steps.remove(&index) {
            self.dropped.insert(index);
        }
    }

    pub(super) fn fail(&mut self, cause: Cause, reason: impl AsRef<str>) {
        self.fault.get_or_insert_with(|| Halt::new(cause, reason));
    }

    pub(super) fn enqueue(&mut self, input: Input) {
        match input {
            Input::Signal(signal) => self.queue.push_back(Answer::Signal(signal)),
            Input::Step { index, end, bytes } if self.open_steps.contains(&index) => {
                self.queue.push_back(Answer::Step { index, end, bytes });
            }
            // The function has dropped the step.
            Input::Step { .. } => {}
        }
    }

    /// Offers the oldest answer that a future waits for, and returns the waker of that future. If
    /// there is none, ends the timers that are due at `time`.
    pub(super) fn next_offer(&mut self, time: Instant) -> Option<Waker> {
        loop {
            let mut answers = self.queue.iter().enumerate();
            self.offer = answers.find_map(|(position, answer)| {
                Some(Offer { index: self.recipient(answer)?, position })
            });
            if let Some(offer) = self.offer {
                return self.slots[offer.index].waker.take();
            }
            self.queue.push_back(Answer::Elapsed { index: self.timers.pop_due(time)? });
        }
    }

    pub(super) fn has_running_step(&self) -> bool {
        self.open_steps.iter().any(|index| self.slots[*index].waker.is_some())
    }

    /// Returns the number of operations whose futures wait.
    pub(super) fn waker_count(&self) -> usize {
        self.slots.iter().filter(|slot| slot.waker.is_some()).count()
    }

    pub(super) fn action(&self, task: &Task) -> Option<Action> {
        let code = self.slots.get(task.index)?.code.as_ref()?;
        if task.is_undo() { code.undo.clone() } else { code.act.clone() }
    }

    /// Removes the code of all steps, which may own the `Saga`, and so this tape.
    pub(super) fn take_code(&mut self) -> Vec<Code> {
        self.slots.iter_mut().filter_map(|slot| slot.code.take()).collect()
    }

    fn recipient(&self, answer: &Answer) -> Option<usize> {
        let is_polled = |index: &usize| self.slots[*index].waker.is_some();
        match answer {
            Answer::Step { index, .. } | Answer::Elapsed { index } => {
                Some(*index).filter(is_polled)
            }
            Answer::Signal(signal) => {
                self.waits.get(&*signal.name)?.iter().copied().find(is_polled)
            }
        }
    }

    /// Makes sure that an operation gets no further offer.
    fn close(&mut self, index: usize) {
        self.slots[index].waker = None;
        self.timers.remove(&index);
        let name = &self.slots[index].operation.name;
        if let Some(waits) = self.waits.get_mut(name) {
            waits.remove(&index);
            if waits.is_empty() {
                self.waits.remove(name);
            }
        }
    }
}
