//! Decides when and where to split a range.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Instant, SplitMix64};

use crate::range_map::KeyRange;

/// Observes the requests to one range, and decides when and where to split it.
///
/// A range is split if it is too large. It is also split if it gets too many requests, and if a key
/// divides them into similar halves. The load of a single key cannot be divided, so such a range is
/// not split.
///
/// An observation increments a counter. While the load is too high, it also compares the key with
/// 20 samples.
///
/// Source: `CockroachDB`, load-based splitting (2019).
///
/// # Examples
///
/// ```
/// use quorate_partitioning::quorate_core::Instant;
/// use quorate_partitioning::{Split, SplitConfig, SplitDecider};
///
/// let now = Instant::default();
/// let mut decider = SplitDecider::new(SplitConfig::default(), 42);
/// decider.observe(now, b"user:17"); // for each request
/// assert_eq!(decider.decide(now, 100 << 20), None);
/// assert_eq!(decider.decide(now, 600 << 20), Some(Split::InTheMiddle)); // above 512 MiB
/// ```
#[derive(Clone, Debug)]
pub struct SplitDecider {
    config: SplitConfig,
    random: SplitMix64,
    /// The start of the present second.
    second: Instant,
    /// The number of requests in the present second.
    count: u64,
    /// The number of requests in the previous second.
    rate: u64,
    /// The number of successive seconds with too many requests.
    hot_seconds: u32,
    samples: Vec<Sample>,
    /// The number of keys among which the samples were drawn.
    seen: u64,
    split_at: Option<Instant>,
}

/// Settings of a [`SplitDecider`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SplitConfig {
    /// The maximum size of a range. Default: 512 MiB.
    pub max_bytes: u64,
    /// The maximum number of requests in a second. Default: 2,500.
    pub max_rate: u64,
    /// The number of successive seconds with more requests after which a range is split. Default:
    /// 10.
    pub hot_seconds: u32,
    /// The time for which a range is not merged after a split. Default: 5 minutes.
    pub merge_delay: Duration,
}

/// Where to split a range.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[non_exhaustive]
pub enum Split {
    /// The range is too large. Split it so that half of its bytes are on each side. The storage
    /// knows that key.
    InTheMiddle,
    /// The range gets too many requests. Split it at this key, which divides them.
    At(Bytes),
}

/// A possible key for a split, and the requests that were observed since it was drawn.
#[derive(Clone, Debug)]
struct Sample {
    key: Bytes,
    /// The number of requests for smaller keys.
    left: u64,
    /// The number of requests for this key or greater ones.
    right: u64,
    /// The number of requests for spans that a split at this key would divide.
    contained: u64,
}

impl Default for SplitConfig {
    fn default() -> Self {
        Self {
            max_bytes: 512 << 20,
            max_rate: 2_500,
            hot_seconds: 10,
            merge_delay: Duration::from_secs(300),
        }
    }
}

impl SplitDecider {
    /// Makes a decider for a range without requests. Equal seeds and observations give equal
    /// decisions.
    #[must_use]
    pub const fn new(config: SplitConfig, seed: u64) -> Self {
        Self {
            config,
            random: SplitMix64::new(seed),
            second: Instant::from_nanos(0),
            count: 0,
            rate: 0,
            hot_seconds: 0,
            samples: Vec::new(),
            seen: 0,
            split_at: None,
        }
    }

    /// Counts a request for `key`.
    pub fn observe(&mut self, now: Instant, key: &[u8]) {
        if self.count_one(now) {
            for sample in &mut self.samples {
                if *key < *sample.key { sample.left += 1 } else { sample.right += 1 }
            }
            self.draw(key);
        }
    }

    /// Counts a request for all keys of `span`.
    pub fn observe_span(&mut self, now: Instant, span: &KeyRange) {
        if self.count_one(now) {
            for sample in &mut self.samples {
                if span.start < sample.key && span.contains(&sample.key) {
                    sample.contained += 1;
                } else if span.start < sample.key {
                    sample.left += 1;
                } else {
                    sample.right += 1;
                }
            }
            self.draw(&span.start);
        }
    }

