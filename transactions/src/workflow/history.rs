//! The history of a saga, as people read it.

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quorate_core::Instant;

use super::{Error, Failed, Value, value};
use crate::saga::flow::{Operation, OperationKind, Start, Turn};
use crate::saga::record::{Change, End};

/// One event in the history of a saga. Its `Display` is one line, without the value.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Entry {
    /// The kind of the event.
    pub kind: EntryKind,
    /// The name of the function, the step, the signal or the patch. Empty for other events.
    pub name: String,
    /// The reason of a failure, or the command of an operator. Empty for other events.
    pub message: String,
    /// The time of a signal, or of an action of the function. The results of steps have none.
    pub at: Option<SystemTime>,
    value: Option<Bytes>,
}

/// The kind of an [`Entry`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum EntryKind {
    /// The saga has begun. The value is its input.
    Started,
    /// The function has asked for a step. The value is its input.
    StepStarted,
    /// A step has succeeded. The value is its output.
    StepDone,
    /// A step was refused, given up or parked.
    StepFailed,
    /// A compensation has succeeded.
    Undone,
    /// A compensation was parked.
    UndoFailed,
    /// The function has begun to sleep.
    Sleeping,
    /// The function has begun to wait for a signal.
    Waiting,
    /// A signal has arrived, with its value.
    Signal,
    /// The function has set a deadline.
    Deadline,
    /// The function has taken the new code of a patch.
    Patched,
    /// A caller or an operator has cancelled or resumed the saga.
    Command,
    /// The deadline has passed.
    Expired,
    /// The function has succeeded. The value is its output.
    Returned,
    /// The function has failed.
    Failed,
}

impl Entry {
    fn new(kind: EntryKind, name: &str) -> Self {
        Self { kind, name: name.to_owned(), message: String::new(), at: None, value: None }
    }

    /// Returns the input, the output or the signal of the event, or `None` if it has none.
    ///
    /// # Errors
    ///
    /// [`Error::Type`] if the value is no `T`.
    pub fn value<T: Value>(&self) -> Result<Option<T>, Error> {
        self.value.as_deref().map(value::decode).transpose()
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, message, .. } = self;
        match self.kind {
            EntryKind::Started => write!(f, "{name} started"),
            EntryKind::StepStarted => write!(f, "step {name} started"),
            EntryKind::StepDone => write!(f, "step {name} done"),
            EntryKind::StepFailed => write!(f, "step {name} failed: {message:?}"),
            EntryKind::Undone => write!(f, "step {name} undone"),
            EntryKind::UndoFailed => write!(f, "undo of step {name} failed: {message:?}"),
            EntryKind::Sleeping => write!(f, "sleeping"),
            EntryKind::Waiting => write!(f, "waiting for signal {name}"),
            EntryKind::Signal => write!(f, "signal {name} arrived"),
            EntryKind::Deadline => write!(f, "deadline set"),
            EntryKind::Patched => write!(f, "patch {name} applies"),
            EntryKind::Command => write!(f, "command {message}"),
            EntryKind::Expired => write!(f, "deadline passed"),
            EntryKind::Returned => write!(f, "returned"),
            EntryKind::Failed => write!(f, "failed: {message:?}"),
        }
    }
}

pub(super) fn entries(history: &[Change]) -> Vec<Entry> {
    let mut entries = Vec::new();
    let mut operations: Vec<&Operation> = Vec::new();
    let mut ended = BTreeSet::new();
    let command = |message| Entry { message, ..Entry::new(EntryKind::Command, "") };

    for change in history {
        match change {
            Change::Started { name, input, .. } => {
                let value = Start::decode(input.clone()).ok().map(|start| start.input);
                entries.push(Entry { value, ..Entry::new(EntryKind::Started, name) });
            }
            Change::Turn(turn) => {
                operations.extend(&turn.operations);
                entries.extend(entries_of_turn(turn));
            }
            Change::Step { index, end, bytes } => {
                let Some(step) = operations.get(*index) else { continue };
                // A step with a compensation ends only once, so later ends are of the compensation.
                let has_ended_before = !ended.insert(*index);
                let is_undo = has_ended_before && step.kind == OperationKind::Undoable;
                entries.push(entry_of_end(step, *end, bytes, is_undo));
            }
            Change::Signal(signal) => entries.push(Entry {
                at: Some(system_time(signal.at)),
                value: Some(signal.value.clone()),
                ..Entry::new(EntryKind::Signal, &signal.name)
            }),
            Change::Cancelled => entries.push(command("cancel".to_owned())),
            Change::Resumed(resolution) => entries.push(command(resolution.to_string())),
            Change::Expired => entries.push(Entry::new(EntryKind::Expired, "")),
            // An earlier entry, or the status, has the cause of these.
            Change::TurnedBack | Change::Corrupt => {}
        }
    }
    entries
}

pub(super) fn system_time(wall: Instant) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_nanos(wall.as_nanos())
}

fn entries_of_turn(turn: &Turn) -> impl Iterator<Item = Entry> {
    let operations = turn.operations.iter().map(|Operation { kind, name, input, .. }| match kind {
        OperationKind::Sleep => Entry::new(EntryKind::Sleeping, ""),
        OperationKind::Signal => Entry::new(EntryKind::Waiting, name),
        OperationKind::Deadline => Entry::new(EntryKind::Deadline, ""),
        OperationKind::Patch | OperationKind::RetiredPatch => Entry::new(EntryKind::Patched, name),
        _ => Entry { value: Some(input.clone()), ..Entry::new(EntryKind::StepStarted, name) },
    });
    let result = turn.result.as_ref().map(|result| match result {
        Ok(output) => Entry { value: Some(output.clone()), ..Entry::new(EntryKind::Returned, "") },
        Err(failure) => {
            let message = Failed::decode(failure).to_string();
            Entry { message, ..Entry::new(EntryKind::Failed, "") }
        }
    });
    operations.chain(result).map(|entry| Entry { at: Some(system_time(turn.at)), ..entry })
}

fn entry_of_end(step: &Operation, end: End, bytes: &Bytes, is_undo: bool) -> Entry {
    let entry = |kind| Entry::new(kind, &step.name);
    match end {
        End::Done if is_undo => entry(EntryKind::Undone),
        End::Done => Entry { value: Some(bytes.clone()), ..entry(EntryKind::StepDone) },
        _ => {
            let kind = if is_undo { EntryKind::UndoFailed } else { EntryKind::StepFailed };
            let text = String::from_utf8_lossy(bytes);
            let message = if text.is_empty() { format!("it {end}") } else { text.into() };
            Entry { message, ..entry(kind) }
        }
    }
}
