//! Conversions between types.

use super::{Category, DataType, Float, Value, check_size, float, timestamp};
use crate::error::{Code, Result};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Cast {
    pub(crate) from: DataType,
    pub(crate) to: DataType,
    pub(crate) coercion: Coercion,
}

/// The reason for a cast.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Coercion {
    /// A value is stored in a column, or passed to an operator. A long text is an error.
    Assignment,
    /// The statement asks for it. A long text is cut.
    Explicit,
}

impl Cast {
    pub(crate) fn exists(self) -> bool {
        let (from, to) = (self.from.category(), self.to.category());
        if from == to || from == Category::Unknown || to == Category::String {
            return true;
        }
        if self.to == DataType::Time && from == Category::Time {
            return self.from != DataType::Date;
        }
        let is_between_bool_and_integer = matches!(
            (self.from, self.to),
            (DataType::Bool, DataType::Integer) | (DataType::Integer, DataType::Bool)
        );
        self.coercion == Coercion::Explicit
            && (from == Category::String || is_between_bool_and_integer)
    }

    /// Returns whether each value stays as it is.
    pub(crate) fn is_identity(self) -> bool {
        match (self.from.category(), self.to.category()) {
            (Category::Number, Category::Number) => match self.to {
                DataType::Numeric(None) => self.from.is_numeric(),
                DataType::Numeric(Some(_)) | DataType::Real => self.from == self.to,
                DataType::Double => self.from.is_float(),
                _ => self.from <= self.to,
            },
            (Category::Time, Category::Time) => self.to != DataType::Date || self.from == self.to,
            (Category::String, Category::String) => !self.trims() && self.to.length().is_none(),
            (from, to) => from == to,
        }
    }

    /// Returns whether the cast removes the padding of `char(n)`.
    pub(crate) const fn trims(self) -> bool {
        self.from.is_char() && !self.to.is_char()
    }

    pub(crate) fn apply(self, value: Value) -> Result<Value> {
        match (value, self.to.category()) {
            (Value::Null, _) => Ok(Value::Null),
            (Value::Bool(value), Category::String) => self.fit(Value::text(value.to_string())),
            (value @ Value::Text(_), Category::String) => {
                self.fit(if self.trims() { value.trimmed() } else { value })
            }
            (value, Category::String) => self.fit(Value::text(value.to_text(self.from))),
            (Value::Text(text), _) => self.round(Value::parse(&text, self.to)?),
            (Value::Bool(value), Category::Number) => Ok(Value::Integer(value.into())),
            (Value::Integer(number), Category::Bool) => Ok(Value::Bool(number != 0)),
            (number, Category::Number) => self.round(self.convert_number(number)?),
            (Value::Timestamp(micros), _) if self.from != self.to => self.convert_time(micros),
            (value, _) => Ok(value),
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates, and is then checked")]
    fn convert_number(self, number: Value) -> Result<Value> {
        let to = self.to;
        match number {
            Value::Integer(number) if to.is_integer() => to.checked(Some(number)),
            Value::Integer(number) if to.is_numeric() => Ok(Value::numeric(number)),
            Value::Numeric(number) if to.is_integer() => to.checked(number.to_integer()),
            Value::Float(Float(number)) if to.is_integer() => {
                to.checked((!number.is_nan()).then(|| number.round_ties_even() as i128))
            }
            Value::Float(number) if to.is_numeric() => {
                number.to_decimal(self.from).map(Value::numeric)
            }
            Value::Float(Float(number)) => {
                let rounded = Float::rounded(number, to);
                let overflows = rounded.is_infinite() && number.is_finite();
                if overflows || (rounded == 0.0 && number != 0.0) {
                    return Err(float::out_of_range(to));
                }
                Ok(Value::Float(Float(rounded)))
            }
            // The text is exact, so the float is rounded only once.
            exact if to.is_float() => Value::parse(&exact.to_text(self.from), to),
            same => Ok(same),
        }
    }

    fn convert_time(self, micros: i64) -> Result<Value> {
        Ok(match (self.to, timestamp::to_days(micros)) {
            (DataType::Date, Some(days)) => Value::Timestamp(timestamp::from_days(days)?),
            (DataType::Time, Some(_)) => Value::Timestamp(micros.rem_euclid(timestamp::DAY)),
            (DataType::Time, None) => Value::Null,
            _ => Value::Timestamp(micros),
        })
    }

    /// Applies the precision of `numeric(p, s)`.
    fn round(self, value: Value) -> Result<Value> {
        match (value, self.to) {
            (Value::Numeric(number), DataType::Numeric(Some(precision))) => {
                number.fit(precision).map(Value::numeric)
            }
            (value, _) => Ok(value),
        }
    }

    /// Cuts or pads a text to the length of the type.
    fn fit(self, value: Value) -> Result<Value> {
        let (Value::Text(text), Some(length)) = (&value, self.to.length()) else {
            return Ok(value);
        };
        let length = length as usize;
        if let Some((end, _)) = text.char_indices().nth(length) {
            let loses_only_spaces = text[end..].bytes().all(|byte| byte == b' ');
            if self.coercion == Coercion::Assignment && !loses_only_spaces {
                let message = format!("value too long for type {}", self.to);
                return Err(Code::StringTooLong.error(message));
            }
            return Ok(Value::text(&text[..end]));
        }
        if !self.to.is_char() {
            return Ok(value);
        }
        let padding = length - text.chars().count();
        check_size("text", text.len() + padding)?;
        Ok(Value::text([text, " ".repeat(padding).as_str()].concat()))
    }
}