    /// Returns where to split the range, or `None` if it should not be split. `bytes` is its
    /// present size.
    ///
    /// Call this about once in a second. After a split, call [`was_split`](Self::was_split).
    pub fn decide(&mut self, now: Instant, bytes: u64) -> Option<Split> {
        self.turn(now);
        if self.config.max_bytes < bytes {
            return Some(Split::InTheMiddle);
        }
        if self.hot_seconds < self.config.hot_seconds {
            return None;
        }
        let best = self.samples.iter().filter_map(|it| Some((it.score()?, &it.key))).min();
        best.map(|(_, key)| Split::At(key.clone()))
    }

    /// Resets the decider after a split. Use a clone of it for the other half.
    pub fn was_split(&mut self, now: Instant) {
        *self = Self::new(self.config, self.random.next_u64());
        self.second = now;
        self.split_at = Some(now);
    }

    /// Returns whether the range may be merged with its neighbor. `bytes` is the size of both
    /// together.
    ///
    /// The result is `false` for [`merge_delay`](SplitConfig::merge_delay) after a split. It is
    /// also `false` if the load of the range or the size of both is half of its maximum or more, so
    /// that the merged range is not split again soon.
    pub fn may_merge(&mut self, now: Instant, bytes: u64) -> bool {
        self.turn(now);
        let is_settled = self.split_at.is_none_or(|it| it + self.config.merge_delay <= now);
        is_settled && self.rate < self.config.max_rate / 2 && bytes < self.config.max_bytes / 2
    }

    /// Counts a request. Returns whether the load is too high, so that samples are needed.
    fn count_one(&mut self, now: Instant) -> bool {
        self.turn(now);
        self.count += 1;
        0 < self.hot_seconds
    }

    /// Begins a new second, if the present one has ended.
    fn turn(&mut self, now: Instant) {
        let next = self.second + SECOND;
        if now < next {
            return;
        }
        let is_next = now < next + SECOND;
        self.rate = if is_next { self.count } else { 0 };
        self.count = 0;
        self.second = if is_next { next } else { now };
        if self.config.max_rate < self.rate {
            self.hot_seconds = self.hot_seconds.saturating_add(1);
        } else {
            self.hot_seconds = 0;
            self.samples.clear();
            self.seen = 0;
        }
    }

    /// Draws `key` as a sample with such a probability that all observed keys have the same chance.
    fn draw(&mut self, key: &[u8]) {
        self.seen += 1;
        let sample = Sample { key: Bytes::copy_from_slice(key), left: 0, right: 0, contained: 0 };
        if self.samples.len() < SAMPLES {
            self.samples.push(sample);
            return;
        }
        let place = usize::try_from(self.random.below(self.seen)).unwrap_or(usize::MAX);
        if let Some(old) = self.samples.get_mut(place) {
            *old = sample;
        }
    }
}

impl Sample {
    /// Returns how bad a split at this key is, in thousandths, or `None` if it would not help.
    fn score(&self) -> Option<u64> {
        let sides = self.left + self.right;
        let all = sides + self.contained;
        if all < OBSERVED_MIN || sides == 0 {
            return None;
        }
        let uneven = self.left.abs_diff(self.right) * 1_000 / sides;
        let cut = self.contained * 1_000 / all;
        (uneven < UNEVEN_MAX && cut < CUT_MAX).then_some(uneven + cut)
    }
}

const SECOND: Duration = Duration::from_secs(1);
const SAMPLES: usize = 20;
/// The number of requests that a sample must have observed before it counts.
const OBSERVED_MIN: u64 = 100;
/// The limit for the difference between both sides, in thousandths of their sum.
const UNEVEN_MAX: u64 = 250;
/// The limit for the number of divided spans, in thousandths of all requests.
const CUT_MAX: u64 = 500;
