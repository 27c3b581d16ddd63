//! Compares the operations of a function with a recorded turn, or collects them for a new one.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::Instant;

use super::{Request, Slot, Tape};
use crate::saga::flow::{Halt, Operation, OperationKind, Turn};
use crate::workflow::internal::check_name;
use crate::workflow::replay::{FOREIGN_FUTURE, too_large};
use crate::workflow::{Cause, Failed};

#[derive(Default)]
pub(in crate::workflow) enum Mode {
    /// No turn runs.
    #[default]
    Suspended,
    /// The function repeats a recorded turn, and has yet to ask for the operations in `unmatched`.
    Replaying {
        unmatched: BTreeSet<usize>,
    },
    Recording(Room),
}

/// The limits that are left for a new turn.
pub(in crate::workflow) struct Room {
    pub(in crate::workflow) bytes: usize,
    pub(in crate::workflow) value_bytes: usize,
}

impl Tape {
    pub(in crate::workflow) fn begin_replay(&mut self, recorded: &Turn) {
        self.now = recorded.at;
        self.first_of_turn = self.slots.len();
        self.slots.extend(recorded.operations.iter().cloned().map(Slot::new));
        self.mode = Mode::Replaying { unmatched: (self.first_of_turn..self.slots.len()).collect() };
    }

    /// Checks that the function has done all that `recorded` has, and has ended in the same way.
    pub(in crate::workflow) fn end_replay(
        &mut self,
        recorded: &Turn,
        result: Option<&Result<Bytes, Bytes>>,
    ) -> Result<(), Halt> {
        if let Some(missing) = self.unmatched().find(|it| it.kind != OperationKind::RetiredPatch) {
            return Err(mismatch(&format!("the history has {missing}, which the function skips")));
        }
        self.mode = Mode::Suspended;

        let describe = |result: Option<&Result<Bytes, Bytes>>| match result {
            Some(Ok(_)) => "succeeds",
            Some(Err(_)) => "fails",
            None => "waits",
        };
        let recorded_end = describe(recorded.result.as_ref());
        let end = describe(result);
        if end != recorded_end {
            return Err(mismatch(&format!("the function {end} where its history {recorded_end}")));
        }

        if self.take_dropped(result.is_some()) != recorded.dropped
            || self.taken_signals != recorded.taken_signals
            || self.timers.earliest() != recorded.wake_at
        {
            return Err(mismatch("the function awaits other steps or waits than its history"));
        }
        Ok(())
    }

    pub(in crate::workflow) fn begin_recording(&mut self, at: Instant, room: Room) {
        self.now = at;
        self.first_of_turn = self.slots.len();
        self.mode = Mode::Recording(room);
    }

    /// Returns the new turn, unless it breaks a rule.
    pub(in crate::workflow) fn end_recording(
        &mut self,
        seen_inputs: usize,
        result: Option<Result<Bytes, Bytes>>,
    ) -> Result<Turn, Halt> {
        self.mode = Mode::Suspended;
        let dropped = self.take_dropped(result.is_some());
        let signal = self.waits.values().find_map(BTreeSet::first);
        let earliest_timer = self.timers.earliest().and_then(|at| self.timers.due(at).next());
        let awaited = signal.or(earliest_timer);

        if self.pivot.is_some_and(|pivot| dropped.contains(&pivot)) {
            return Err(misuse("the function drops its pivot: await the result"));
        }
        if let (Some(_), Some(Err(failure))) = (self.pivot, &result) {
            let failure = Failed::decode(failure);
            return Err(misuse(&format!("the function must not fail after its pivot: {failure}")));
        }
        if result.is_none() && awaited.is_none() && !self.has_running_step() {
            return Err(misuse(FOREIGN_FUTURE));
        }

        let new_slots = &self.slots[self.first_of_turn..];
        Ok(Turn {
            at: self.now,
            seen_inputs,
            taken_signals: self.taken_signals,
            operations: new_slots.iter().map(|slot| slot.operation.clone()).collect(),
            dropped,
            wake_at: self.timers.earliest(),
            awaited: awaited.into_iter().chain(self.repeated_waits()).copied().collect(),
            result,
        })
    }

    /// Returns whether the saga takes the new code of a patch. Later calls get the same answer.
    pub(in crate::workflow) fn patch(&mut self, kind: OperationKind, name: &str) -> bool {
        if let Some(is_patched) = self.patches.get(name) {
            return *is_patched;
        }

        let request = Request::new(kind, name);
        let is_replaying = matches!(self.mode, Mode::Replaying { .. });
        let is_patched = !is_replaying || self.unmatched().any(|it| request.suits(it));
        self.patches.insert(Arc::clone(&request.name), is_patched);
        if is_patched {
            self.register(request);
        }
        is_patched
    }

    /// Returns the index for `request`: that of its record, or a new one.
    pub(super) fn place(&mut self, request: &Request) -> Result<usize, Halt> {
        let operation = self.operation_for(request);
        match &mut self.mode {
            Mode::Suspended => Err(misuse("a task or a step uses the `Saga` of its function")),
            Mode::Replaying { unmatched } => {
                // Any order within a turn will do, because `select!` polls in a random one.
                let found = request.find(&operation, unmatched, &self.slots);
                let Some(index) = found else { return Err(self.explain(request, &operation)) };
                unmatched.remove(&index);
                Ok(index)
            }
            Mode::Recording(room) => {
                room.take(&operation)?;
                self.check_rules(request)?;
                self.slots.push(Slot::new(operation));
                Ok(self.slots.len() - 1)
            }
        }
    }

