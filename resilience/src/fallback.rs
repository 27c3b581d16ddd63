//! The last successful answer, for when a call fails.

use std::time::Duration;

use quorate_core::Instant;

use crate::sync::Mutex;

/// Stores the last successful answer, and returns it when a later call fails. For a constant
/// fallback, use [`Result::unwrap_or`].
///
/// Source: Nottingham, RFC 5861 (2010), section 4, "The stale-if-error Cache-Control Extension".
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::{Answer, Fallback, Instant};
///
/// let now = Instant::default(); // of your clock
/// let prices = Fallback::new(Duration::from_secs(60));
/// assert_eq!(prices.answer(now, Ok::<_, &str>(17)), Ok(Answer::Fresh(17)));
/// let later = now + Duration::from_secs(9);
/// let age = Duration::from_secs(9);
/// assert_eq!(prices.answer(later, Err("timeout")), Ok(Answer::Stale { value: 17, age }));
/// ```
#[doc(alias = "stale if error")]
#[derive(Debug)]
pub struct Fallback<V> {
    max_age: Duration,
    last: Mutex<Option<(Instant, V)>>,
}

/// An answer, and whether it is from this call or from an earlier one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "an answer is one of the two")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Answer<V> {
    /// The answer of this call.
    Fresh(V),
    /// The answer of an earlier call, because this one failed.
    Stale {
        /// The answer.
        value: V,
        /// The time since the earlier call returned.
        #[cfg_attr(feature = "serde", serde(with = "quorate_core::settings::Readable"))]
        age: Duration,
    },
}

impl<V: Clone> Fallback<V> {
    /// Makes a fallback that has no answer yet. It never returns an answer older than `max_age`.
    #[must_use]
    pub fn new(max_age: Duration) -> Self {
        Self { max_age, last: Mutex::new(None) }
    }

    /// Returns the answer of a call that ended at `now`, and stores it. If the call failed, this
    /// returns the stored answer instead.
    ///
    /// # Errors
    ///
    /// The error of the call, if no answer is stored or it is older than the maximum age.
    pub fn answer<E>(&self, now: Instant, result: Result<V, E>) -> Result<Answer<V>, E> {
        let error = match result {
            Ok(value) => {
                // Cloning and dropping a value runs code of the caller, so do both without the
                // lock.
                let last = (now, value.clone());
                let old = self.last.lock().replace(last);
                drop(old);
                return Ok(Answer::Fresh(value));
            }
            Err(error) => error,
        };
        let last = self.last.lock().clone();
        let stale = last.map(|(at, value)| (now.saturating_duration_since(at), value));
        match stale.filter(|(age, _)| *age <= self.max_age) {
            Some((age, value)) => Ok(Answer::Stale { value, age }),
            None => Err(error),
        }
    }
}
