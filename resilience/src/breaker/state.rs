//! The building blocks of `CircuitBreaker`: its packed state (`Word`), its thresholds (`Rules`),
//! and the test calls that it admits while half-open (`Probes`).

use std::time::Duration;

use quorate_core::{Instant, SplitMix64};

use super::window::{CallResult, Counts};
use super::{Config, Mode, ProbeRule, Window};
use crate::config::nanos;

/// The state of a breaker, packed for atomic access. Bits 0 and 1 hold the stage, and bits 2 and 3
/// the mode. The remaining bits hold the generation, which counts state changes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Word(pub(super) u64);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Stage {
    Closed = 0,
    Open = 1,
    HalfOpen = 2,
}

impl Word {
    pub(super) const fn stage(self) -> Stage {
        match self.0 & 0b11 {
            0 => Stage::Closed,
            1 => Stage::Open,
            _ => Stage::HalfOpen,
        }
    }

    pub(super) const fn mode(self) -> Mode {
        match self.0 >> 2 & 0b11 {
            0 => Mode::Automatic,
            1 => Mode::ForcedOpen,
            2 => Mode::Disabled,
            _ => Mode::Observing,
        }
    }

    pub(super) const fn generation(self) -> u64 {
        self.0 >> 4
    }

    pub(super) const fn with_mode(self, mode: Mode) -> Self {
        Self(self.0 & !0b1100 | (mode as u64) << 2)
    }

    /// Returns the word of the next generation.
    pub(super) const fn next(self, stage: Stage) -> Self {
        Self((self.0 & !0b11).wrapping_add(1 << 4) | stage as u64)
    }
}

/// The thresholds and times of a [`Config`], in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    minimum_calls: u16,
    /// The number of consecutive failures that opens the breaker, or 0 if the percentages decide.
    streak: u16,
    pub(super) half_open_calls: u16,
    failure_percent: u8,
    slow_percent: u8,
    jitter_percent: u8,
    probes: ProbeRule,
    /// `u64::MAX` if no call counts as slow.
    slow_after: u64,
    pub(super) hung_after: Duration,
    half_open_for: u64,
    open_for: u64,
    open_for_max: u64,
}

impl Rules {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            minimum_calls: config.minimum_calls,
            streak: if let Window::Consecutive(size) = config.window { size.get() } else { 0 },
            half_open_calls: config.half_open_calls,
            failure_percent: config.failure_percent,
            slow_percent: config.slow_percent,
            jitter_percent: config.jitter_percent,
            probes: config.probes,
            slow_after: config.slow_after.map_or(u64::MAX, nanos),
            hung_after: config.hung_after,
            half_open_for: nanos(config.half_open_for),
            open_for: nanos(config.open_for),
            open_for_max: nanos(config.open_for_max),
        }
    }

    #[inline]
    pub(super) const fn has_slow_calls(&self) -> bool {
        self.slow_after != u64::MAX
    }

    #[inline]
    pub(super) fn is_slow(&self, started: Instant, ended: Instant) -> bool {
        let took = ended.as_nanos().saturating_sub(started.as_nanos());
        self.has_slow_calls() && took >= self.slow_after
    }

    /// Returns whether the breaker must open because of the calls in its window.
    #[inline]
    pub(super) fn must_open(&self, counts: Counts) -> bool {
        if self.streak != 0 {
            return counts.failed >= u64::from(self.streak);
        }
        counts.total >= u64::from(self.minimum_calls) && self.is_over_threshold(counts)
    }

    #[inline]
    fn is_over_threshold(&self, counts: Counts) -> bool {
        let is_over = |count: u64, percent: u8| count * 100 >= u64::from(percent) * counts.total;
        is_over(counts.failed, self.failure_percent)
            || self.has_slow_calls() && is_over(counts.slow, self.slow_percent)
    }
}

/// The probes of a half-open breaker.
#[derive(Debug)]
pub(super) struct Probes {
    /// When the breaker became half-open.
    since: Instant,
    in_flight: u16,
    done: u16,
    failed: u16,
    slow: u16,
    /// How often the breaker has opened since it was last closed.
    pub(super) reopened: u32,
    random: SplitMix64,
}

impl Probes {
    pub(super) const fn new(seed: u64) -> Self {
        let since = Instant::from_nanos(0);
        let random = SplitMix64::new(seed);
        Self { since, in_flight: 0, done: 0, failed: 0, slow: 0, reopened: 0, random }
    }

    /// Begins a half-open state without probes.
    pub(super) const fn begin(&mut self, now: Instant) {
        self.since = now;
        self.in_flight = 0;
        self.done = 0;
        self.failed = 0;
        self.slow = 0;
    }

    /// Returns when the half-open state ends, whether all probes have ended or not.
    pub(super) fn until(&self, rules: &Rules) -> Instant {
        self.since + Duration::from_nanos(rules.half_open_for)
    }

    /// Returns how many more probes may start.
    pub(super) const fn free(&self, rules: &Rules) -> u16 {
        rules.half_open_calls.saturating_sub(self.in_flight + self.done)
    }

    /// Takes a slot, if there is one.
    pub(super) fn take(&mut self, rules: &Rules) -> bool {
        let has_room = self.free(rules) > 0;
        if has_room {
            self.in_flight += 1;
        }
        has_room
    }

    /// Records the result of a probe, or frees its slot for another probe if there is no result.
    /// Returns whether the callee has recovered, or `None` while that is undecided.
    pub(super) fn finish(&mut self, rules: &Rules, result: Option<CallResult>) -> Option<bool> {
        self.in_flight = self.in_flight.saturating_sub(1);
        let result = result?;
        self.done += 1;
        self.failed += u16::from(result.failed);
        self.slow += u16::from(result.slow);

        if result.failed && rules.probes == ProbeRule::AnyFailure {
            return Some(false);
        }
        if self.done < rules.half_open_calls {
            return None;
        }
        Some(!rules.is_over_threshold(self.counts()))
    }

    /// Returns whether there were probes, all of them have ended, and enough of them succeeded. It
    /// does not require `half_open_calls` probes, because a caller with little traffic may never
    /// make that many.
    pub(super) fn have_succeeded(&self, rules: &Rules) -> bool {
        self.in_flight == 0 && self.done > 0 && !rules.is_over_threshold(self.counts())
    }

    pub(super) fn counts(&self) -> Counts {
        let [total, failed, slow] = [self.done, self.failed, self.slow].map(u64::from);
        Counts { total, failed, slow }
    }

    /// Returns how long the breaker stays open now. The next call returns twice as much, up to the
    /// maximum.
    pub(super) fn next_open_time(&mut self, rules: &Rules) -> Duration {
        let doubled = 1_u64.checked_shl(self.reopened).unwrap_or(u64::MAX);
        let time = rules.open_for.saturating_mul(doubled).min(rules.open_for_max);
        self.reopened = self.reopened.saturating_add(1);

        // Add jitter: choose uniformly from `time - spread` to `time + spread`.
        let spread = time / 100 * u64::from(rules.jitter_percent);
        let drawn = self.random.below(spread.saturating_mul(2).saturating_add(1));
        Duration::from_nanos((time - spread).saturating_add(drawn))
    }
}
