//! A deadline for a call, with all its attempts.

use std::fmt;
use std::time::Duration;

use quorate_core::Instant;

use crate::config::END_OF_TIME;

/// When a call must have ended, all attempts and delays included. Pass it on to the services that
/// the call depends on.
///
/// The greatest [`Instant`] means that there is no deadline.
///
/// ```text
/// now      per_try                          deadline
///  |---------|                                 |     the first attempt may take `per_try`
///                    |---------|               |     so may the second
///                                        |-----|     the third has only the time that remains
/// ```
///
/// A request carries the remaining time and not the deadline itself, because the clocks of two
/// nodes have different origins.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::{Deadline, Instant};
///
/// let now = Instant::default(); // of your clock
/// let deadline = Deadline::within(now, Duration::from_secs(2));
/// // A callee may have less time than its caller, never more.
/// let narrowed = deadline.earliest(Deadline::within(now, Duration::from_secs(9)));
/// assert_eq!(narrowed, deadline);
/// assert_eq!(deadline.per_try(now, Duration::from_millis(500)), Duration::from_millis(500));
/// ```
#[doc(alias = "time budget")]
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Deadline(Instant);

impl Deadline {
    /// Makes the deadline `duration` after `now`. If that is beyond the greatest `Instant`, there
    /// is no deadline.
    #[must_use]
    pub fn within(now: Instant, duration: Duration) -> Self {
        Self(now + duration)
    }

    /// Returns the time of the deadline.
    #[must_use]
    pub const fn at(self) -> Instant {
        self.0
    }

    /// Returns the time that remains at `now`, or zero if the deadline has passed.
    #[must_use]
    pub const fn remaining(self, now: Instant) -> Duration {
        self.0.saturating_duration_since(now)
    }

    /// Returns the remaining time to send with a request at `now`, in whole milliseconds. It is at
    /// most 49 days, and 0 if there is no deadline. Returns `None` if less than a millisecond
    /// remains: do not send the request then.
    #[must_use]
    pub fn budget_ms(self, now: Instant) -> Option<u32> {
        if self.0 == END_OF_TIME {
            return Some(0);
        }
        let remaining = self.remaining(now).as_millis();
        (0 < remaining).then(|| u32::try_from(remaining).unwrap_or(u32::MAX))
    }

    /// Makes the deadline of a request that arrived at `now` with `budget_ms` milliseconds left. 0
    /// means that there is no deadline. The budget of a request of `quorate-transport` has this
    /// format.
    #[must_use]
    pub fn from_budget_ms(now: Instant, budget_ms: u32) -> Self {
        match budget_ms {
            0 => Self(END_OF_TIME),
            _ => Self::within(now, Duration::from_millis(budget_ms.into())),
        }
    }

    /// Returns the earlier one of two deadlines.
    #[must_use]
    pub fn earliest(self, other: Self) -> Self {
        self.min(other)
    }

    /// Returns how long an attempt that begins at `now` may take: `duration`, or the remaining time
    /// if that is less.
    #[must_use]
    pub fn per_try(self, now: Instant, duration: Duration) -> Duration {
        duration.min(self.remaining(now))
    }
}

impl From<Instant> for Deadline {
    fn from(at: Instant) -> Self {
        Self(at)
    }
}

impl fmt::Display for Deadline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_remaining_time_is_not_encoded_as_no_deadline() {
        let now = Instant::default() + Duration::from_secs(5);
        let budget = |nanos| Deadline::within(now, Duration::from_nanos(nanos)).budget_ms(now);
        assert_eq!([0, 999_999].map(budget), [None; 2]);
        assert_eq!([1_000_000, 1_999_999].map(budget), [Some(1); 2]);
        assert_eq!(budget(1 << 60), Some(u32::MAX), "36 years");
        assert_eq!(Deadline(END_OF_TIME).budget_ms(now), Some(0));

        assert_eq!(Deadline::from_budget_ms(now, 0), Deadline(END_OF_TIME));
        let far = Deadline::from_budget_ms(now, u32::MAX);
        assert_eq!(far.budget_ms(now), Some(u32::MAX));
    }
}
