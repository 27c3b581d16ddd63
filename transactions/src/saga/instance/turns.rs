//! Decides when the function of a saga runs, and whether its turn is recorded.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::Instant;

use super::Instance;
use crate::saga::flow::{AT_ONCE, Assignment, Decision, Policy, TURN, TurnRequest, Work};
use crate::saga::record::Change;
use crate::saga::{Config, SagaId, Task};

impl Instance {
    /// Begins a turn at the wall time `wall`. The caller has asked [`turn_at`](Self::turn_at).
    pub(in crate::saga) fn begin_turn(
        &mut self,
        config: &Config,
        id: SagaId,
        wall: Instant,
    ) -> Task {
        let is_new_turn = self.advance_at().is_some_and(|at| at <= wall);
        let function = &mut self.function;
        // The time of a function never goes back, even if the clock does.
        let at = function.turns.last().map_or(wall, |last| last.at.max(wall));
        let (recorded, first_input) = match function.memory {
            Some(_) => (Vec::new(), function.seen_inputs()),
            None => (function.turns.clone(), 0),
        };

        let request = TurnRequest {
            recorded,
            inputs: function.inputs[first_input..].to_vec(),
            at: is_new_turn.then_some(at),
            free_bytes: config.max_history_bytes.saturating_sub(self.history_bytes),
            max_value_bytes: config.max_output_bytes,
        };
        function.is_turning = true;
        function.memory.get_or_insert_default();
        self.assign(id, TURN, Work::Turn(request))
    }

    /// Handles a function that has matched its history. Returns the change to record.
    pub(in crate::saga) fn end_turn(&mut self, decision: Decision) -> Option<Change> {
        if self.needs_replay() {
            // Running steps have needed the old settings until here.
            self.function.policies.clear();
        }
        self.halt = None;
        self.function.is_turning = false;
        self.function.is_verified = true;
        self.function.policies.extend(decision.policies);

        let turn = decision.turn?;
        let is_cancelled = self.function.cancellation.is_some() && turn.result.is_none();
        if self.may_advance() && !is_cancelled {
            return Some(Change::Turn(turn));
        }

        // The turn is discarded, so the function in memory is ahead of its history.
        self.forget_function();
        // If it has seen each result and has not returned, a deferred cancellation takes effect.
        let has_seen_all = turn.seen_inputs == self.function.inputs.len();
        (self.may_advance() && has_seen_all).then_some(Change::TurnedBack)
    }

    /// Drops the suspended function, after a failed turn or for a wait. No step begins until a
    /// replay has matched the history.
    pub(in crate::saga) fn forget_function(&mut self) {
        self.function.is_turning = false;
        self.function.is_verified = false;
        self.function.memory = None;
    }

    /// Returns the wall time of the next turn, which may be `AT_ONCE`.
    pub(in crate::saga) fn turn_at(&self) -> Option<Instant> {
        if !self.graph.is_function || self.function.is_turning || self.is_corrupt {
            return None;
        }
        if self.needs_replay() && self.active_count > 0 {
            return Some(AT_ONCE);
        }
        self.advance_at()
    }

    /// Returns the deadline, if it can still turn the saga back.
    pub(in crate::saga) fn expires_at(&self) -> Option<Instant> {
        self.function.deadline.filter(|_| self.may_cancel())
    }

    /// Returns the end of the earliest timer that the function waits for.
    pub(in crate::saga) fn wake_at(&self) -> Option<Instant> {
        self.function.turns.last()?.wake_at.filter(|_| self.may_advance())
    }

    /// Returns whether the steps must wait until the function has matched its history.
    pub(in crate::saga) fn needs_replay(&self) -> bool {
        self.graph.is_function && !self.function.is_verified
    }

    /// Names the timer or the signal that the function waits for.
    pub(in crate::saga) fn awaited(&self) -> Option<String> {
        let index = *self.function.turns.last()?.awaited.first()?;
        Some(self.function.operations[index].operation.to_string())
    }

    /// Returns the wall time at which a function has asked for a step.
    pub(in crate::saga) fn planned_at(&self, index: usize) -> Option<Instant> {
        Some(self.function.operations.get(index)?.at)
    }

    /// Returns the own settings of a step. Its compensation has none, because they may be why the
    /// step has failed.
    pub(in crate::saga) fn policy(&self, index: usize) -> Policy {
        if self.is_undoing {
            return Policy::default();
        }
        self.function.policies.get(&index).copied().unwrap_or_default()
    }

    /// Returns the present attempt of a step or of its compensation.
    pub(super) fn function_task(&self, config: &Config, id: SagaId, index: usize) -> Task {
        let planned = &self.function.operations[index];
        let step = &self.steps[index];
        let work = Work::Attempt {
            name: Arc::clone(&planned.operation.name),
            occurrence: planned.occurrence,
        };
        Task {
            attempt: step.attempts,
            timeout: self.timeout(config, index),
            input: planned.operation.input.clone(),
            outputs: Vec::from_iter(step.output.clone().map(|output| (index, output))),
            ..self.assign(id, index, work)
        }
    }

    fn assign(&self, id: SagaId, index: usize, work: Work) -> Task {
        let start = self.function.start.clone().expect("a history begins with its start");
        let memory = self.function.memory.clone().expect("a turn precedes each attempt");
        Task {
            id,
            number: self.number,
            graph: Arc::clone(&self.graph),
            index,
            is_undo: self.is_undoing,
            attempt: 0,
            timeout: Duration::MAX,
            input: Bytes::new(),
            outputs: Vec::new(),
            salt: None,
            assignment: Some(Arc::new(Assignment { start, memory, work })),
        }
    }

    /// Returns the wall time from which the function has something new to see.
    fn advance_at(&self) -> Option<Instant> {
        let function = &self.function;
        let has_news = function.turns.is_empty() || function.inputs.len() > function.seen_inputs();
        if has_news && self.may_advance() { Some(AT_ONCE) } else { self.wake_at() }
    }

    /// There is no new turn while a cancellation is deferred, so that no new step begins.
    const fn may_advance(&self) -> bool {
        let function = &self.function;
        let is_cancelling = function.cancellation.is_some() && function.persistent_count > 0;
        !self.is_closing() && !is_cancelling
    }
}
