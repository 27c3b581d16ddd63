//! The types `real` and `double precision`.

use std::cmp::Ordering;

use super::{DataType, Decimal, Value, decimal};
use crate::error::{Code, Error, Result};

/// A value of either type. As in PostgreSQL, both zeros are equal, and NaN is the greatest value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Float(pub(crate) f64);

impl Float {
    /// Returns `None` for a text that is no number.
    pub(super) fn parse(text: &str, data_type: DataType) -> Result<Option<Value>> {
        let parsed = match data_type {
            DataType::Real => text.parse::<f32>().map(f64::from),
            _ => text.parse(),
        };
        let Ok(number) = parsed else { return Ok(None) };

        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        let is_ordinary = mantissa.contains(|it| ('1'..='9').contains(&it));
        if is_ordinary && (number == 0.0 || number.is_infinite()) {
            return Err(out_of_range(data_type));
        }
        Ok(Some(Value::Float(Self(number))))
    }

    /// Returns `number` at the precision of `data_type`.
    #[expect(clippy::cast_possible_truncation, reason = "rounding is the purpose")]
    pub(crate) fn rounded(number: f64, data_type: DataType) -> f64 {
        if data_type == DataType::Real { (number as f32).into() } else { number }
    }

    pub(crate) const fn from_rank(rank: i64) -> Self {
        Self(f64::from_bits(flip_negative(rank).cast_unsigned()))
    }

    /// Returns a number that has the order of the values.
    pub(crate) const fn rank(self) -> i64 {
        // Adding zero turns a negative zero into the positive one.
        if self.0.is_nan() {
            i64::MAX
        } else {
            flip_negative((self.0 + 0.0).to_bits().cast_signed())
        }
    }

    /// Keeps only the digits that `data_type` guarantees.
    pub(super) fn to_decimal(self, data_type: DataType) -> Result<Decimal> {
        let text = format!("{:.*e}", exact_digits(data_type).unsigned_abs() as usize - 1, self.0);
        let (mantissa, exponent) = text.split_once('e').ok_or_else(decimal::not_finite)?;
        let shortest = format!("{}e{exponent}", mantissa.trim_end_matches('0'));
        Decimal::parse(&shortest)?.ok_or_else(decimal::not_finite)
    }

    /// Returns the shortest text that reads as the same value.
    #[expect(clippy::cast_possible_truncation, reason = "a value of `real` has that precision")]
    pub(super) fn to_text(self, data_type: DataType) -> String {
        let [plain, scientific] = match (data_type, self.0) {
            (DataType::Real, number) => {
                [format!("{}", number as f32), format!("{:e}", number as f32)]
            }
            (_, number) => [format!("{number}"), format!("{number:e}")],
        };
        let Some((mantissa, exponent)) = scientific.split_once('e') else {
            return plain.replace("inf", "Infinity");
        };
        match exponent.parse::<i32>() {
            Ok(exponent) if !(-4..exact_digits(data_type)).contains(&exponent) => {
                format!("{mantissa}e{exponent:+03}")
            }
            _ => plain,
        }
    }
}

impl Ord for Float {
    fn cmp(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl PartialOrd for Float {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Float {
    fn eq(&self, other: &Self) -> bool {
        self.rank() == other.rank()
    }
}

impl Eq for Float {}

pub(crate) fn out_of_range(data_type: DataType) -> Error {
    Code::OutOfRange.error(format!("value out of range for type {data_type}"))
}

/// The bits of negative floats grow with their magnitude.
const fn flip_negative(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

/// Returns the number of decimal digits that survive a round trip through the type.
const fn exact_digits(data_type: DataType) -> i32 {
    if matches!(data_type, DataType::Real) { 6 } else { 15 }
}
