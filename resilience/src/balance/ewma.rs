//! A balancer that prefers the endpoint with the lowest expected latency.

use std::time::Duration;

use quorate_core::Instant;

use super::endpoints::Choice;
use super::priority::Chance;
use super::two_choices::any_two;
use super::{Balancer, Endpoints, Outcome, Pick};
use crate::ConfigError;
use crate::config::{lasts, nanos};

/// Draws two endpoints, and chooses the one with the lower cost: its estimated latency times the
/// number of its calls, the new one included.
///
/// Weights are ignored, because an endpoint with less capacity has a higher latency. A fast error
/// does not lower the estimate.
///
/// Each call takes O(1) and three short locks.
///
/// ```text
/// estimate  |\        a slow answer raises the estimate at once; then the estimate decays,
///           | `--.__  by half in each half-life
///           |_/     ``--..__
/// ```
///
/// Source: Finagle, "Aperture Load Balancers" and `PeakEwma` (2015).
#[derive(Debug)]
pub struct PeakEwma {
    config: EwmaConfig,
    chance: Chance,
}

/// The settings of a [`PeakEwma`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EwmaConfig {
    /// The estimate for an endpoint that has a call in progress but has not answered yet. A new
    /// endpoint therefore gets one call soon, and more after its first answer. Default: 1 s.
    pub default_rtt: Duration,
    /// The time in which an estimate decays by half. Default: 10 s.
    pub half_life: Duration,
}

/// The estimate of an endpoint. `None` until its first answer.
#[derive(Debug, Default)]
pub(super) struct Peak(Option<Estimate>);

/// The estimated latency of an endpoint at the time `at`.
#[derive(Clone, Copy, Debug)]
struct Estimate {
    /// In units of 2^-64 ns, because less than a nanosecond may decay between two answers.
    rtt: u128,
    at: Instant,
}

impl Default for EwmaConfig {
    fn default() -> Self {
        Self { default_rtt: Duration::from_secs(1), half_life: Duration::from_secs(10) }
    }
}

impl PeakEwma {
    /// Makes a balancer without estimates. Give each client a different `seed`, so that they do not
    /// all draw the same endpoints.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a duration is 0.
    pub fn new(config: EwmaConfig, seed: u64) -> Result<Self, ConfigError> {
        lasts("default_rtt", config.default_rtt)?;
        lasts("half_life", config.half_life)?;
        Ok(Self { config, chance: Chance::new(seed) })
    }

    /// Returns the cost of the next call: the estimate times the number of calls, this one
    /// included.
    fn cost(&self, choice: &Choice, now: Instant) -> u128 {
        let calls = u128::from(choice.load.in_flight()) + 1;
        match choice.load.peak.lock().0 {
            // The first call costs nothing. Otherwise a new endpoint might cost more than the known
            // ones, and never get a call.
            None => u128::from(nanos(self.config.default_rtt)) * (calls - 1),
            // The number of calls must count even if the estimate has decayed to 0.
            Some(estimate) => (self.decayed(estimate, now) >> 64).max(1) * calls,
        }
    }

    /// Returns the value of an estimate at `now`.
    fn decayed(&self, estimate: Estimate, now: Instant) -> u128 {
        times(estimate.rtt, self.remainder(estimate.at, now))
    }

    /// Returns the fraction of an estimate of `at` that is left at `now`, as a multiple of 2^-64.
    /// It is 2 to the power of `-age / half_life`.
    fn remainder(&self, at: Instant, now: Instant) -> u128 {
        let age = nanos(now.saturating_duration_since(at));
        let half_life = nanos(self.config.half_life);
        let Some(whole) = u32::try_from(age / half_life).ok().filter(|whole| *whole < 64) else {
            return 0;
        };
        let fraction = (u128::from(age % half_life) << 64) / u128::from(half_life);
        let step = usize::try_from(fraction >> STEP_BITS).expect("it is below 64");
        // Between two steps, 1 - x + x^2 / 2 approximates e^-x with an error below 2^-22.
        let x = times(fraction % (1 << STEP_BITS), LN_2);
        let lost = x - ((x * x) >> 65);
        times(POWERS[step], WHOLE - lost) >> whole
    }
}

impl Balancer for PeakEwma {
    fn pick(&self, endpoints: &Endpoints, now: Instant, _: Option<u64>) -> Option<Pick> {
        let mut random = self.chance.next();
        let (_, tier) = endpoints.tier(|| random.next_u64())?;
        let (first, second) = any_two(&tier.choices, &mut random)?;
        let is_better = self.cost(second, now) < self.cost(first, now);
        Some(if is_better { second } else { first }.take(now))
    }

    fn complete(&self, pick: Pick, now: Instant, outcome: Outcome) {
        let took = now.saturating_duration_since(pick.started);
        let mut peak = pick.load.peak.lock();
        let rtt = match (outcome, peak.0) {
            (Outcome::Success, None) => scaled(took),
            (Outcome::Failure, None) => scaled(took.max(self.config.default_rtt)),
            // An error that is faster than the estimate does not lower it.
            (Outcome::Failure, Some(estimate)) => scaled(took).max(estimate.rtt),
            (Outcome::Success, Some(estimate)) if self.decayed(estimate, now) <= scaled(took) => {
                scaled(took)
            }
            (Outcome::Success, Some(estimate)) => {
                // The new latency replaces the part of the estimate that has decayed.
                let room = WHOLE - self.remainder(estimate.at, now);
                self.decayed(estimate, now) + times(scaled(took), room)
            }
        };
        peak.0 = Some(Estimate { rtt, at: now });
    }
}

/// Returns a duration in units of 2^-64 ns.
fn scaled(duration: Duration) -> u128 {
    u128::from(nanos(duration)) << 64
}

/// Returns `value * fraction / 2^64`. The fraction is at most [`WHOLE`].
const fn times(value: u128, fraction: u128) -> u128 {
    (value >> 64) * fraction + (((value % WHOLE) * fraction) >> 64)
}

const WHOLE: u128 = 1 << 64;
/// 2 to the power of -n / 64, times [`WHOLE`].
const POWERS: [u128; 64] = {
    let mut powers = [WHOLE; 64];
    let mut at = 1;
    while at < powers.len() {
        powers[at] = times(powers[at - 1], 0xfd3e_0c0c_f486_c174);
        at += 1;
    }
    powers
};
/// The bits of a fraction below the 64 steps of [`POWERS`].
const STEP_BITS: u32 = 58;
/// The natural logarithm of 2, times [`WHOLE`].
const LN_2: u128 = 0xb172_17f7_d1cf_79ab;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_estimate_halves_in_each_half_life() {
        let ewma = PeakEwma::new(EwmaConfig::default(), 0).expect("the settings are valid");
        let second = 1_000_000_000_u128;
        let left = |millis| {
            let at = Instant::from_nanos(7);
            times(second, ewma.remainder(at, at + Duration::from_millis(millis)))
        };
        for (millis, expected) in
            [(0, second), (5_000, 707_106_781), (10_000, second / 2), (20_000, second / 4)]
        {
            assert!(left(millis).abs_diff(expected) <= 1, "{millis} {}", left(millis));
        }
        assert_eq!(left(3_600_000_000), 0);
    }
}
