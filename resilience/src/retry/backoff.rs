//! Delays between attempts: exponential backoff with jitter.

use std::time::Duration;

use quorate_core::SplitMix64;

use crate::ConfigError;
use crate::config::{lasts, lasts_within, nanos, within};
use crate::system_timer::random_seed;

/// A sequence of growing delays with jitter, and [retries](Self::retry) with these delays.
///
/// The default makes 3 attempts, with the default [`Delays`]. Only [`new`](Self::new) takes a seed,
/// and equal seeds give equal delays. With the other constructors, each retried call draws its own.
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
/// use std::time::Duration;
///
/// use quorate_resilience::Backoff;
///
/// let backoff = Backoff::exponential(Duration::from_millis(10), Duration::from_secs(1));
/// let directory = backoff.max_attempts(5).retry_blocking(std::env::current_dir)?;
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// A loop of your own takes the delays one by one:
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
    pub(super) sequence: Sequence,
    pub(super) max_attempts: u32,
    /// A random seed costs more than a successful call, so it is drawn for the first delay.
    has_seed: bool,
}

/// The deterministic part of a [`Backoff`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Sequence {
    pub(super) steps: Steps,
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
///
/// `Full` is the default because it causes the fewest calls. `Decorrelated` finishes a little
/// sooner.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case", deny_unknown_fields))]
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
    #[inline]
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
        Ok(self.steps())
    }

    #[inline]
    fn steps(&self) -> Steps {
        Steps {
            base: nanos(self.base),
            cap: nanos(self.cap),
            floor: nanos(self.floor),
            factor: self.factor,
            jitter: self.jitter,
        }
    }
}

#[cfg(feature = "serde")]
impl Steps {
    pub(super) fn delays(self) -> Delays {
        let [base, cap, floor] = [self.base, self.cap, self.floor].map(Duration::from_nanos);
        Delays { base, cap, floor, factor: self.factor, jitter: self.jitter }
    }
}

impl Backoff {
    /// Makes a sequence that begins with the first delay.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is out of range.
    pub fn new(delays: Delays, seed: u64) -> Result<Self, ConfigError> {
        let sequence = Sequence::new(delays.checked()?, seed);
        Ok(Self { sequence, max_attempts: DEFAULT_ATTEMPTS, has_seed: true })
    }

    /// Makes delays that double from `base` up to `cap`, with [`Jitter::Full`]. A `base` above
    /// `cap` counts as `cap`, and 0 as a nanosecond.
    #[inline]
    #[must_use]
    pub fn exponential(base: Duration, cap: Duration) -> Self {
        let cap = cap.max(MIN_DELAY);
        let base = base.clamp(MIN_DELAY, cap);
        Self::without_seed(Delays { base, cap, ..Delays::default() }.steps())
    }

    /// Makes a sequence with any settings, and a random seed.
    #[cfg(feature = "serde")]
    pub(super) fn with_delays(delays: Delays) -> Result<Self, ConfigError> {
        delays.checked().map(Self::without_seed)
    }

    /// Limits the attempts of a retried call, the first one included. 0 counts as 1. Default: 3.
    /// [`next_delay`](Self::next_delay) ignores this limit.
    #[doc(alias = "with_max_times", alias = "max_retries")]
    #[inline]
    #[must_use]
    pub fn max_attempts(self, attempts: u32) -> Self {
        Self { max_attempts: attempts.max(1), ..self }
    }

    /// Returns the next delay.
    pub fn next_delay(&mut self) -> Duration {
        if !self.has_seed {
            self.sequence = self.seeded();
            self.has_seed = true;
        }
        self.sequence.next_delay()
    }

    /// Goes back to the first delay, for example after a success. The random numbers do not repeat.
    pub fn reset(&mut self) {
        self.sequence.step = self.sequence.steps.base;
    }

    /// Returns the remaining delays, with a random seed if there is none yet.
    pub(super) fn seeded(&self) -> Sequence {
        if self.has_seed {
            return self.sequence.clone();
        }
        Sequence::new(self.sequence.steps, random_seed())
    }

    #[inline]
    const fn without_seed(steps: Steps) -> Self {
        Self { sequence: Sequence::new(steps, 0), max_attempts: DEFAULT_ATTEMPTS, has_seed: false }
    }
}

impl Default for Backoff {
    #[inline]
    fn default() -> Self {
        Self::without_seed(Delays::default().steps())
    }
}

impl Sequence {
    #[inline]
    pub(super) const fn new(steps: Steps, seed: u64) -> Self {
        Self { steps, step: steps.base, random: SplitMix64::new(seed) }
    }

    pub(super) fn next_delay(&mut self) -> Duration {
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

/// As in the default [`Config`](super::Config).
const DEFAULT_ATTEMPTS: u32 = 3;

/// A delay of 0 would never grow.
const MIN_DELAY: Duration = Duration::from_nanos(1);
