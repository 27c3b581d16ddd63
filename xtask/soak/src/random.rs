//! Random choices from a seeded generator.

use std::time::Duration;

use quorate_core::SplitMix64;

/// Returns a number below `end`.
pub(crate) fn index(random: &mut SplitMix64, end: usize) -> usize {
    usize::try_from(random.below(end as u64)).expect("it is below a `usize`")
}

/// Returns a duration of at most `max`.
pub(crate) fn duration(random: &mut SplitMix64, max: Duration) -> Duration {
    max.mul_f64(random.below(1001) as f64 / 1000.0)
}

pub(crate) fn choose<T: Copy>(random: &mut SplitMix64, items: &[T]) -> T {
    items[index(random, items.len())]
}

pub(crate) fn shuffle<T>(random: &mut SplitMix64, items: &mut [T]) {
    for last in 1..items.len() {
        items.swap(last, index(random, last + 1));
    }
}