    fn operation_for(&self, request: &Request) -> Operation {
        // In a request, `Persistent` stands for any step but the pivot.
        let kind = match request.kind {
            OperationKind::Persistent if request.code.undo.is_some() => OperationKind::Undoable,
            OperationKind::Persistent if self.pivot.is_some() => OperationKind::Retryable,
            OperationKind::Persistent if request.policy.attempts.is_some() => {
                OperationKind::Expendable
            }
            kind => kind,
        };
        Operation {
            kind,
            name: Arc::clone(&request.name),
            input: request.input.clone(),
            has_output: request.has_output,
            until: request.duration.map(|duration| self.now + duration),
        }
    }

    fn check_rules(&self, request: &Request) -> Result<(), Halt> {
        let name = &request.name;
        check_name(name).map_err(misuse)?;
        if !request.kind.is_step() {
            return Ok(());
        }

        let is_pivot = request.kind == OperationKind::Pivot;
        let is_pivot_running = self.pivot.is_some_and(|pivot| self.open_steps.contains(&pivot));
        if is_pivot_running || (is_pivot && !self.open_steps.is_empty()) {
            return Err(misuse(&format!("a pivot must run alone, but {name} runs in parallel")));
        }
        if is_pivot && self.pivot.is_some() {
            return Err(misuse(&format!("{name} is a second pivot: make it a plain step")));
        }
        if request.code.undo.is_some() && (is_pivot || self.pivot.is_some()) {
            return Err(misuse(&format!("{name} has a compensation: put it before the pivot")));
        }
        Ok(())
    }

    /// Describes a request for which the recorded turn has no operation.
    fn explain(&self, request: &Request, asked: &Operation) -> Halt {
        if self.unmatched().any(|recorded| request.suits(recorded)) {
            let name = &asked.name;
            return mismatch(&format!(
                "the step {name} gets another input than in the history, perhaps from a clock or \
                 a random number outside a step"
            ));
        }
        let recorded =
            self.unmatched().next().map_or_else(|| "nothing".into(), Operation::to_string);
        mismatch(&format!("the function asks for {asked} where the history has {recorded}"))
    }

    /// Returns the open waits that a signal without a key can no longer end.
    fn repeated_waits(&self) -> impl Iterator<Item = &usize> {
        let waits = self.waits.iter().filter(|(name, _)| self.taken_without_key.contains(&***name));
        waits.filter_map(|(_, indexes)| indexes.first())
    }

    fn unmatched(&self) -> impl Iterator<Item = &Operation> {
        let indexes = match &self.mode {
            Mode::Replaying { unmatched } => Some(unmatched),
            Mode::Suspended | Mode::Recording(_) => None,
        };
        indexes.into_iter().flatten().map(|index| &self.slots[*index].operation)
    }

    fn take_dropped(&mut self, has_returned: bool) -> Vec<usize> {
        if has_returned {
            // The function has leaked these futures.
            self.dropped.append(&mut self.open_steps);
        }
        std::mem::take(&mut self.dropped).into_iter().collect()
    }
}

impl Request {
    /// Finds an unmatched operation that equals `asked`, or else one with an equivalent input.
    fn find(
        &self,
        asked: &Operation,
        unmatched: &BTreeSet<usize>,
        slots: &[Slot],
    ) -> Option<usize> {
        let candidates = unmatched.iter().map(|index| (*index, &slots[*index].operation));
        let mut suitable = candidates.filter(|(_, recorded)| self.suits(recorded));
        let equal = suitable.clone().find(|(_, recorded)| *recorded == asked);
        // A new version may have changed a duration, or added a field to the input.
        let similar = || suitable.find(|(_, it)| (self.is_same_input)(&it.input, &self.input));
        equal.or_else(similar).map(|(index, _)| index)
    }

    /// Returns whether the name and the kind match. A step keeps the kind with which it began.
    fn suits(&self, recorded: &Operation) -> bool {
        use OperationKind::{Expendable, Patch, Persistent, RetiredPatch, Retryable, Undoable};

        let has_same_kind = match (self.kind, recorded.kind) {
            (Persistent, Undoable) => self.code.undo.is_some(),
            (Persistent, Expendable | Retryable)
            | (Patch, RetiredPatch)
            | (RetiredPatch, Patch) => true,
            (asked, recorded) => asked == recorded,
        };
        has_same_kind && self.name == recorded.name
    }
}

impl Room {
    fn take(&mut self, operation: &Operation) -> Result<(), Halt> {
        if operation.input.len() > self.value_bytes {
            let what = format!("input of the step {}", operation.name);
            return Err(too_large(&what, &operation.input, self.value_bytes));
        }

        self.bytes = self.bytes.checked_sub(operation.bytes()).ok_or_else(|| {
            let remedy = "raise `max_history_bytes`, or undo";
            Halt::new(
                Cause::HistoryFull,
                format!("the history has no room for {operation}: {remedy}"),
            )
        })?;
        Ok(())
    }
}

impl Slot {
    const fn new(operation: Operation) -> Self {
        Self { operation, code: None, waker: None }
    }
}

fn mismatch(finding: &str) -> Halt {
    let remedy = "restore the code, guard it with `is_patched`, or finish the rolling upgrade";
    Halt::new(Cause::Changed, format!("{finding}: {remedy}"))
}

fn misuse(reason: &str) -> Halt {
    Halt::new(Cause::Function, reason)
}
