//! The settings and the visible state of a circuit breaker.

use std::num::{NonZeroU8, NonZeroU16};
use std::time::Duration;

use quorate_core::Instant;

use super::Counts;
use crate::ConfigError;
use crate::config::{lasts, lasts_within, within};

/// When a [`CircuitBreaker`](super::CircuitBreaker) opens and closes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Config {
    /// The calls that count. Default: the last 48.
    pub window: Window,
    /// The number of calls that the window must have before the breaker can open: from 1 to the
    /// size of the window. [`Window::Consecutive`] ignores it. Default: 10.
    pub minimum_calls: u16,
    /// The percentage of failed calls at which the breaker opens: 1 to 100. Default: 50.
    pub failure_percent: u8,
    /// The percentage of slow calls at which the breaker opens: 1 to 100. Default: 50.
    pub slow_percent: u8,
    /// The duration from which on a call is slow. Default: `None`, no call is slow.
    pub slow_after: Option<Duration>,
    /// A call that is dropped after it has waited this long, such as by a timeout around it, counts
    /// as failed, unless another call has succeeded meanwhile. Default: 250 ms.
    pub hung_after: Duration,
    /// The number of probes that a half-open breaker admits: 1 or more. Default: 5.
    pub half_open_calls: u16,
    /// The condition under which the probes close the breaker.
    pub probes: ProbeRule,
    /// The maximum time for which the breaker is half-open. If fewer than `half_open_calls` probes
    /// have ended by then, the finished ones decide. If a probe is still unanswered, or there was
    /// none, the breaker opens again. Choose a value that is longer than any call. Default: 30 s.
    pub half_open_for: Duration,
    /// How long the breaker stays open the first time. The time doubles each time that the probes
    /// fail. Default: 5 s.
    pub open_for: Duration,
    /// The longest time that the breaker stays open, before jitter. Default: 60 s.
    pub open_for_max: Duration,
    /// By how many percent these times are randomly longer or shorter: 0 to 100. With jitter,
    /// breakers that opened at the same time do not probe at the same time. Default: 10.
    pub jitter_percent: u8,
    /// The seed of the jitter. Give each breaker a different one. Default: 0.
    pub seed: u64,
}

/// The calls that count.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a new window needs a new implementation")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case", deny_unknown_fields))]
pub enum Window {
    /// This many of the last calls. Up to 48 calls need no lock.
    Count(NonZeroU16),
    /// The calls of the last `buckets * width`. They expire one bucket at a time.
    Time {
        /// The number of buckets: 1 to 60.
        buckets: NonZeroU8,
        /// The length of a bucket. It must not be 0.
        #[cfg_attr(feature = "serde", serde(with = "quorate_core::settings::Readable"))]
        width: Duration,
    },
    /// Only consecutive failures. The breaker opens after this many, regardless of the percentages.
    /// Slow calls do not count.
    Consecutive(NonZeroU16),
}

/// The condition under which probes close a half-open breaker.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum ProbeRule {
    /// The percentages of failed and slow probes are below those that open the breaker.
    #[default]
    Rate,
    /// As `Rate`, but the first failed probe opens the breaker again at once.
    AnyFailure,
}

/// The state of a circuit breaker.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a breaker has three states")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum State {
    /// All calls are permitted.
    Closed,
    /// All calls are rejected.
    Open {
        /// When the breaker becomes half-open. With [`Mode::ForcedOpen`] it is the greatest
        /// `Instant`.
        until: Instant,
    },
    /// A limited number of calls, the probes, are permitted.
    HalfOpen {
        /// How many more probes are permitted.
        free: u16,
    },
}

/// Whether the results of calls or an operator decide about the state of a breaker.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "each mode has its own bits in the state")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Mode {
    /// The breaker opens and closes by the results of calls.
    #[default]
    Automatic,
    /// The breaker is always open.
    ForcedOpen,
    /// The breaker is always closed, and does not count calls.
    Disabled,
    /// The breaker is always closed, but counts calls. Use it to try out settings: the counts show
    /// when the breaker would open.
    Observing,
}

/// The state and the counters of a breaker.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Snapshot {
    /// The current state.
    pub state: State,
    /// The calls in the window. While the breaker is open, they are the calls that opened it first;
    /// in a window of time they expire. While it is half-open, they are the finished probes.
    pub counts: Counts,
    /// How many calls were rejected.
    pub rejected: u64,
    /// How many results were ignored, because the state had changed since the call began.
    pub stale: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            window: Window::Count(const { NonZeroU16::new(48).expect("the number is not 0") }),
            minimum_calls: 10,
            failure_percent: 50,
            slow_percent: 50,
            slow_after: None,
            hung_after: Duration::from_millis(250),
            half_open_calls: 5,
            probes: ProbeRule::Rate,
            half_open_for: Duration::from_secs(30),
            open_for: Duration::from_secs(5),
            open_for_max: Duration::from_secs(60),
            jitter_percent: 10,
            seed: 0,
        }
    }
}

impl Config {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let most = match self.window {
            Window::Count(size) => size.get(),
            Window::Time { buckets, width } => {
                within("window.buckets", buckets.get(), 1_u8, 60_u8)?;
                lasts("window.width", width)?;
                u16::MAX
            }
            Window::Consecutive(_) => u16::MAX,
        };
        within("minimum_calls", self.minimum_calls, 1_u16, most)?;
        within("failure_percent", self.failure_percent, 1_u8, 100_u8)?;
        within("slow_percent", self.slow_percent, 1_u8, 100_u8)?;
        within("half_open_calls", self.half_open_calls, 1_u16, u16::MAX)?;
        within("jitter_percent", self.jitter_percent, 0_u8, 100_u8)?;
        lasts("half_open_for", self.half_open_for)?;
        lasts("open_for", self.open_for)?;
        lasts_within("open_for_max", self.open_for_max, self.open_for, Duration::MAX)
    }
}
