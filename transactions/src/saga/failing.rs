//! The steps whose attempts keep failing. Attempt counts are persisted, so that a restart does not
//! reset them.

use quorate_core::Instant;

use super::instance::Instance;
use super::record::{Entry, Failures};
use super::{Executor, Failure, SagaId, StepId};

/// An active step or compensation whose last attempt has failed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Failing {
    /// The time of its first failure. After a restart, the time at which the executor started.
    since: Instant,
    attempts: u32,
    timeouts: u32,
}

impl Executor {
    /// Notes the failed attempts of an active step of the open saga `id`.
    pub(super) fn note_failures(&mut self, id: SagaId, index: usize) -> StepId {
        let saga = &self.open[&id];
        let step = &saga.steps[index];
        let step_id = StepId { id, number: saga.number, index };

        let since = self.failing.get(&step_id).map_or(self.now, |failing| failing.since);
        let failing = Failing { since, attempts: step.attempts, timeouts: step.timeouts };
        self.failing.insert(step_id, failing);
        step_id
    }

    /// Persists the counts of a failing step. Its retry may begin before they are durable.
    pub(super) fn persist_failures(&mut self, step: StepId) {
        let StepId { id, number, index } = step;
        let Failing { attempts, timeouts, .. } = self.failing[&step];

        // The record refers to a position in the history, so all earlier changes come first.
        self.write_changes(id);
        let position = self.open[&id].history.len();
        self.persist(id, number, Entry::Failures(Failures { position, index, attempts, timeouts }));
    }

    /// Returns a line if sagas are parked, and one if steps have been failing for minutes.
    #[cfg(feature = "directory")]
    pub(crate) fn problems(&self, now: Instant) -> Vec<String> {
        let mut problems = Vec::new();
        if let Some(example) = self.parked.iter().find_map(|id| self.status(*id)) {
            problems.push(format!("parked sagas: {}, such as {example}", self.parked.len()));
        }

        let mut stuck = self.failing.iter().filter(|(_, it)| it.since + WARN_AFTER <= now);
        if let Some(example) = stuck.find_map(|(step, _)| self.status(step.id)) {
            let count = 1 + stuck.count();
            problems
                .push(format!("steps that have failed for minutes: {count}, such as {example}"));
        }
        problems
    }
}

impl Instance {
    /// Applies a record of failed attempts, at its position in the history.
    pub(super) fn restore_failures(&mut self, failures: &Failures) {
        let Some(step) = self.steps.get_mut(failures.index) else { return };
        step.attempts = failures.attempts;
        step.restored_attempts = failures.attempts;
        step.timeouts = failures.timeouts;
        step.last_error.get_or_insert_with(|| Box::new(Failure::Unknown));
    }
}

/// Longer than the restart of a service.
#[cfg(feature = "directory")]
const WARN_AFTER: std::time::Duration = std::time::Duration::from_secs(2 * 60);
