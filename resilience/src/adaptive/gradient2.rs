//! A limit that shrinks while calls take longer than on average, and grows slowly otherwise.

use std::ops::RangeInclusive;

use super::{Limit, Sample, bounds, is_idle};
use crate::ConfigError;
use crate::config::nanos;

/// Compares the duration of each call with the average of about the last 600 calls.
///
/// The limit settles where calls take a little longer than they would alone. If a callee becomes
/// slower permanently, the average adapts, and the limit recovers. A dropped call counts as one
/// that took twice the average, but does not change the average.
///
/// ```text
///   gradient = long / rtt, clamped to 0.5 .. 1      long: the average duration of calls
///   limit    = 0.8 * limit + 0.2 * (gradient * limit + 4)
/// ```
///
/// The computation uses only `+ - * /`, whose results are equal to the last bit on every platform.
///
/// Source: Netflix, concurrency-limits (2018), `Gradient2Limit`, without its tolerance.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::adaptive::{Gradient2, Limit as _, Sample};
///
/// let mut limit = Gradient2::new(20, 20..=200)?;
/// let sample = Sample { rtt: Duration::from_millis(10), in_flight: 20, dropped: false };
/// assert_eq!([limit.sample(sample), limit.sample(sample)], [20, 21]);
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Gradient2 {
    limit: f64,
    least: u32,
    most: u32,
    long: Average,
}

impl Gradient2 {
    /// Makes a limit that begins at `initial` and stays within `limits`. Slow calls do not lower it
    /// below about 8, because the formula adds 4 in each step.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `limits` is empty or exceeds the range from 1 to 65,535, or if `initial`
    /// is not within `limits`.
    pub fn new(initial: u32, limits: RangeInclusive<u32>) -> Result<Self, ConfigError> {
        let (least, most) = bounds(initial, &limits)?;
        Ok(Self { limit: initial.into(), least, most, long: Average::new(600, 10) })
    }
}

impl Limit for Gradient2 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the limit is between its bounds, and callers need no fraction"
    )]
    fn limit(&self) -> u32 {
        self.limit as u32
    }

    fn sample(&mut self, sample: Sample) -> u32 {
        let gradient = if sample.dropped {
            0.5
        } else {
            let rtt = nanos(sample.rtt).max(1) as f64;
            let long = self.long.add(rtt);
            if 2.0 < long / rtt {
                // The callee has recovered. Without this step the average would adapt too slowly.
                self.long.value *= 0.9;
            }
            if is_idle(sample.in_flight, self.limit()) {
                return self.limit();
            }
            (long / rtt).clamp(0.5, 1.0)
        };
        let next = 0.8 * self.limit + 0.2 * (gradient * self.limit + 4.0);
        // Below 8 the added 4 outweigh the gradient: a dropped call must not raise the limit.
        let most = if sample.dropped { self.limit } else { self.most.into() };
        self.limit = next.clamp(self.least.into(), most);
        self.limit()
    }
}

/// An exponential moving average that begins as the mean of the first `warmup` numbers.
#[derive(Clone, Debug, PartialEq)]
struct Average {
    value: f64,
    /// How many numbers were added, up to `warmup`.
    count: u32,
    warmup: u32,
    /// The weight of each number after the warmup.
    weight: f64,
}

impl Average {
    fn new(window: u32, warmup: u32) -> Self {
        Self { value: 0.0, count: 0, warmup, weight: 2.0 / (f64::from(window) + 1.0) }
    }

    fn add(&mut self, number: f64) -> f64 {
        if self.count < self.warmup {
            let sum = self.value * f64::from(self.count) + number;
            self.count += 1;
            self.value = sum / f64::from(self.count);
        } else {
            self.value = self.value * (1.0 - self.weight) + number * self.weight;
        }
        self.value
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::Average;

    #[test]
    fn the_average_is_the_mean_at_first_and_exponential_later() {
        let vectors = include_str!("../../tests/vectors/resilience.json");
        let vectors: Value = serde_json::from_str(vectors).expect("it is JSON");
        let case = &vectors["exponential_average"];
        let numbers = |key: &str| -> Vec<f64> {
            let numbers = case[key].as_array().expect("the value is a list").iter();
            numbers.map(|number| number.as_f64().expect("the value is a number")).collect()
        };
        assert_eq!((&case["window"], &case["warmup"]), (&Value::from(100), &Value::from(10)));
        let mut average = Average::new(100, 10);
        let tolerance = case["tolerance"].as_f64().expect("the value is a number");
        for (input, after) in numbers("inputs").into_iter().zip(numbers("after")) {
            let got = average.add(input);
            assert!((got - after).abs() <= tolerance, "{got} is not {after}");
        }
    }
}
