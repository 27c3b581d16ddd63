//! The type `numeric`, with the scales that PostgreSQL gives to results.

use std::cmp::Ordering;
use std::fmt;

use num_bigint::{BigInt, Sign};

use super::Precision;
use crate::error::{Code, Error, Result};

/// Has at most [`DIGITS_MAX`] digits on each side of the point. `1.0` equals `1.00`.
#[derive(Clone, Debug)]
pub(crate) struct Decimal {
    /// The number without its point.
    digits: BigInt,
    /// The number of digits after the point.
    scale: u32,
}

impl Decimal {
    /// Reads `-12.5e3`. Returns `None` for a text that is no number.
    pub(crate) fn parse(text: &str) -> Result<Option<Self>> {
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        if ["nan", "inf", "infinity"].iter().any(|word| unsigned.eq_ignore_ascii_case(word)) {
            return Err(not_finite());
        }
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        let is_number = |it: &str| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number(&digits) || !is_number(exponent.strip_prefix(['+', '-']).unwrap_or(exponent))
        {
            return Ok(None);
        }

        let exponent = exponent.parse::<i16>().map_err(|_| too_long())?;
        let places = i16::try_from(fraction.len()).map_err(|_| too_long())?;
        let scale = i32::from(places) - i32::from(exponent);
        Self::from_digits(text.starts_with('-'), &digits, scale).map(Some)
    }

    /// `digits` are ASCII. A negative `scale` appends zeros.
    pub(crate) fn from_digits(is_negative: bool, digits: &str, scale: i32) -> Result<Self> {
        // These limits come first, because the work below grows faster than its input.
        let digits = digits.trim_start_matches('0');
        if digits.len() > 2 * DIGITS_MAX as usize || scale.unsigned_abs() > DIGITS_MAX {
            return Err(too_long());
        }
        let digits = BigInt::parse_bytes(digits.as_bytes(), 10).unwrap_or_default();
        let digits = digits * power_of_ten(scale.min(0).unsigned_abs());
        Self::checked(if is_negative { -digits } else { digits }, scale.max(0).unsigned_abs())
    }

    pub(crate) fn add(&self, other: &Self) -> Result<Self> {
        let scale = self.scale.max(other.scale);
        Self::checked(self.digits_at(scale) + other.digits_at(scale), scale)
    }

    pub(crate) fn negated(&self) -> Self {
        Self { digits: -&self.digits, scale: self.scale }
    }

    pub(crate) fn multiply(&self, other: &Self) -> Result<Self> {
        Self::checked(&self.digits * &other.digits, self.scale + other.scale)
    }

    /// The quotient has at least 16 significant digits. `other` must not be zero.
    pub(crate) fn divide(&self, other: &Self) -> Result<Self> {
        let [(weight, first), (other_weight, other_first)] = [self, other].map(Self::first_group);
        let weight = weight - other_weight - i32::from(first <= other_first);
        let scale = (16 - 4 * weight).max(0).unsigned_abs();
        let scale = scale.max(self.scale).max(other.scale).min(DIGITS_MAX);
        Self::checked(divide_rounding(&self.digits_at(scale + other.scale), &other.digits), scale)
    }

    /// `other` must not be zero.
    pub(crate) fn remainder(&self, other: &Self) -> Self {
        let scale = self.scale.max(other.scale);
        Self { digits: self.digits_at(scale) % other.digits_at(scale), scale }
    }

    /// Rounds to the scale of a column, and fails if too many digits remain.
    pub(super) fn fit(&self, precision: Precision) -> Result<Self> {
        let scale = precision.scale.into();
        let digits = self.digits_at(scale);
        if digits.magnitude() >= power_of_ten(precision.digits.into()).magnitude() {
            return Err(Code::OutOfRange.error("numeric field overflow"));
        }
        Ok(Self { digits, scale })
    }

    pub(super) fn to_integer(&self) -> Option<i128> {
        self.digits_at(0).try_into().ok()
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.digits.sign() == Sign::NoSign
    }

