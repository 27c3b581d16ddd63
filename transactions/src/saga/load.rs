//! The state of an executor as a whole, for the status and the removal of its host.

use super::instance::Step;
use super::{Executor, LEAVING};

impl Executor {
    /// Sets whether this process is being removed. It then refuses new sagas, because no other
    /// process could continue them.
    pub const fn set_leaving(&mut self, is_leaving: bool) {
        self.is_leaving = is_leaving;
    }

    /// Returns why new sagas are refused, if this process is [leaving](Self::set_leaving).
    #[must_use]
    pub fn refusal(&self) -> Option<&'static str> {
        self.is_leaving.then_some(LEAVING)
    }

    /// Returns whether the limits allow one more saga.
    #[must_use]
    pub fn has_room(&self) -> bool {
        let smallest_input_bytes = 1;
        !self.is_full(smallest_input_bytes)
    }

    /// Returns the number of sagas that run or are parked.
    #[must_use]
    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Counts the sagas that repeat a step after several failures. Takes O(open steps) time.
    #[must_use]
    pub fn failing_count(&self) -> usize {
        let is_failing = |step: &Step| {
            step.is_active && step.last_error.is_some() && step.attempts >= FAILING_ATTEMPTS
        };
        self.open.values().filter(|saga| saga.steps.iter().any(is_failing)).count()
    }
}

/// With the default pauses, a step has failed for about a second by then.
const FAILING_ATTEMPTS: u32 = 5;
