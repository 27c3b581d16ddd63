//! Times in files, which are whole numbers or have a fraction.

use std::fmt;

use quorate_core::Instant;

/// A time in the unit of its file. It is parsed as a decimal, because `f64` has too few digits for
/// nanoseconds since 1970.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Time {
    billionths: u128,
    /// Whether the time is written with a point or an exponent.
    is_decimal: bool,
}

/// The unit of the times of a file, which is known only after its last line.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unit {
    has_decimals: bool,
    /// The greatest time, in billionths.
    greatest: u128,
}

impl Time {
    pub(super) fn whole(number: u64) -> Self {
        Self { billionths: u128::from(number) * BILLION, is_decimal: false }
    }

    /// Parses a JSON number that is at least 0 and below 2^64. Drops digits after the ninth of the
    /// fraction.
    pub(super) fn parse(json: &str) -> Option<Self> {
        if let Ok(number) = json.parse() {
            return Some(Self::whole(number));
        }
        let (mantissa, exponent) = json.split_once(['e', 'E']).unwrap_or((json, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        if !whole.bytes().all(|it| it.is_ascii_digit()) {
            return None;
        }
        let exponent = isize::from(exponent.parse::<i16>().ok()?);
        let digit_count = (whole.len() + 9).saturating_add_signed(exponent);
        let digits = whole.chars().chain(fraction.chars()).chain(std::iter::repeat('0'));
        let mut billionths: u128 = 0;
        for digit in digits.take(digit_count) {
            billionths = billionths.checked_mul(10)?.checked_add(digit.to_digit(10)?.into())?;
        }
        u64::try_from(billionths / BILLION).ok()?;
        Some(Self { billionths, is_decimal: true })
    }

    pub(super) const fn is_before(self, other: Self) -> bool {
        self.billionths < other.billionths
    }

    /// Returns the number, unless it has a fraction.
    pub(super) fn as_whole(self) -> Option<u64> {
        if !self.billionths.is_multiple_of(BILLION) {
            return None;
        }
        u64::try_from(self.billionths / BILLION).ok()
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}.{:09}", self.billionths / BILLION, self.billionths % BILLION);
        f.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

impl Unit {
    pub(crate) fn add(&mut self, time: Time) {
        self.has_decimals |= time.is_decimal;
        self.greatest = self.greatest.max(time.billionths);
    }

    /// Converts a time that was added. A file of whole numbers has nanoseconds. Any other file has
    /// the largest of seconds, milliseconds, microseconds and nanoseconds in which its times fit.
    pub(crate) fn instant(self, time: Time) -> Instant {
        let mut billionths_per_nano = if self.has_decimals { 1 } else { BILLION };
        while self.greatest / billionths_per_nano > u128::from(u64::MAX) {
            billionths_per_nano *= 1_000;
        }
        let nanos = u64::try_from(time.billionths / billionths_per_nano);
        Instant::from_nanos(nanos.expect("the greatest time fits"))
    }
}

const BILLION: u128 = 1_000_000_000;