    pub(crate) fn is_negative(&self) -> bool {
        self.digits.sign() == Sign::Minus
    }

    pub(super) const fn scale(&self) -> u32 {
        self.scale
    }

    /// Returns the digits without zeros at either end, and the power of ten by which `0.digits`
    /// is multiplied. Equal numbers have equal results.
    pub(crate) fn normalized(&self) -> (String, i32) {
        let digits = self.digits.magnitude().to_string();
        let length = i32::try_from(digits.len()).expect("the digits have a limit");
        (digits.trim_end_matches('0').to_owned(), length - self.scale.cast_signed())
    }

    /// Returns the digits to the base of 10,000 without zeros at either end, and the power of the
    /// first one.
    pub(super) fn groups(&self) -> (Vec<u16>, i32) {
        if self.is_zero() {
            return (Vec::new(), 0);
        }
        let (digits, exponent) = self.normalized();
        let zeros = "0".repeat((-exponent).rem_euclid(4).unsigned_abs() as usize);
        let digits = zeros + &digits;
        let group = |chunk: &[u8]| {
            let padded = chunk.iter().chain(b"000").take(4);
            padded.fold(0, |group, digit| group * 10 + u16::from(digit - b'0'))
        };
        (digits.as_bytes().chunks(4).map(group).collect(), (exponent - 1).div_euclid(4))
    }

    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + 8 * self.digits.iter_u64_digits().len()
    }

    fn first_group(&self) -> (i32, u16) {
        let (groups, weight) = self.groups();
        (weight, groups.first().copied().unwrap_or(0))
    }

    /// Returns the digits for another scale. Halves are rounded away from zero.
    fn digits_at(&self, scale: u32) -> BigInt {
        match scale.cmp(&self.scale) {
            Ordering::Equal => self.digits.clone(),
            Ordering::Greater => &self.digits * power_of_ten(scale - self.scale),
            Ordering::Less => divide_rounding(&self.digits, &power_of_ten(self.scale - scale)),
        }
    }

    fn checked(digits: BigInt, scale: u32) -> Result<Self> {
        // A digit takes more than three bits, so most numbers need no power.
        let is_short = digits.bits() < 3 * u64::from(DIGITS_MAX)
            || digits.magnitude() < power_of_ten(DIGITS_MAX + scale).magnitude();
        if is_short && scale <= DIGITS_MAX { Ok(Self { digits, scale }) } else { Err(too_long()) }
    }
}

impl From<i128> for Decimal {
    fn from(number: i128) -> Self {
        Self { digits: number.into(), scale: 0 }
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        let scale = self.scale.max(other.scale);
        self.digits_at(scale).cmp(&other.digits_at(scale))
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Decimal {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Decimal {}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scale = self.scale as usize;
        let digits = format!("{:0>width$}", self.digits.magnitude().to_string(), width = scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        let sign = if self.is_negative() { "-" } else { "" };
        let point = if scale > 0 { "." } else { "" };
        write!(f, "{sign}{whole}{point}{fraction}")
    }
}

fn power_of_ten(exponent: u32) -> BigInt {
    BigInt::from(10).pow(exponent)
}

/// Rounds halves away from zero.
fn divide_rounding(dividend: &BigInt, divisor: &BigInt) -> BigInt {
    let quotient =
        (dividend.magnitude() * 2_u8 + divisor.magnitude()) / (divisor.magnitude() * 2_u8);
    BigInt::from_biguint(dividend.sign() * divisor.sign(), quotient)
}

pub(super) fn not_finite() -> Error {
    Error::unsupported("NaN and infinity as values of numeric")
}

fn too_long() -> Error {
    let message =
        format!("a numeric value has more than {DIGITS_MAX} digits on one side of its point");
    Code::LimitExceeded.error(message)
}

/// The greatest precision of a column in PostgreSQL. It bounds the time of one operation.
pub(crate) const DIGITS_MAX: u32 = 1000;
