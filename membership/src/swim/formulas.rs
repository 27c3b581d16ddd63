//! The timeouts and limits of SWIM and Lifeguard. They are computed in integers, because
//! floating-point logarithms differ between platforms.

use std::time::Duration;

/// How long a suspect has to refute a suspicion.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Timeout {
    pub(crate) min: Duration,
    pub(crate) max: Duration,
    /// The number of confirmations that shorten the time to `min`.
    pub(crate) expected: u64,
}

impl Timeout {
    /// `min` is `mult * max(1, log10(members))` intervals, and `max` is `max_mult` times that.
    pub(crate) fn new(members: u64, mult: u32, interval: Duration, max_mult: u32) -> Self {
        let min = interval * mult * log10_thousandths(members).max(1000) / 1000;
        let wanted = u64::from(mult.saturating_sub(2));
        // The suspect and its first accuser cannot confirm.
        let expected = if members < wanted + 2 { 0 } else { wanted };
        Self { min, max: min * max_mult, expected }
    }

    /// Returns the time from the beginning of a suspicion to its end.
    pub(crate) fn after(self, confirmations: u64) -> Duration {
        if confirmations >= self.expected {
            return self.min;
        }
        // The time falls from `max` to `min` with the logarithm of the confirmations.
        let range = self.max.saturating_sub(self.min).as_nanos();
        let saved = range * log2(confirmations + 1) / log2(self.expected + 1);
        let millis = (self.max.as_nanos() - saved) / 1_000_000;
        Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX)).max(self.min)
    }
}

/// Returns how often a node sends an update: `mult * ceil(log10(members + 1))`.
pub(crate) fn transmissions(members: u64, mult: u32) -> u32 {
    mult * members.checked_ilog10().map_or(0, |log| log + 1)
}

/// Returns the local health after a change.
pub(crate) fn changed_health(health: u8, change: i8, max: u8) -> u8 {
    health.saturating_add_signed(change).min(max)
}

/// Returns `1000 * log10(number)`, rounded down, and 0 for 0. Exact for powers of ten.
pub(crate) fn log10_thousandths(number: u64) -> u32 {
    let Some(whole) = number.checked_ilog10() else { return 0 };
    let fraction = 1000 * (log2(number) - log2(10_u64.pow(whole))) / log2(10);
    1000 * whole + u32::try_from(fraction).expect("the fraction is at most 1000")
}

/// Returns the binary logarithm of a positive number, in units of 1 / 2^56.
///
/// Squaring a number doubles its logarithm, so each squaring yields the next binary digit.
fn log2(number: u64) -> u128 {
    let mut log = u128::from(number.ilog2());
    // From 1 to 2, with 63 binary digits after the point.
    let mut rest = u128::from(number << number.leading_zeros());
    for _ in 0..56 {
        rest = (rest * rest) >> 63;
        let digit = rest >> 64;
        rest >>= digit;
        log = (log << 1) | digit;
    }
    log
}
