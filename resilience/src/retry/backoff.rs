//! Delays between attempts: exponential backoff with jitter.

use std::time::Duration;

use quorate_core::SplitMix64;

use crate::ConfigError;
use crate::config::{lasts, lasts_within, nanos, within};

/// A sequence of growing delays with jitter. Equal seeds give equal delays.
///
/// ```text
/// step     min(cap, base * factor^(n - 1)) before attempt n + 1
/// None     [step]
/// Full     [0 .............. step]
/// Equal    [     step / 2 .. step]
/// Decorrelated   [base .......... 3 * the last delay], at most cap
/// Proportional        [step - p .. step + p]
/// ```
///
/// Without jitter, clients that failed at the same time retry at the same time. `Full` causes the
/// fewest calls; with `Decorrelated`, all clients succeed a little sooner.
///
/// Source: Brooker, "Exponential Backoff And Jitter" (AWS Architecture Blog, 2015).
///
/// # Examples
///
/// ```
/// use quorate_resilience::retry::{Backoff, Delays, Jitter};
///
/// let mut backoff = Backoff::new(Delays { jitter: Jitter::None, ..Delays::default() }, 0)?;
/// let delays: Vec<_> = (0..3).map(|_| backoff.next_delay().as_millis()).collect();
/// assert_eq!(delays, [50, 100, 200]);
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
#[doc(alias = "exponential backoff")]
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Backoff {
    steps: Steps,
    /// In nanoseconds: with `Decorrelated` the last delay, otherwise the next one without jitter.
    step: u64,
    random: SplitMix64,
}

/// The settings of a [`Backoff`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Delays {
    /// The first delay, before jitter. It must not be 0. Default: 50 ms.
    pub base: Duration,
    /// The factor by which each delay is longer than the one before: 1 or more. Default: 2.
    pub factor: u32,
    /// The longest delay, before jitter. It must not be below `base`. Default: 5 s.
    pub cap: Duration,
    /// The shortest delay, after jitter. It must not be above `cap`. Default: 0.
    pub floor: Duration,
    /// How the delays vary randomly. Default: [`Jitter::Full`].
    pub jitter: Jitter,
}

/// Checked [`Delays`], in nanoseconds.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Steps {
    base: u64,
    cap: u64,
    floor: u64,
    factor: u32,
    jitter: Jitter,
}

/// How a delay varies randomly, so that clients do not all retry at the same time.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub enum Jitter {
    /// No jitter. Clients that fail at the same time also retry at the same time.
    None,
    /// From 0 to the delay.
    #[default]
    Full,
    /// From half of the delay to the delay.
    Equal,
    /// From `base` to three times the last delay, but not above `cap`. `factor` is ignored.
    Decorrelated,
    /// From `percent` below the delay to `percent` above it, even if that exceeds `cap`. It is for
    /// tasks that repeat at a nearly regular interval.
    Proportional {
        /// The greatest deviation, in percent: 0 to 100.
        percent: u8,
    },
}

impl Default for Delays {
    fn default() -> Self {
        Self {
            base: Duration::from_millis(50),
            factor: 2,
            cap: Duration::from_secs(5),
            floor: Duration::ZERO,
            jitter: Jitter::Full,
        }
    }
}

impl Delays {
    pub(super) fn checked(&self) -> Result<Steps, ConfigError> {
        lasts("base", self.base)?;
        within("factor", self.factor, 1_u32, u32::MAX)?;
        lasts_within("cap", self.cap, self.base, Duration::MAX)?;
        lasts_within("floor", self.floor, Duration::ZERO, self.cap)?;
        if let Jitter::Proportional { percent } = self.jitter {
            within("jitter.percent", percent, 0_u8, 100_u8)?;
        }
        let [base, cap, floor] = [self.base, self.cap, self.floor].map(nanos);
        Ok(Steps { base, cap, floor, factor: self.factor, jitter: self.jitter })
    }
}

impl Backoff {
    /// Makes a sequence that begins with the first delay.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is out of range.
    pub fn new(delays: Delays, seed: u64) -> Result<Self, ConfigError> {
        Ok(Self::of(delays.checked()?, seed))
    }

    #[inline]
    pub(super) const fn of(steps: Steps, seed: u64) -> Self {
        Self { steps, step: steps.base, random: SplitMix64::new(seed) }
    }

    /// Returns the next delay.
    pub fn next_delay(&mut self) -> Duration {
        let Steps { base, cap, floor, factor, jitter } = self.steps;
        let step = self.step;
        let (least, most) = match jitter {
            Jitter::None => (step, step),
            Jitter::Full => (0, step),
            Jitter::Equal => (step / 2, step),
            Jitter::Decorrelated => (base, step.saturating_mul(3)),
            Jitter::Proportional { percent } => {
                let spread = share(step, percent);
                (step - spread, step.saturating_add(spread))
            }
        };
        let drawn = self.between(least, most);
        if jitter == Jitter::Decorrelated {
            self.step = drawn.min(cap);
            return Duration::from_nanos(self.step.max(floor));
        }
        self.step = step.saturating_mul(factor.into()).min(cap);
        Duration::from_nanos(drawn.max(floor))
    }

    /// Goes back to the first delay, for example after a success. The random numbers do not repeat.
    pub fn reset(&mut self) {
        self.step = self.steps.base;
    }

    /// Returns a random number in `least..=most`.
    fn between(&mut self, least: u64, most: u64) -> u64 {
        if least == most {
            return least;
        }
        // The length of a range of all numbers does not fit into a `u64`.
        least + self.random.below((most - least).saturating_add(1))
    }
}

/// Returns `percent` of `whole`.
fn share(whole: u64, percent: u8) -> u64 {
    let share = u128::from(whole) * u128::from(percent) / 100;
    u64::try_from(share).unwrap_or(u64::MAX)
}
