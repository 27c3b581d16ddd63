//! Numbers of any precision. A `varint` is big-endian two's complement. A `decimal` is an `i32`
//! scale and a `varint`, and stands for `varint / 10^scale`.

use num_bigint::{BigInt, Sign};

/// A decimal as `0.digits * 10^exponent`. Equal numbers, such as 1.5 and 1.50, have equal fields.
#[derive(Default)]
pub(super) struct Scientific {
    pub(super) is_negative: bool,
    /// Without zeros at either end, and therefore empty for 0.
    pub(super) digits: String,
    pub(super) exponent: i32,
}

impl Scientific {
    pub(super) fn new(decimal: &[u8]) -> Option<Self> {
        let (scale, unscaled) = decimal.split_first_chunk()?;
        let unscaled = BigInt::from_signed_bytes_be(unscaled);
        if unscaled.sign() == Sign::NoSign {
            return Some(Self::default());
        }

        let digits = unscaled.magnitude().to_string();
        Some(Self {
            is_negative: unscaled.sign() == Sign::Minus,
            exponent: i32::try_from(digits.len()).ok()?.checked_sub(i32::from_be_bytes(*scale))?,
            digits: digits.trim_end_matches('0').to_owned(),
        })
    }

    pub(super) fn to_decimal(&self) -> Option<Vec<u8>> {
        let Self { is_negative, digits, exponent } = self;
        let sign = if *is_negative { "-" } else { "" };
        // 100 stays 100, and does not become 1E+2.
        let width = usize::try_from(*exponent).ok().filter(|it| *it <= PLAIN_DIGITS_MAX);
        let width = width.unwrap_or(0);
        parse_decimal(&format!("{sign}0.{digits:0<width$}e{exponent}"))
    }
}

pub(super) fn is_varint(value: &[u8]) -> bool {
    (1..=VARINT_BYTES_MAX).contains(&value.len())
}

pub(super) fn is_decimal(value: &[u8]) -> bool {
    value.split_first_chunk().is_some_and(|(scale, unscaled)| {
        i32::from_be_bytes(*scale).unsigned_abs() <= SCALE_MAX && is_varint(unscaled)
    })
}

/// Removes the bytes that only repeat the sign.
pub(super) fn shortest_varint(value: &[u8]) -> Vec<u8> {
    BigInt::from_signed_bytes_be(value).to_signed_bytes_be()
}

pub(super) fn parse_varint(digits: &str) -> Option<Vec<u8>> {
    // A byte holds fewer than three digits.
    if digits.len() > 3 * VARINT_BYTES_MAX {
        return None;
    }
    Some(digits.parse::<BigInt>().ok()?.to_signed_bytes_be())
}

pub(super) fn parse_decimal(text: &str) -> Option<Vec<u8>> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let scale = i32::try_from(fraction.len()).ok()?.checked_sub(exponent.parse().ok()?)?;
    Some([scale.to_be_bytes().into(), parse_varint(&format!("{whole}{fraction}"))?].concat())
}

/// The conversion to and from digits takes quadratic time.
pub(crate) const VARINT_BYTES_MAX: usize = 1024;

/// Leaves room for the number of digits in an exponent.
const SCALE_MAX: u32 = 1_000_000_000;

/// Longer integers keep their exponent, so that a short key does not become a long value.
const PLAIN_DIGITS_MAX: usize = 64;
