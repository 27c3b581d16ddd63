//! Compares a rate limit with a model that computes in exact fractions.

#![no_main]

use std::time::Duration;

use libfuzzer_sys::arbitrary::{Result, Unstructured};
use libfuzzer_sys::fuzz_target;
use quorate_resilience::{Gcra, Instant, Quota};

const SECOND: u128 = 1_000_000_000;

fuzz_target!(|input: &[u8]| {
    _ = compare(&mut Unstructured::new(input));
});

/// The limit must never allow more cells than an exact one. It must allow all cells that a limit
/// allows whose interval between cells is 1/8 ns longer.
fn compare(input: &mut Unstructured<'_>) -> Result<()> {
    let cells: u32 = input.int_in_range(1..=u32::MAX)?;
    let burst: u32 = input.int_in_range(1..=1_000)?;
    let quota = Quota::new(cells, Duration::from_secs(1), burst).expect("the settings are valid");
    let limit = Gcra::new(quota);
    // All model times are in units of 1 ns / (8 * cells), so that both intervals are whole numbers.
    let units_per_nano = 8 * u128::from(cells);
    let exact_interval = 8 * SECOND;
    let slow_interval = 8 * SECOND + u128::from(cells);
    // The times at which the whole burst is available again.
    let mut exact_full_at = 0_u128;
    let mut slow_full_at = 0_u128;
    let mut now = 0_u64;
    while !input.is_empty() {
        now += input.int_in_range(0..=3_000_000_000_u64)? >> input.int_in_range(0..=31_u32)?;
        let wanted: u32 = input.int_in_range(0..=burst + 1)?;
        let at = u128::from(now) * units_per_nano;
        let fits = |full_at: u128, interval: u128| {
            full_at.max(at) + u128::from(wanted) * interval <= at + u128::from(burst) * interval
        };
        let is_allowed = limit.check(Instant::from_nanos(now), wanted).is_ok();
        let is_exact = !is_allowed || fits(exact_full_at, exact_interval);
        assert!(is_exact, "{wanted} cells at {now} ns were allowed, but are too many");
        let is_fair = is_allowed || !fits(slow_full_at, slow_interval);
        assert!(is_fair, "{wanted} cells at {now} ns were rejected, but are available");
        if is_allowed {
            exact_full_at = exact_full_at.max(at) + u128::from(wanted) * exact_interval;
            slow_full_at = slow_full_at.max(at) + u128::from(wanted) * slow_interval;
        }
    }
    Ok(())
}
