//! How calls are shared among priorities.

use quorate_core::SplitMix64;

use super::endpoints::{Endpoints, Tier};
use crate::sync::{AtomicU64, Ordering};

/// Returns the percentage of calls that each priority gets, from the percentages of its endpoints
/// that are healthy. The sum is 100, or 0 if `healthy_percent` is empty.
///
/// If no endpoint is healthy, the first priority gets all calls. [`Endpoints`] differs in this
/// case: it shares the calls by the number of endpoints.
///
/// ```text
///   healthy, %   health = min(100, 1.4 * healthy)   calls, %
///   100  100     100 100                            100   0    the first priority gets all calls
///    50   50      70  70                             70  30    the second one gets the rest
///    25   25      35  35                             50  50    the sum of healths is below 100:
///                                                              calls are shared in proportion
/// ```
///
/// If every priority is in panic, calls are shared by the number of endpoints, whatever their
/// health.
///
/// Source: Envoy, "Load Balancing: Priority levels". Because of the factor 1.4, a priority can lose
/// a quarter of its endpoints before the next one receives calls.
///
/// # Examples
///
/// ```
/// use quorate_resilience::balance::priority_loads;
///
/// assert_eq!(priority_loads(&[50, 100]), [70, 30]);
/// ```
#[must_use]
pub fn priority_loads(healthy_percent: &[u8]) -> Vec<u8> {
    let healths: Vec<_> = healthy_percent.iter().map(|it| health((*it).into(), 100)).collect();
    loads(&healths).into_iter().map(|load| u8::try_from(load).unwrap_or(100)).collect()
}

/// Returns the percentage of calls that each priority gets, from the percentages that it can
/// handle.
pub(super) fn loads(healths: &[u64]) -> Vec<u64> {
    let sum: u64 = healths.iter().sum();
    let mut left = 100;
    let mut loads: Vec<u64> = if 100 <= sum {
        let take = |health: &u64| {
            let load = left.min(*health);
            left -= load;
            load
        };
        healths.iter().map(take).collect()
    } else {
        let loads = healths.iter().map(|health| health * 100 / sum.max(1)).collect::<Vec<_>>();
        left -= loads.iter().sum::<u64>();
        loads
    };
    // Percentages lost by rounding go to the priorities with the largest remainders, and among
    // equal ones to the first. If no endpoint is healthy, the first priority gets everything.
    let mut order: Vec<usize> = (0..loads.len()).collect();
    order.sort_by_key(|at| std::cmp::Reverse(healths[*at] * 100 % sum.max(1)));
    match order.first() {
        Some(_) if sum == 0 => loads[0] = left,
        _ => order.iter().take(usize::try_from(left).unwrap_or(0)).for_each(|at| loads[*at] += 1),
    }
    loads
}

/// Returns the percentage of all calls that a priority can handle if `healthy` of `all` endpoints
/// are healthy. It is at least 1 if any endpoint is healthy.
pub(super) fn health(healthy: u64, all: u64) -> u64 {
    (healthy * 140 / all).clamp(healthy.min(1), 100)
}

/// A cycle of `length` calls in which each priority gets its exact share. Consecutive calls are
/// `step` places apart, so that the calls of a priority do not come in one block.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cycle {
    pub(super) length: u64,
    step: u64,
}

impl Cycle {
    pub(super) fn new(length: u64) -> Self {
        // Steps near the golden ratio distribute the places evenly. Each place is reached exactly
        // once if the step has no common factor with the length.
        let has_no_common_factor = |step: &u64| {
            let mut greater = length;
            let mut less = *step;
            while less != 0 {
                (greater, less) = (less, greater % less);
            }
            greater == 1
        };
        let step = (1..=length * 618 / 1000).rev().find(has_no_common_factor).unwrap_or(1);
        Self { length, step }
    }

    /// Returns the place of a call in the cycle.
    const fn place(self, call: u64) -> u64 {
        call % self.length * self.step % self.length
    }
}

/// Counters of calls, for balancers that choose endpoints in turn.
#[derive(Debug, Default)]
pub(super) struct Turns {
    all: AtomicU64,
    /// One counter for each tier. More than four tiers are rare, and share counters.
    each: [AtomicU64; 4],
}

impl Turns {
    /// Begins at random numbers, so that clients do not all begin with the same endpoint.
    pub(super) fn new(seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        let mut start = || AtomicU64::new(random.next_u64() >> 32);
        Self { all: start(), each: std::array::from_fn(|_| start()) }
    }

    /// Returns the tier for the next call, and the counter of that tier.
    pub(super) fn tier<'a>(&'a self, endpoints: &'a Endpoints) -> Option<(&'a Tier, Turn<'a>)> {
        let call = || self.all.fetch_add(1, Ordering::Relaxed);
        let (at, tier) = endpoints.tier(|| endpoints.cycle.place(call()))?;
        Some((tier, Turn { at, count: &self.each[at % self.each.len()] }))
    }
}

/// The counter of one tier.
pub(super) struct Turn<'a> {
    /// The position of the tier.
    pub(super) at: usize,
    count: &'a AtomicU64,
}

impl Turn<'_> {
    pub(super) fn next(&self) -> u64 {
        self.count.fetch_add(1, Ordering::Relaxed)
    }
}

/// A source of random numbers that threads share without a lock.
#[derive(Debug)]
pub(super) struct Chance(AtomicU64);

impl Chance {
    pub(super) fn new(seed: u64) -> Self {
        Self(AtomicU64::new(SplitMix64::new(seed).next_u64()))
    }

    /// Returns a generator for one call.
    pub(super) fn next(&self) -> SplitMix64 {
        // Hash the seed first: the generators of consecutive seeds return the same sequence of
        // numbers, shifted by one.
        let seed = self.0.fetch_add(1, Ordering::Relaxed);
        SplitMix64::new(SplitMix64::new(seed).next_u64())
    }
}
